/** A change of members that the leader refuses names the node that is in the way, and changes nothing. */

import { expect, test } from 'vitest';
import { runInProcess } from '../cli/fake-context.ts';
import { callEtcd } from '../live/port-requests.ts';
import { until } from '../support/until.ts';
import { awaitVoters, getStatus, getTwoFollowerIds, startCluster } from './support.ts';

test('beside a full disk, only the full node can be removed', async () => {
  const cluster = await startCluster({ clientPorts: true, electionMs: 1000 });
  const leader = await cluster.leader();
  const [healthy, full] = getTwoFollowerIds(cluster);
  const client = cluster.client();
  await cluster.client({ node: full }).set('color', 'red');
  cluster.node(full).setDisk('full');
  await client.set('color', 'green');
  await until(() => getStatus(cluster, full)?.storage === 'full');
  // This read needs a reply of the full node to a heartbeat, which tells the leader about the disk.
  cluster.isolate(healthy);
  await client.get('color');
  cluster.heal();

  const reason = `the disk of node ${full} is full`;
  await expect(cluster.removeNode(healthy)).rejects.toThrow(reason);
  for (const id of [healthy, leader.id]) {
    expect((await runInProcess(['member', 'remove', `${id}`, '-e', leader.client])).err).toContain(reason);
    expect((await callEtcd(leader.client, 'cluster/member/remove', { ID: id }))['message']).toContain(reason);
  }
  await client.set('color', 'blue');

  await cluster.removeNode(full);
  await awaitVoters(
    cluster,
    [1, 2, 3].filter((id) => id !== full),
  );
});

test('a learner that does not run cannot be promoted, because it has not caught up', async () => {
  const cluster = await startCluster({ nodes: 1, clientPorts: true });
  const endpoint = ['-e', cluster.node(1).client];
  expect(await runInProcess(['member', 'add', '2', '--learner', ...endpoint])).toMatchObject({ code: 0 });
  const { err } = await runInProcess(['member', 'promote', '2', '--timeout', '1s', ...endpoint]);
  expect(err).toContain('Node 2 has not caught up');
});
