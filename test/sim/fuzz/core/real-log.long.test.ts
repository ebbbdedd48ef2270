/**
 * Tests that the production log store, running on a simulated disk, has the same state as the fuzzer's in-memory model
 * of it after the same writes and restarts.
 */

import { describe, expect, it } from 'vitest';
import { Random } from '../../../../src/lib/random.ts';
import { SAFETY_HOOKS } from '../../../../src/node/safety-hooks.ts';
import { type Entry, makeEntry } from '../../../../src/raft/entry.ts';
import { bootstrapConfig } from '../../../../src/raft/membership.ts';
import type { Write } from '../../../../src/raft/messages.ts';
import { CoreChecker } from '../../../../src/sim/fuzz/core/checker.ts';
import { encodeCommand } from '../../../../src/sim/fuzz/core/model-log.ts';
import { RealLog } from '../../../../src/sim/fuzz/core/real-log.ts';
import { compareLogs, syncModelAfterPowerCut } from '../../../../src/sim/fuzz/core/recovery-check.ts';
import { Replica } from '../../../../src/sim/fuzz/core/replica.ts';
import { simulate } from '../../../../src/sim/fuzz/run-seeds.ts';
import { mutantRegistry } from '../../../../src/sim/mutants/index.ts';
import { scaleIterations } from '../../../support/iterations.ts';

/** The node is the only voter, so any entry on its disk can count as committed. */
const initialConfig = bootstrapConfig([1]);
const WRITE_COUNT = 60;

/**
 * A follower that receives random entries from a series of imaginary leaders. It writes them both to the model and to
 * the real log.
 */
class Follower {
  readonly node: Replica = new Replica(1, initialConfig);
  readonly realLog: RealLog;
  readonly checker: CoreChecker = new CoreChecker([this.node]);
  readonly #random: Random;
  #term = 1;
  #commandCount = 0;

