/** A node writes its old files again from memory, which repairs any damage in them. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { LONG } from '../../support/tags.ts';
import { ColdCluster } from './cold-cluster.ts';
import { flipBit } from './damaged-files.ts';

const HOUR_MS = 3_600_000;

/** Lists all files that have contents, except the tables. */
function listRenewedFiles(fs: CrashFileSystem): readonly string[] {
  const folders = ['data/wal', 'data/snapshots', 'data/lsm'].filter((folder) => fs.exists(folder));
  const paths = folders.flatMap((folder) => fs.list(folder).map((name) => `${folder}/${name}`));
  const stateFiles = fs.list('data').filter((name) => name.endsWith('.json'));
  return [...paths.filter((path) => !path.endsWith('.sst')), ...stateFiles.map((name) => `data/${name}`)];
}

function passHours(cluster: ColdCluster, hours: number): void {
  for (const { id } of cluster.upHosts) cluster.freeze(id, cluster.nowMs + hours * HOUR_MS);
  cluster.wait(hours * HOUR_MS + 6000);
}

function write(cluster: ColdCluster, key: string): void {
  expect(cluster.submitAndWait(cluster.runUntilElected().id, createWriteRequest(createPut(key, 'v'))).kind).toBe(
    'done',
  );
}

describe.each(['memory', 'lsm'] as const)('with the engine %s', (kind) => {
  test.for(['its snapshot', 'its log'])(
    'an only voter whose newest key is in %s survives damage to every file',
    (place) => {
      const cluster = new ColdCluster({ nodes: 1, storage: { kind } });
      if (place === 'its log') write(cluster, 'newest');
      const { fs, keyValueText } = cluster.host(1);
      const oldFiles = listRenewedFiles(fs);
      for (const path of oldFiles) flipBit(fs, path, 20);

      passHours(cluster, 23);
      expect(listRenewedFiles(fs)).toEqual(oldFiles);
      expect(cluster.status(1).scrubAgeMs).toBeGreaterThan(23 * HOUR_MS);
      passHours(cluster, 2);
      expect(cluster.status(1).scrubAgeMs).toBeLessThan(3 * HOUR_MS);

      cluster.cutPower(1, 'loseAll');
      cluster.start(1);
      cluster.wait(3000);
      expect(cluster.host(1).keyValueText).toBe(keyValueText);
    },
  );

  test('a power cut at any call of a renewal loses nothing', LONG, () => {
    let cutCount = 0;
    for (let isCut = true; isCut; cutCount++) {
      const cluster = new ColdCluster({ nodes: 1, seed: cutCount, storage: { kind }, renewalIntervalMs: HOUR_MS });
      write(cluster, 'newest');
      const { fs, keyValueText } = cluster.host(1);
      const { term } = cluster.status(1).raft;
      const cutPower = failNthCall(cutCount + 1, { kind: 'powerCut' });
      let changeCount = 0;
      fs.intercept = (call) => {
        const isChange = ['write', 'sync', 'syncDirectory', 'rename', 'remove', 'truncate'].includes(call.kind);
        return isChange ? cutPower({ ...call, number: ++changeCount }) : undefined;
      };
      passHours(cluster, 1);

      isCut = !cluster.host(1).isUp;
      if (isCut) cluster.start(1);
      cluster.wait(3000);
      expect(cluster.host(1).keyValueText, `call ${cutCount + 1}`).toBe(keyValueText);
      expect(cluster.status(1).raft.term).toBeGreaterThanOrEqual(term + Number(isCut));
    }
    expect(cutCount).toBeGreaterThan(15);
  });
});

test('files that are already old at the start are renewed at once', () => {
  const cluster = new ColdCluster({ nodes: 1, storage: { kind: 'memory' }, filesAgeMs: 25 * HOUR_MS });
  expect(cluster.host(1).fs.exists('data/wal/000001.wal')).toBe(false);
});

test('a renewal waits for room, and is not reported as done meanwhile', LONG, () => {
  const cluster = new ColdCluster({ nodes: 1, storage: { kind: 'memory' } });
  const { fs } = cluster.host(1);
  const oldFiles = listRenewedFiles(fs);
  fs.freeBytes = () => 1000;
  cluster.wait(1000);
  passHours(cluster, 25);
  expect(listRenewedFiles(fs)).toEqual(oldFiles);
  expect(cluster.status(1).scrubAgeMs).toBeGreaterThan(25 * HOUR_MS);

  fs.freeBytes = () => Infinity;
  cluster.wait(2000);
  expect(cluster.status(1).scrubAgeMs).toBeLessThan(HOUR_MS);
});

