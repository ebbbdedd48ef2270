/**
 * Checks that a node with peers keeps the intact part of a damaged log, and abstains from elections until the rest is
 * restored.
 */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { CorruptionError, StorageError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LogStore } from '../../../src/node/log/log-store.ts';
import { SAFETY_HOOKS } from '../../../src/node/safety-hooks.ts';
import { makeEntry } from '../../../src/raft/entry.ts';
import { type CrashFileSystem, type Fault, PowerCut } from '../../../src/sim/engine/disk.ts';
import { scanSegment } from '../../../src/storage/wal/segment.ts';
import { failNthCall } from '../../support/disk-faults.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createDisk, createPutEntries } from '../solo.ts';

const putRequest = (key: string): Request => createWriteRequest(createPut(key, 'v'));
const FIRST_SEGMENT = 'data/wal/000001.wal';

/** Flips a bit in one record of a segment. Records are numbered from 0. */
function damageRecord(fs: CrashFileSystem, recordIndex: number, path = FIRST_SEGMENT): void {
  const bytes = fs.peekFile(path);
  const { records } = scanSegment(bytes, Number(/(\d+)\.wal/.exec(path)?.[1]));
  const payload = records[recordIndex]?.payload;
  expect(payload).toBeDefined();
  if (payload !== undefined) payload[payload.length - 1] = (payload.at(-1) ?? 0) ^ 1;
  fs.overwriteFile(path, bytes);
}

const OPTIONS = {
  directory: 'data',
  dataDirectoryId: 'id',
  safetyHooks: SAFETY_HOOKS,
  canRestoreFromPeers: (): boolean => false,
};

/** Creates a disk with entries 1 to 4 of terms 1 and 2, one per write, followed by a vote in term 3. */
function createDiskWithFourEntries(): CrashFileSystem {
  const fs = createDisk();
  fs.syncDirectory('.');
  fs.syncDirectory('data');
  const checkpoints = { position: { index: 0, term: 0 } };
  const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints });
  for (let index = 1; index <= 4; index++) {
    const term = index < 3 ? 1 : 2;
    const entry = makeEntry({ term, index, kind: 'noop', payload: new Uint8Array(0) });
    const mark = { acceptedTerm: term, index };
    const hardState = { term, vote: 2, commit: index - 1 };
    store.write({ seq: index, mark, hardState, append: { after: index - 1, entries: [entry] } });
    store.sync();
  }
  store.write({ seq: 5, mark: { acceptedTerm: 2, index: 4 }, hardState: { term: 3, vote: 3, commit: 3 } });
  store.sync();
  store.close();
  return fs;
}

function reopen(fs: CrashFileSystem, canRestoreFromPeers = true): ReturnType<typeof LogStore.open>['recovered'] {
  const checkpoints = { position: { index: 0, term: 0 } };
  const { store, recovered } = LogStore.open({
    ...OPTIONS,
    fs,
    checkpoints,
    canRestoreFromPeers: () => canRestoreFromPeers,
  });
  store.close();
  return recovered;
}

/**
 * Writes and syncs the entries `from` to `to` of a term. Pass 1 as `segmentBytesMax` to put them into a new segment.
 */
function append(store: LogStore, term: number, from: number, to: number, segmentBytesMax?: number): void {
  const write = { after: from - 1, entries: createPutEntries(term, from, to) };
  const hardState = { term, vote: 0, commit: 0 };
  store.write({ seq: to, mark: { acceptedTerm: term, index: to }, hardState, append: write }, segmentBytesMax);
  store.sync();
}

