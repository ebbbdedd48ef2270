/** Tests that a linearizable `MemberList` is current or fails, on a real cluster. */

import { expect, test } from 'vitest';
import type { ClusterNode } from '../../../src/cluster/api.ts';
import { at } from '../../../src/lib/assert.ts';
import { listFollowers, startCluster } from '../../cluster/support.ts';

/** Returns the number of members, or the message of the error. */
async function countMembers({ client }: ClusterNode, linearizable: boolean): Promise<number | string> {
  const request = { method: 'POST', body: JSON.stringify({ linearizable }) };
  const response = await fetch(`http://${client}/v3/cluster/member/list`, request);
  const { members, message = '' }: { members?: unknown[]; message?: string } = Object(await response.json());
  return members?.length ?? message;
}

test('a node that has missed a removal lists the members only if the list need not be current', async () => {
  const cluster = await startCluster({ nodes: 4, clientPorts: { forward: false } });
  const followers = listFollowers(cluster);
  const [behind, removed] = [at(followers, 0), at(followers, 1)];
  await expect.poll(() => countMembers(behind, true)).toBe(4);

  cluster.isolate(behind.id);
  await cluster.removeNode(removed.id);
  expect(await countMembers(behind, false)).toBe(4);
  expect(await countMembers(behind, true)).toBe('etcdserver: request timed out');

  cluster.heal();
  await expect.poll(() => countMembers(behind, true)).toBe(3);
});
