/** Tests which ids the new nodes of a simulated cluster get. */
import { expect, onTestFinished, test } from 'vitest';
import { LINK_NODE_ID_MAX } from '../../../src/net/faults/faults.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { LONG } from '../../support/tags.ts';

async function startCluster(): Promise<VirtualCluster> {
  const cluster = await VirtualCluster.start({ nodes: 1, seed: 5, autoAdvances: true });
  onTestFinished(() => cluster.stop());
  return cluster;
}

test('an id is free again in a new run', async () => {
  const cluster = await startCluster();
  const addLearner = async (): Promise<number> => (await cluster.addNode({ learner: true })).id;
  expect(await addLearner()).toBe(2);

  await cluster.time.restart({ nodes: 1, seed: 5, timeoutOrder: [] });
  expect(await addLearner()).toBe(2);
});

test('the id of a removed node is reused only after all other ids', LONG, async () => {
  const cluster = await startCluster();
  for (let expectedId = 2; expectedId <= LINK_NODE_ID_MAX; expectedId++) {
    const { id } = await cluster.addNode({ learner: true });
    expect(id).toBe(expectedId);
    await cluster.removeNode(id);
  }
  expect((await cluster.addNode({ learner: true })).id).toBe(2);
});
