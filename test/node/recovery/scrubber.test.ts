/** The scrubber finds damage that nobody reads, and never gives up data that the peers could not replace. */

import { expect, test } from 'vitest';
import { createRangeQuery } from '../../../src/kv/operation.ts';
import { ALL_KEYS } from '../../../src/lib/key-range.ts';
import { LONG } from '../../support/tags.ts';
import { ColdCluster } from './cold-cluster.ts';

const EVERY_MINUTE = { intervalMs: 60_000, bytesPerTurn: 1 };
const DAMAGE_PROBLEM = expect.stringMatching(/^It has a damaged file: .*\.sst/);

test('a damaged table that nobody reads is repaired soon after a start', () => {
  const cluster = new ColdCluster();
  cluster.damage(1);
  cluster.restart(1);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: undefined });
  cluster.wait(7000);
  expect(cluster.emptiedIds).toEqual([1]);

  cluster.restart(1);
  cluster.wait(7000);
  expect(cluster.status(1)).toMatchObject({ problems: [], keys: 5, scrubAgeMs: expect.any(Number) });
  expect(cluster.host(1).keyValueText).toBe(cluster.host(2).keyValueText);
});

test('the next pass follows a day later', LONG, () => {
  const cluster = new ColdCluster({ nodes: 1 });
  cluster.wait(6000);
  cluster.damage(1);
  for (const [hours, problems] of [
    [23, []],
    [1, [DAMAGE_PROBLEM]],
  ] as const) {
    cluster.freeze(1, cluster.nowMs + hours * 3_600_000);
    cluster.wait(hours * 3_600_000 + 2000);
    expect(cluster.status(1).problems).toEqual(problems);
  }
});

test.for([
  { nodes: 1, damaged: [1] },
  { nodes: 2, damaged: [1] },
  { nodes: 3, damaged: [1, 2] },
  { nodes: 3, damaged: [1, 2, 3] },
  { nodes: 4, damaged: [1, 2] },
  { nodes: 5, damaged: [1, 2, 3] },
])('the damaged nodes $damaged of $nodes that start together stay ready', LONG, ({ nodes, damaged }) => {
  const cluster = new ColdCluster({ nodes });
  for (const id of damaged) cluster.damage(id);
  for (const { id } of cluster.hosts) cluster.restart(id);
  cluster.wait(60_000);

  expect(cluster.emptiedIds).toEqual([]);
  for (const id of damaged) {
    const problems = [
      expect.stringMatching(
        /^It has a damaged file: .*too few other voters are intact .*, so restore a backup; stop the writers .* Keep the old directory/,
      ),
    ];
    expect(cluster.status(id)).toMatchObject({ problems, hasLastingDamage: true, scrubAgeMs: undefined });
    expect(cluster.submitAndWait(id, { kind: 'ready' }).kind).toBe('ok');
    expect(cluster.host(id).events.filter(({ kind }) => kind === 'damage')).toHaveLength(1);
  }
});

test('two damaged nodes of five are repaired', LONG, () => {
  const cluster = new ColdCluster({ nodes: 5 });
  cluster.damage(1);
  cluster.damage(2);
  cluster.wait(15_000);
  expect(cluster.emptiedIds).toEqual([1, 2]);
});

test('a clean pass from before the request does not count', LONG, () => {
  const cluster = new ColdCluster();
  cluster.wait(10_000);
  cluster.damage(1);
  cluster.damage(2);
  cluster.restart(1);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);
  expect(cluster.status(2).problems).toEqual([DAMAGE_PROBLEM]);
});

test.for([
  { event: 'nothing happens', act: () => undefined, emptiedIds: [1] },
  { event: 'the clean peer goes down', act: (cluster: ColdCluster) => cluster.crash(2), emptiedIds: [] },
  { event: 'the clean peer is damaged', act: (cluster: ColdCluster) => cluster.damage(2), emptiedIds: [] },
  // The second flip of the bit undoes the first.
  { event: 'the file is put right', act: (cluster: ColdCluster) => cluster.damage(1), emptiedIds: [] },
])('a repair waits for a voter that is down, and meanwhile $event', LONG, ({ act, emptiedIds }) => {
  const cluster = new ColdCluster();
  cluster.crash(3);
  cluster.damage(1);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);
  expect(cluster.status(1).hasLastingDamage).toBe(false);

  act(cluster);
  cluster.start(3);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual(emptiedIds);
});

