/** Tests how a simulated cluster adds and replaces nodes, and which ids they get. */

import { expect, onTestFinished, test } from 'vitest';
import { LINK_NODE_ID_MAX } from '../../../src/net/faults/faults.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { awaitInVirtualTime } from '../../client/cluster/virtual-fixture.ts';
import { LONG } from '../../support/tags.ts';

async function startCluster(nodes = 1): Promise<VirtualCluster> {
  const cluster = await VirtualCluster.start({ nodes, seed: 5 });
  onTestFinished(() => cluster.stop());
  return cluster;
}

test('an id is free again in a new run', async () => {
  const cluster = await startCluster();
  const addLearner = async (): Promise<number> =>
    (await awaitInVirtualTime([cluster], cluster.addNode({ learner: true }))).id;
  expect(await addLearner()).toBe(2);

  await cluster.time.restart({ nodes: 1, seed: 5, timeoutOrder: [] });
  expect(await addLearner()).toBe(2);
});

test('the id of a removed node is reused only after all other ids', LONG, async () => {
  const cluster = await startCluster();
  for (let expectedId = 2; expectedId <= LINK_NODE_ID_MAX; expectedId++) {
    const { id } = await awaitInVirtualTime([cluster], cluster.addNode({ learner: true }));
    expect(id).toBe(expectedId);
    await awaitInVirtualTime([cluster], cluster.removeNode(id));
  }
  expect((await awaitInVirtualTime([cluster], cluster.addNode({ learner: true }))).id).toBe(2);
});

test('a membership change with an unknown option is rejected, and changes nothing', LONG, async () => {
  const cluster = await startCluster(3);
  const options = JSON.parse('{"lerner":true}');
  await expect(cluster.addNode(options)).rejects.toMatchObject({ code: 'bad_request' });
  await expect(cluster.removeNode(1, options)).rejects.toMatchObject({ code: 'bad_request' });
  expect(cluster.nodes.map(({ id }) => id)).toEqual([1, 2, 3]);
});

test('reset() replaces a wiped node, so that the cluster tolerates a failure again', LONG, async () => {
  const cluster = await startCluster(3);
  const client = cluster.client();
  await awaitInVirtualTime([cluster], client.set('a', '1'));
  await cluster.node(1).wipe();
  await awaitInVirtualTime([cluster], cluster.reset());
  expect(cluster.view().nodes.map(({ memberRole }) => memberRole)).toEqual(['voter', 'voter', 'voter']);

  await cluster.node(cluster.view().leader).crash();
  expect(await awaitInVirtualTime([cluster], client.getText('a'))).toBeUndefined();
  await awaitInVirtualTime([cluster], client.set('a', '2'));
});