describe('LogStore.open() of a damaged log', () => {
  test('keeps the entries before the damage, the newest vote, and the index at which the log ended', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 1);
    const { hardState, entries, lostLog, damageReason } = reopen(fs);
    expect(hardState).toEqual({ term: 3, vote: 3, commit: 0 });
    expect(entries.map(({ index }) => index)).toEqual([1]);
    expect(lostLog).toEqual({ index: 4, term: 3, lastTerm: 2 });
    expect(damageReason).toMatch(/^Cannot open segment "data\/wal\/000001.wal": damaged at offset \d+: /);
    expect(fs.list('data/damaged')).toEqual(['000001.wal']);
    expect(reopen(fs)).toMatchObject({
      hardState: { term: 3, vote: 3 },
      lostLog: { index: 4, term: 3, lastTerm: 2 },
      damageReason: undefined,
    });
  });

  test('does not know where the log ended if no append follows the damage', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 3);
    expect(reopen(fs)).toMatchObject({ hardState: { term: 3, vote: 3 }, lostLog: { index: Infinity, term: 3 } });
    expect(reopen(fs).lostLog).toEqual({ index: Infinity, term: 3 });
  });

  test('fails if no peer can restore the log', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 1);
    const bytesBefore = fs.peekFile(FIRST_SEGMENT);
    expect(() => reopen(fs, false)).toThrow(CorruptionError);
    expect(() => reopen(fs, false)).toThrow(/offset \d+/);
    expect([fs.peekFile(FIRST_SEGMENT), fs.exists('data/lost.json'), fs.exists('data/damaged')]).toEqual([
      bytesBefore,
      false,
      false,
    ]);
  });

  test('deletes its record of the lost entries once they are restored', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 1);
    reopen(fs);
    const checkpoints = { position: { index: 0, term: 0 } };
    const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints, canRestoreFromPeers: () => true });
    const entries = createPutEntries(3, 2, 5);
    const hardState = { term: 3, vote: 3, commit: 4 };
    store.write({ seq: 1, mark: { acceptedTerm: 3, index: 5 }, hardState, append: { after: 1, entries } });
    store.sync();
    store.close();
    expect(reopen(fs).lostLog).toBeUndefined();
    expect(fs.exists('data/lost.json')).toBe(false);
  });

  test('reports only the new loss if the log is damaged again after a repair', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 3);
    const checkpoints = { position: { index: 0, term: 0 } };
    const { store, recovered } = LogStore.open({
      ...OPTIONS,
      fs,
      checkpoints,
      canRestoreFromPeers: () => true,
    });
    expect(recovered.lostLog).toEqual({ index: Infinity, term: 3 });
    for (let index = 4; index <= 6; index++) append(store, 4, index, index);
    store.close();
    damageRecord(fs, 2);
    expect(reopen(fs).lostLog).toEqual({ index: 6, term: 4 });
  });

  test('covers both losses if the log is damaged again during a repair', () => {
    const fs = createDiskWithFourEntries();
    damageRecord(fs, 1);
    const checkpoints = { position: { index: 0, term: 0 } };
    const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints, canRestoreFromPeers: () => true });
    const hardState = { term: 5, vote: 1, commit: 0 };
    const write = { after: 1, entries: createPutEntries(1, 2, 2) };
    store.write({ seq: 1, mark: { acceptedTerm: 5, index: 2 }, hardState, append: write });
    store.sync();
    store.close();
    damageRecord(fs, 1);
    expect(reopen(fs)).toMatchObject({ hardState, lostLog: { index: 4, term: 5, lastTerm: 2 } });
  });

  test('keeps its newest vote if the log is damaged again before that vote is back in the log', () => {
    let damagedTwiceCount = 0;
    for (let callNumber = 1; ; callNumber++) {
      const fs = createDiskWithFourEntries();
      damageRecord(fs, 2);
      fs.intercept = failNthCall(fs.callCount + callNumber, { kind: 'powerCut' });
      try {
        reopen(fs);
        break;
      } catch (error) {
        expect(error, `call ${callNumber}`).toBeInstanceOf(PowerCut);
      }
      const crashed = fs.crash(new Random(callNumber));
      damageRecord(crashed, 0);
      damagedTwiceCount += 1;
      expect(reopen(crashed), `call ${callNumber}`).toMatchObject({
        hardState: { term: 3, vote: 3 },
        lostLog: { index: 4, term: 3, lastTerm: 2 },
      });
    }
    expect(damagedTwiceCount).toBeGreaterThan(20);
  });

  test.each([1, 2, 3])(
    'does not revive overwritten entries of term %i when the record that overwrote them is damaged',
    (term) => {
      const fs = createDisk();
      const checkpoints = { position: { index: 0, term: 0 } };
      const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints });
      append(store, term, 1, 2);
      append(store, term, 3, 4, 1);
      // The leader of term 4 replaces all entries. A snapshot covers the first two new entries, so the first segment is
      // deleted.
      append(store, 4, 1, 3);
      append(store, 4, 4, 4);
      checkpoints.position = { index: 2, term: 4 };
      store.compact(2);
      store.close();
      expect(fs.list('data/wal')).toEqual(['000002.wal']);
      damageRecord(fs, 2, 'data/wal/000002.wal');
      for (let restart = 0; restart < 2; restart++) {
        const opened = LogStore.open({ ...OPTIONS, fs, checkpoints, canRestoreFromPeers: () => true });
        opened.store.close();
        expect(opened.recovered).toMatchObject({ entries: [], lostLog: { index: 4, term: 4 } });
      }
    },
  );

  test.each([2, 3, 4])(
    'keeps the entries after the snapshot when it restarts in the middle of a repair, with commit index %i',
    (commit) => {
      const fs = createDiskWithFourEntries();
      damageRecord(fs, 1);
      const checkpoints = { position: { index: 0, term: 0 } };
      const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints, canRestoreFromPeers: () => true });
      // The leader sends entries of term 2. The node was in term 3 when it lost entries, so these do not complete the
      // repair. Entry 3 begins a new segment.
      for (let index = 2; index <= 4; index++) {
        const hardState = { term: 3, vote: 3, commit: Math.min(index, commit) };
        const write = { after: index - 1, entries: createPutEntries(2, index, index) };
        store.write(
          { seq: index, mark: { acceptedTerm: 3, index }, hardState, append: write },
          index === 3 ? 1 : Infinity,
        );
      }
      checkpoints.position = { index: 2, term: 2 };
      store.compact(2);
      store.close();
      expect(fs.list('data/wal')).toEqual(['000002.wal']);
      const opened = LogStore.open({ ...OPTIONS, fs, checkpoints, canRestoreFromPeers: () => true });
      opened.store.close();
      expect(opened.recovered).toMatchObject({
        hardState: { commit },
        entries: [{ index: 3 }, { index: 4 }],
        lostLog: { term: 3 },
      });
    },
  );

  test('loses nothing more if the power is cut at any file system call of the repair', () => {
    for (let callNumber = 1; ; callNumber++) {
      const fs = createDiskWithFourEntries();
      damageRecord(fs, 1);
      fs.intercept = failNthCall(fs.callCount + callNumber, { kind: 'powerCut' });
      try {
        reopen(fs);
        expect(callNumber).toBeGreaterThan(20);
        break;
      } catch (error) {
        expect(error, `call ${callNumber}`).toBeInstanceOf(PowerCut);
      }
      const { hardState, entries, lostLog } = reopen(fs.crash(new Random(callNumber)));
      expect([hardState, entries.length, lostLog], `call ${callNumber}`).toEqual([
        { term: 3, vote: 3, commit: 0 },
        1,
        { index: 4, term: 3, lastTerm: 2 },
      ]);
    }
  });
});

