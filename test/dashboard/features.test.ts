/** Tests that the dashboard shows how reads are confirmed, and what the LSM engine does. */

import { expect, test } from 'vitest';
import { listWaitingReads } from '../../src/dashboard/queries.ts';
import { LONG } from '../support/tags.ts';
import { LARGE_TERMINAL, openEventLog, openSession } from './support.ts';

test('a get is confirmed by ReadIndex, and waits at an isolated leader until the network heals', async () => {
  const { run } = await openEventLog(3);
  await run('set größe 1');
  expect(await run('get größe')).toBe('get größe → 1 (confirmed by ReadIndex)');
  await run('isolate n1', 0);
  expect(await run('get größe via n1', 1000)).toMatch(
    /waits for a majority: n1 must confirm that it still leads[^]*waits for a leader: n1 knows none/,
  );
  // The read that still waits at n1 must not be mistaken for this one.
  await run('slow n2>n3 100ms', 0);
  expect(await run('get größe')).not.toContain('n1 knows none');
  expect(await run('heal', 1000)).toContain('get größe via n1 → 1 (confirmed by ReadIndex)');
});

test.each([
  ['isolate n2', 'waits for the leader: n2 is cut off from n1'],
  ['cut n1>n2', 'waits for the leader: n2 is cut off from n1'],
  ['freeze n1', 'waits for the leader: n2 asks n1, which is frozen'],
  ['slow n2>n1 150ms', 'waits for the leader: n2 has asked n1 for a read index'],
  ['partition n1 n2 | n3 n4 n5', 'waits for a majority: n1 must confirm that it still leads'],
])('after "%s", a read at a follower %s', async (fault, reason) => {
  const { run } = await openEventLog(5);
  await run(fault, 0);
  expect((await run('get x via n2', 100)).match(/waits .*/g)).toEqual([reason]);
});

test("a node's own state may be stale, and does not count against the verdict", async () => {
  const { run, session } = await openEventLog(3);
  for (const command of ['set größe 1', 'isolate n3', 'set größe 2']) await run(command);
  expect(await run('get größe on n3', 0)).toBe("get größe on n3 → 1 (n3's own state: nobody has confirmed this read)");
  expect(await run('get y on leader', 0)).toContain("→ no such key (n1's own state");
  expect(session.getState().summary.verdict.text).toBe('✓ linearizable');

  await run('freeze n2', 0);
  await run('get größe on n2', 0);
  expect(session.getState().uiState.notice?.text).toBe('get größe on n2 failed: n2 is frozen');
});

test('the table says whose matchIndex it shows, and one write is counted in the singular', async () => {
  const { type, draw } = await openSession(3);
  await type('z');
  await type(':load 1\r', 0);
  for (let i = 0; i < 30; i++) await type('', 100);
  const screen = await draw(LARGE_TERMINAL);
  expect(screen).toMatch(/leader (n[23]) [^]* \1's matchIndex, nextIndex[^]*n1 ★/);
  expect(screen).toContain(' 1 write/s ');
});

test('a healthy get causes no warning, even if a view shows it during its round trip', async () => {
  const { cluster, session, type } = await openSession(3);
  await type(':get x\r', 0);
  let waitingViewCount = 0;
  cluster.onView(({ nodes }) => {
    if (nodes.some((node) => listWaitingReads(node, 'x').length > 0)) waitingViewCount += 1;
  });
  for (let i = 0; i < 100; i++) await type('', 0.5);
  await type('', 0);
  const texts = session.getState().events.map(({ text }) => text);
  expect(waitingViewCount).toBeGreaterThan(0);
  expect(texts.filter((text) => text.startsWith('get x'))).toEqual(['get x → no such key (confirmed by ReadIndex)']);
});

test('with lease reads, a get names the lease only if the lease confirmed it', async () => {
  const { run } = await openEventLog(3, 'memory', true);
  expect(await run('get x')).toContain("(confirmed by the leader's lease)");
  expect(await run('get x via n2')).toContain('(confirmed by ReadIndex)');
  // While the followers are frozen the lease expires, and nobody else is elected.
  await run('freeze n2', 0);
  await run('freeze n3', 0);
  await run('freeze n1', 240);
  await run('thaw n1', 0);
  await run('get x via n1', 5);
  expect(await run('thaw n2', 1000)).toContain('get x via n1 → no such key (confirmed by ReadIndex)');
});

test('every LSM tree flushes and compacts within a minute at 20 writes a second', LONG, async () => {
  const { run } = await openEventLog(3, 'lsm');
  const events = await run('load 20', 45_000);
  for (const id of [1, 2, 3]) {
    expect(events).toMatch(new RegExp(`(n${id} flushes its memtable[^]*){4}n${id} compacts its tables: L0 4 → L1`));
  }
});