  constructor(seed: string, safetyHooks = SAFETY_HOOKS) {
    this.#random = new Random(seed);
    const segmentBytesMax = this.#random.pick([60, 300, 5000]);
    this.realLog = new RealLog({ segmentBytesMax, safetyHooks, random: this.#random.fork('disk') });
    this.node.disk.realLog = this.realLog;
  }

  /** Submits a write with new entries to the disk. The entries of a new leader often replace existing ones. */
  write(): void {
    const { disk, memoryLog } = this.node;
    const random = this.#random;
    const isNewLeader = random.chance(0.3);
    if (isNewLeader) this.#term += 1;
    const hardState = { term: this.#term, vote: 0, commit: 0 };
    const truncatedCount = isNewLeader ? random.int(0, 4) : 0;
    const after = Math.max(memoryLog.baseIndex, memoryLog.lastIndex - truncatedCount);
    const entries = Array.from({ length: random.int(0, 4) }, (_, i) => this.#createEntry(after + 1 + i));
    const seq = disk.submittedSeq + 1;
    const mark = { acceptedTerm: this.#term, index: after + entries.length };
    const write: Write = { seq, mark, hardState, append: { after, entries } };
    disk.submit(write, undefined);
    memoryLog.write(write, undefined);
    this.checker.checkWrite(this.node, write);
  }

  sync(): void {
    const { disk } = this.node;
    expect(this.realLog.write(disk.listPendingUpTo(disk.submittedSeq))).toBe(true);
    while (disk.pendingCount > 0) disk.syncOldest();
  }

  /** Saves a snapshot at a random durable index, and compacts the log up to that index. */
  compact(): void {
    const { disk, memoryLog } = this.node;
    const { snapshot, log } = disk;
    const index = this.#random.int(snapshot.position.index, log.lastIndex);
    const [term, hash] = [log.termAt(index), log.hashAt(index)];
    if (disk.pendingCount > 0 || term === undefined || hash === undefined) return;
    const position = { index, term };
    this.checker.checkCommit(this.node, index, () => undefined);
    disk.saveSnapshot({ position, hash, config: initialConfig }, index);
    memoryLog.compact(index);
    this.realLog.compact(position, index);
  }

  /** Cuts the power while writes are pending, and restarts the node. */
  restart(): void {
    const { node } = this;
    this.realLog.cutPower(node.disk.listPendingUpTo(Infinity));
    syncModelAfterPowerCut(node, this.realLog, this.checker);
    node.disk.dropPending();
    node.memoryLog = node.disk.log.copy();
    this.#term = Math.max(this.#term, node.disk.hardState.term) + 1;
  }

  #createEntry(index: number): Entry {
    this.#commandCount += 1;
    const payload = encodeCommand(this.#commandCount, new Uint8Array(this.#random.int(0, 30)));
    return makeEntry({ index, term: this.#term, kind: 'command', payload });
  }
}

function runRandomWrites(seed: string, hooksUnderTest = SAFETY_HOOKS): void {
  const follower = new Follower(seed, hooksUnderTest);
  const random = new Random(`${seed}/steps`);
  for (let i = 0; i < WRITE_COUNT; i++) {
    follower.write();
    if (random.chance(0.7)) follower.sync();
    if (random.chance(0.2)) follower.compact();
    if (random.chance(0.1)) follower.restart();
    if (follower.node.disk.pendingCount === 0) compareLogs(follower.node, follower.realLog.recoverFromDiskCopy());
  }
}

describe('the model of the log', () => {
  it('matches the real log after every write and every power cut', () => {
    for (let seed = 1; seed <= scaleIterations(100); seed++) runRandomWrites(`real log ${seed}`);
  });

  it.each(['truncates-only-in-memory', 'never-syncs'])('differs from a log that has the injected bug %s', (name) => {
    const { safetyHooks } = mutantRegistry(name);
    expect(() => {
      for (let seed = 1; seed <= 20; seed++) runRandomWrites(`real log ${seed}`, safetyHooks);
    }).toThrow();
  });

  it('detects a missing entry, a different entry, and a different vote', () => {
    const follower = new Follower('bad');
    while (follower.node.memoryLog.lastIndex < 2) follower.write();
    follower.sync();
    const { hardState, entries } = follower.realLog.recoverFromDiskCopy();
    const differentEntry = makeEntry({
      index: 1,
      term: 1,
      kind: 'command',
      payload: encodeCommand(99, new Uint8Array()),
    });
    for (const recoveredLog of [
      { hardState, entries: entries.slice(1) },
      { hardState, entries: [differentEntry, ...entries.slice(1)] },
      { hardState: { ...hardState, vote: 3 }, entries },
    ]) {
      expect(() => compareLogs(follower.node, recoveredLog)).toThrow('a restart finds');
    }
    expect(() => compareLogs(follower.node, { hardState, entries })).not.toThrow();
  });
});

function createEntry(index: number, term: number): Entry {
  return makeEntry({ index, term, kind: 'command', payload: encodeCommand(index, new Uint8Array()) });
}

/** The core and the log once had the following bugs. The fuzzer's `log` profile exists to find bugs like them. */
describe('the comparison with the model detects a log', () => {
  it('that keeps old entries after installing a snapshot that conflicts with them', () => {
    const { node, realLog } = new Follower('tail');
    const { disk } = node;
    const mark = { acceptedTerm: 2, index: 6 };
    const oldAppend = { after: 0, entries: [1, 2, 3, 4, 5].map((index) => createEntry(index, 1)) };
    disk.submit({ seq: 1, mark, hardState: { term: 1, vote: 0, commit: 0 }, append: oldAppend }, undefined);
    const position = { index: 4, term: 2 };
    const snapshot = { position, config: initialConfig, keepLog: true };
    const append = { after: 4, entries: [createEntry(5, 2), createEntry(6, 2)] };
    const write = { seq: 2, mark, hardState: { term: 2, vote: 0, commit: 4 }, snapshot, append };
    disk.submit(write, { position, hash: 1, config: initialConfig });
    expect(realLog.write(disk.listPendingUpTo(2))).toBe(true);
    while (disk.pendingCount > 0) disk.syncOldest();
    expect(() => compareLogs(node, realLog.recoverFromDiskCopy())).toThrow('log 5@2 6@2, and a restart finds');
  });

  it('whose stored commit index points to an entry that is not committed', () => {
    const { node, realLog, checker } = new Follower('commit');
    const append = { after: 0, entries: [createEntry(1, 1)] };
    const write = {
      seq: 1,
      mark: { acceptedTerm: 1, index: 1 },
      hardState: { term: 1, vote: 0, commit: 0 },
      append,
    };
    node.disk.submit(write, undefined);
    node.memoryLog.write(write, undefined);
    checker.checkWrite(node, write);
    expect(realLog.write([write])).toBe(true);
    node.disk.syncOldest();
    realLog.cutPower([]);
    realLog.recoveredState = { ...realLog.recoveredState, hardState: { term: 1, vote: 0, commit: 1 } };
    expect(() => syncModelAfterPowerCut(node, realLog, checker)).toThrow(
      'its commit index is 1, but that entry is not committed',
    );
  });
});

describe('the profile log', () => {
  it('is deterministic, and finds no violation if no bug is injected', () => {
    for (let seed = 1; seed <= scaleIterations(30); seed++) {
      const { report, failure } = simulate('log', { seed });
      expect(failure, `seed ${seed}`).toBeUndefined();
      if (seed === 1) expect(simulate('log', { seed }).report, `seed ${seed}`).toEqual(report);
    }
  });

  it.each(['truncates-only-in-memory', 'never-syncs', 'directory-without-sync'])(
    'detects a log that has the injected bug %s',
    (mutantName) => {
      const seeds = Array.from({ length: 60 }, (_, i) => i + 1);
      expect(seeds.some((seed) => simulate('log', { seed, mutantName }).failure !== undefined)).toBe(true);
    },
  );
});