test('a peer whose own repair is not complete does not count as clean', LONG, () => {
  const cluster = new ColdCluster();
  const [first = 0, second = 0] = [1, 2, 3].filter((id) => id !== cluster.leader?.id);
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'snapshotPart');
  cluster.damage(first);
  cluster.wait(10_000);
  cluster.restart(first);

  cluster.damage(second);
  cluster.restart(second);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([first]);

  cluster.heal();
  cluster.wait(60_000);
  expect(cluster.emptiedIds).toEqual([first, second]);
});

test.for([
  { damage: 'is known', waitMs: 20_000, isFollowerDamaged: true },
  { damage: 'is not yet known', waitMs: 0, isFollowerDamaged: true },
  { damage: 'is known', waitMs: 20_000, isFollowerDamaged: false },
  { damage: 'is not yet known', waitMs: 0, isFollowerDamaged: false },
])('a leader whose damage $damage is asked for a snapshot (damaged follower: $isFollowerDamaged)', LONG, (row) => {
  const cluster = new ColdCluster();
  const leaderId = cluster.runUntilElected().id;
  const [followerId = 0, laggingId = 0] = [1, 2, 3].filter((id) => id !== leaderId);
  cluster.crash(laggingId);
  cluster.writeAndSave(10);
  cluster.damage(leaderId);
  if (row.isFollowerDamaged) cluster.damage(followerId);
  cluster.wait(row.waitMs);

  cluster.start(laggingId);
  cluster.wait(40_000);
  expect(cluster.emptiedIds).toEqual(row.isFollowerDamaged ? [] : [leaderId]);
  expect(cluster.submitAndWait(followerId, { kind: 'ready' }).kind).toBe('ok');
  if (!row.isFollowerDamaged) expect(cluster.host(laggingId).keyValueText).toBe(cluster.host(followerId).keyValueText);
});

test.for(['damaged', 'unreadable'])('a backup that meets a %s table fails, and the node goes on', LONG, (state) => {
  const cluster = new ColdCluster();
  if (state === 'damaged') cluster.damage(1);
  cluster.damage(2);
  cluster.restart(1);
  cluster.wait(2000);
  if (state === 'unreadable') failOnTables(cluster, 'read', 'EIO');

  const backup = cluster.host(1).runningNode.openBackup();
  let part = backup.next();
  while (part === undefined || part.kind === 'part') part = backup.next();
  expect(part).toMatchObject({ code: 'unavailable', message: expect.stringContaining(`${state} table`) });
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);
  expect(cluster.status(1)).toMatchObject({ storage: 'ok', problems: [DAMAGE_PROBLEM] });
});

test('no repair is promised if the table of a peer is missing', LONG, () => {
  const cluster = new ColdCluster();
  cluster.damage(1);
  cluster.host(2).fs.remove(cluster.findFile(2));
  cluster.wait(30_000);
  expect([cluster.status(1).hasLastingDamage, cluster.emptiedIds]).toEqual([true, []]);
});

test.for([
  { lostCount: 1, nodes: 3, isRepaired: true },
  { lostCount: 2, nodes: 3, isRepaired: false },
  { lostCount: 2, nodes: 5, isRepaired: true },
])('a damaged leader says whether it can be repaired after $lostCount of $nodes lost their data', LONG, (row) => {
  const cluster = new ColdCluster({ nodes: row.nodes });
  const leaderId = cluster.runUntilElected().id;
  const followerIds = cluster.hosts.map(({ id }) => id).filter((id) => id !== leaderId);
  const lostIds = followerIds.slice(0, row.lostCount);
  for (const id of [leaderId, ...lostIds]) cluster.damage(id);
  for (const id of lostIds) cluster.restart(id);
  cluster.wait(500);
  for (const id of lostIds) cluster.submitAndWait(id, { kind: 'query', query: createRangeQuery(ALL_KEYS) });
  for (const id of lostIds) cluster.restart(id);
  expect(cluster.emptiedIds).toEqual(lostIds);
  cluster.wait(30_000);

  expect(cluster.emptiedIds.includes(leaderId)).toBe(row.isRepaired);
  if (row.isRepaired) return;
  // The leader tries to send a snapshot with each heartbeat, and its answer must not depend on the moment.
  for (let i = 0; i < 20; i++) {
    cluster.wait(7);
    const { problems, hasLastingDamage } = cluster.status(leaderId);
    expect([problems[0], hasLastingDamage]).toEqual([expect.stringMatching(/no voter has an intact copy/), true]);
  }
});

