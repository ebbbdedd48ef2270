/** How fast virtual time goes by itself. */
import { afterEach, expect, test } from 'vitest';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

let cluster: VirtualCluster | undefined;

afterEach(async () => {
  await cluster?.stop();
});

test('time goes slowly while nodes wait for a leader, and not for ever', async () => {
  cluster = await VirtualCluster.start({ nodes: 3, seed: 1 });
  const { time } = cluster;
  const speeds: (number | undefined)[] = [];
  const look = (): void => {
    time.steer('run');
    speeds.push(cluster?.view().time?.speed);
    time.steer('stop');
  };
  look();
  await time.runFor(5000, () => cluster?.view().leader !== 0);
  await time.runFor(100, () => false);
  look();
  const others = cluster.nodes.filter(({ id }) => id !== cluster?.view().leader);
  await others[0]?.crash();
  await time.runFor(100, () => false);
  look();
  await cluster.node(cluster.view().leader).crash();
  await time.runFor(100, () => false);
  look();
  // One of three finds no majority.
  await time.runFor(1000, () => false);
  look();
  expect(speeds).toEqual([0.12, 1, 1, 0.12, 1]);
});