test('a follower that is slightly behind needs no snapshot after a renewal', LONG, () => {
  const cluster = new ColdCluster({ storage: { kind: 'memory' }, renewalIntervalMs: 10_000 });
  const leader = cluster.runUntilElected();
  const followerId = (leader.id % 3) + 1;
  cluster.crash(followerId);
  write(cluster, 'missed');
  cluster.wait(12_000);
  expect(leader.fs.exists('data/wal/000001.wal')).toBe(false);

  cluster.start(followerId);
  cluster.wait(2000);
  expect(cluster.host(followerId).keyValueText).toBe(leader.keyValueText);
  expect(leader.events.filter(({ detail }) => detail.kind === 'snapshotSent')).toEqual([]);
});

test('a segment is removed although its last entries were replaced by fewer', LONG, () => {
  const cluster = new ColdCluster({ storage: { kind: 'memory' }, renewalIntervalMs: 20_000 });
  const deposed = cluster.runUntilElected();
  cluster.isolate(deposed.id);
  const request = createWriteRequest(createPut('lost', 'v'));
  for (let i = 0; i < 9; i++) cluster.submit(deposed.id, request, { forward: false });
  // The renewal begins before the entries are replaced.
  cluster.wait(25_000);
  cluster.heal();
  cluster.wait(5000);
  expect(deposed.fs.list('data/wal')).toHaveLength(1);
  expect(cluster.status(deposed.id).scrubAgeMs).toBeLessThan(26_000);
});

test('a leader that cannot read its snapshot for a follower saves it again', LONG, () => {
  const cluster = new ColdCluster({ storage: { kind: 'memory' } });
  const leader = cluster.runUntilElected();
  const followerId = (leader.id % 3) + 1;
  cluster.crash(followerId);
  cluster.writeAndSave(10);
  leader.fs.intercept = ({ kind, path }) => {
    if (kind === 'rename' && path.includes('snapshot')) leader.fs.intercept = undefined;
    return kind === 'read' && path.endsWith('.jsonl') ? { kind: 'error', errno: 'EIO' } : undefined;
  };

  cluster.start(followerId);
  cluster.wait(5000);
  expect(cluster.status(leader.id)).toMatchObject({ storage: 'ok', problems: [] });
  expect(cluster.host(followerId).keyValueText).toBe(leader.keyValueText);
});

test('a renewal causes no compaction of a damaged table', LONG, () => {
  const cluster = new ColdCluster({ storage: { kind: 'lsm', options: { level0CompactionTrigger: 2 } } });
  cluster.wait(6000);
  write(cluster, 'zz');
  for (const { id } of cluster.hosts) cluster.damage(id);
  passHours(cluster, 25);
  expect(cluster.emptiedIds).toEqual([]);
});

test.for([10, 50, 100])('peers repair a renewed log that is damaged at offset %i', LONG, (offset) => {
  const cluster = new ColdCluster({ storage: { kind: 'memory' }, renewalIntervalMs: 20_000 });
  cluster.wait(25_000);
  const { id, fs } = cluster.host((cluster.runUntilElected().id % 3) + 1);
  cluster.crash(id);
  flipBit(fs, 'data/wal/000002.wal', offset);
  cluster.start(id);
  cluster.wait(3000);
  expect(cluster.status(id)).toMatchObject({ problems: [], keys: 5 });
});

test('the record of a loss does not outlast the next renewal', LONG, () => {
  const cluster = new ColdCluster();
  cluster.damage(1);
  cluster.wait(10_000);
  cluster.restart(1);
  cluster.wait(10_000);
  expect(listRenewedFiles(cluster.host(1).fs)).toContain('data/lost.json');
  passHours(cluster, 25);
  expect(listRenewedFiles(cluster.host(1).fs)).not.toContain('data/lost.json');
});

test('a follower gets a snapshot although a renewal has ended its transfer', LONG, () => {
  const cluster = new ColdCluster({ storage: { kind: 'memory' }, renewalIntervalMs: 20_000 });
  const leader = cluster.runUntilElected();
  const [laggingId = 0, otherId = 0] = [1, 2, 3].filter((id) => id !== leader.id);
  cluster.crash(laggingId);
  cluster.writeAndSave(10);

  // An uncommitted entry holds up the renewal, and meanwhile a transfer begins.
  cluster.run(19_900);
  cluster.messages.startDropping(({ to, envelope }) => {
    const isAppend = envelope.kind === 'raft' && envelope.message.kind === 'append';
    return envelope.kind === 'snapshotPart' || (isAppend && to === otherId);
  });
  cluster.submit(leader.id, createWriteRequest(createPut('late', 'v')));
  cluster.wait(500);
  cluster.start(laggingId);
  cluster.wait(500);
  expect(leader.events.filter(({ detail }) => detail.kind === 'snapshotSent')).toHaveLength(1);

  cluster.heal();
  cluster.messages.startDropping(({ envelope }) => envelope.kind === 'snapshotPart');
  expect(cluster.runUntil(() => !leader.fs.exists('data/wal/000001.wal'), 3000)).toBe(true);
  cluster.heal();
  cluster.wait(5000);
  expect(cluster.host(laggingId).keyValueText).toBe(leader.keyValueText);
});