test('a node keeps its data until it has room for a copy', LONG, () => {
  const cluster = new ColdCluster();
  const { fs } = cluster.host(1);
  fs.freeBytes = () => cluster.status(1).dataBytes / 2;
  cluster.damage(1);
  cluster.wait(30_000);
  expect(cluster.emptiedIds).toEqual([]);
  const { problems, hasLastingDamage } = cluster.status(1);
  expect([problems[0], hasLastingDamage]).toEqual([expect.stringMatching(/needs room for a second copy/), true]);

  fs.freeBytes = () => Infinity;
  cluster.wait(15_000);
  expect(cluster.emptiedIds).toEqual([1]);
});

test('a node whose read meets the damage stops, and keeps its data if it has no room for a copy', LONG, () => {
  const cluster = new ColdCluster();
  cluster.damage(1);
  cluster.restart(1);
  cluster.host(1).fs.freeBytes = () => 100;
  cluster.wait(2000);
  cluster.submitAndWait(1, { kind: 'query', query: createRangeQuery(ALL_KEYS) });
  expect([cluster.status(1).storage, cluster.emptiedIds]).toEqual(['failed', []]);
  expect(cluster.status(1).hasLastingDamage).toBe(true);
  expect(cluster.status(1).problems[0]).toMatch(/^It has stopped.*free some space and restart it$/);
});

/** Makes one kind of call fail on the tables of n1. */
function failOnTables(cluster: ColdCluster, callKind: 'open' | 'read', errno: 'EIO' | 'EMFILE'): void {
  cluster.host(1).fs.intercept = ({ kind, path }) =>
    kind === callKind && path.endsWith('.sst') ? { kind: 'error', errno } : undefined;
}

test.for([
  { errno: 'EIO', durationMs: 12_000, problems: [expect.stringMatching(/^It has an unreadable file/)] },
  { errno: 'EMFILE', durationMs: 60_000, problems: [] },
] as const)('a passing $errno neither stops the node nor counts as a pass', LONG, ({ errno, durationMs, problems }) => {
  const cluster = new ColdCluster();
  failOnTables(cluster, 'open', errno);
  cluster.wait(durationMs);
  expect(cluster.status(1)).toMatchObject({ problems, storage: 'ok', scrubAgeMs: undefined });

  cluster.host(1).fs.intercept = undefined;
  cluster.wait(6000);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: expect.any(Number) });
});

test('a table that stays unreadable is repaired like a damaged one', LONG, () => {
  const cluster = new ColdCluster();
  failOnTables(cluster, 'read', 'EIO');
  cluster.wait(20_000);
  expect(cluster.emptiedIds).toEqual([1]);
});

test('no alarm is raised if the table that is being read is removed', LONG, () => {
  const storage = { kind: 'lsm', options: { level0CompactionTrigger: 2 } } as const;
  const cluster = new ColdCluster({ nodes: 1, storage, scrubPace: EVERY_MINUTE }, 600_000);
  const { fs, events } = cluster.host(1);
  const firstFile = cluster.findFile(1);

  // One slow read makes the scrubber rest in the middle of the file.
  fs.intercept = (call) => {
    if (call.kind !== 'read' || call.path !== firstFile) return undefined;
    cluster.stall(1, cluster.nowMs + 1000);
    fs.intercept = undefined;
    return undefined;
  };
  expect(cluster.runUntil(() => fs.intercept === undefined, 10_000)).toBe(true);
  cluster.writeAndSave(10);
  expect(cluster.runUntil(() => !fs.exists(firstFile), 2000)).toBe(true);
  expect(cluster.status(1).scrubAgeMs).toBeUndefined();

  cluster.wait(15_000);
  expect(cluster.status(1)).toMatchObject({ problems: [], scrubAgeMs: expect.any(Number) });
  expect(events.filter((event) => ['damage', 'storage'].includes(event.kind))).toEqual([]);
});
