/** Tests that the dashboard shows what the nodes report now. */
import { expect, test } from 'vitest';
import { LARGE_TERMINAL, openSession, SMALL_TERMINAL } from './support.ts';

test('a node that is down or starting shows nothing that only its last thread knew', async () => {
  const { cluster, type, draw } = await openSession(3);
  await type('1c');
  expect(await draw(SMALL_TERMINAL)).toMatch(/n1 × down +1 +– crashed/);
  await type('r', 0);
  expect(await draw(SMALL_TERMINAL)).toMatch(/n1 ◌ starting +1 +– /);
  expect(cluster.view().nodes.filter(({ status }) => status?.raft.role === 'leader')).toHaveLength(1);
  await type('\r', 0);
  const details = await draw(LARGE_TERMINAL);
  expect(details).toMatch(/commitIndex +– ┃.*Persistent state, last seen/s);
  expect(details).not.toMatch(/As leader|Volatile state/);
});

test('a frozen node does not count as the leader of the cluster', async () => {
  const { type, draw } = await openSession(3);
  await type('1z', 0);
  expect(await draw(SMALL_TERMINAL)).toContain('NO LEADER');
});