test.each<Fault>([{ kind: 'powerCut' }, { kind: 'error', errno: 'ENOSPC' }])(
  'the segments that a repair moves away do not count as missing, after $kind at any file system call',
  (fault) => {
    for (let call = 1, isDone = false; !isDone; call++) {
      const fs = createDiskWithFourEntries();
      const { store } = LogStore.open({ ...OPTIONS, fs, checkpoints: { position: { index: 0, term: 0 } } });
      for (const index of [5, 6]) append(store, 3, index, index, 1);
      store.close();
      damageRecord(fs, 1);

      const failingCall = fs.callCount + call;
      fs.intercept = failNthCall(failingCall, fault);
      try {
        reopen(fs);
      } catch (error) {
        if (!(error instanceof PowerCut || error instanceof StorageError)) throw error;
      }
      isDone = fs.callCount < failingCall;
      expect(reopen(fs.crash(new Random(call))).lostLog, `call ${call}`).toMatchObject({ index: 6, term: 3 });
    }
  },
);

describe('Node with a damaged log', () => {
  test('does not start if it is the only voter', () => {
    const solo = new SoloNode({ voters: [1] });
    solo.runTurns(10_000);
    for (const key of ['a', 'b', 'c']) {
      solo.submit(putRequest(key));
      solo.runTurns();
    }
    solo.node.stop();
    damageRecord(solo.fs, 1);
    expect(() => new SoloNode({ fs: solo.fs, voters: [1] })).toThrow(CorruptionError);
  });

  test('neither votes nor starts an election, and reports why', () => {
    const solo = new SoloNode({ fs: createDiskWithFourEntries() });
    solo.node.stop();
    damageRecord(solo.fs, 1);
    const restarted = new SoloNode({ fs: solo.fs, seed: 2 }).completeHandshakes();
    const events = restarted.node.takeEvents().map(({ text }) => text);
    expect(events.join()).toMatch(
      /cut before damage.*does not campaign until a leader has brought its log up to entry 4/,
    );
    restarted.deliverRaft(2, { kind: 'vote', term: 4, isPreVote: false, last: { index: 1, term: 1 } });
    const sentMessages = restarted.runTurns(60_000);
    const grantedVotes = sentMessages.filter(
      ({ envelope }) => envelope.kind === 'raft' && envelope.message.kind === 'voteReply' && envelope.message.granted,
    );
    expect(grantedVotes).toEqual([]);
    expect(restarted.node.status().raft.role).toBe('follower');
  });

  test('is repaired by its peers, and then takes part in elections again', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 12 });
    network.runUntilElected();
    const leader = network.leader?.id ?? 0;
    const damagedNode = leader === 1 ? 2 : 1;
    for (let i = 0; i < 20; i++) expect(network.submitAndWait(leader, putRequest(`k${i}`)).kind).toBe('done');
    network.run(network.nowMs + 500);
    network.crash(damagedNode);
    const { fs } = network.host(damagedNode);
    const directory = fs.list('.').find((name) => fs.exists(`${name}/wal`)) ?? '.';
    damageRecord(fs, 5, `${directory}/wal/000001.wal`);
    expect(network.start(damagedNode)).toBe(true);
    network.run(network.nowMs + 2000);
    const repairedNode = network.host(damagedNode).runningNode;
    expect(repairedNode.status().raft.last).toEqual(network.host(leader).runningNode.status().raft.last);
    expect(repairedNode.inspector.stateHash).toBe(network.host(leader).runningNode.inspector.stateHash);
    network.crash(leader);
    network.runUntilElected();
    expect(network.submitAndWait(damagedNode, putRequest('after')).kind).toBe('done');
  });
});
