/** Unit tests for the parts of the Raft core's simulator. */

import { describe, expect, it } from 'vitest';
import { makeEntry } from '../../../../src/raft/entry.ts';
import { bootstrapConfig, encodeConfig } from '../../../../src/raft/membership.ts';
import type { Write } from '../../../../src/raft/messages.ts';
import { isQuorum, keepsQuorum } from '../../../../src/sim/fuzz/config-checker.ts';
import { ModelDisk } from '../../../../src/sim/fuzz/core/disk.ts';
import { ModelLog } from '../../../../src/sim/fuzz/core/model-log.ts';
import { Replica } from '../../../../src/sim/fuzz/core/replica.ts';
import { RequestTracker } from '../../../../src/sim/fuzz/core/requests.ts';

const initialConfig = bootstrapConfig([1, 2, 3]);

function createEntry(index: number, term: number, text = 'abcd') {
  return makeEntry({ index, term, kind: 'command', payload: new TextEncoder().encode(text) });
}

function createWrite(seq: number, after: number, ...entries: readonly ReturnType<typeof createEntry>[]): Write {
  const term = entries.at(-1)?.term ?? 1;
  const index = after + entries.length;
  return {
    seq,
    mark: { acceptedTerm: term, index },
    hardState: { term, vote: 0, commit: 0 },
    append: { after, entries },
  };
}

/** Creates the event that the Raft core emits when a configuration is appended, rolled back or committed. */
const createConfigEvent = (index: number, phase: 'appended' | 'rolledBack' | 'committed', ...voters: number[]) =>
  ({ kind: 'config', phase, index, config: bootstrapConfig(voters), cause: { kind: 'requested' } }) as const;

const isOneOf =
  (...ids: readonly number[]) =>
  (id: number): boolean =>
    ids.includes(id);

/** Returns a function that gives the id of the request that is committed at a log index. */
const createCommittedIdLookup = (idByIndex: Readonly<Record<number, number>>) => (index: number) => idByIndex[index];

const createCommittedOutcome = (id: number | undefined, index: number) =>
  ({ id: id ?? 0, ok: true, kind: 'committed', index }) as const;

describe('ModelLog', () => {
  it('gives equal logs the same hash, and logs that differ in any earlier entry different hashes', () => {
    const firstLog = new ModelLog(initialConfig);
    const equalLog = new ModelLog(initialConfig);
    const differentLog = new ModelLog(initialConfig);
    for (const log of [firstLog, equalLog, differentLog]) {
      log.push(createEntry(1, 1, log === differentLog ? 'efgh' : 'abcd'));
    }
    for (const log of [firstLog, equalLog, differentLog]) log.push(createEntry(2, 2));
    expect(firstLog.lastHash).toBe(equalLog.lastHash);
    expect(firstLog.lastHash).not.toBe(differentLog.lastHash);
    expect(firstLog.hashAt(3)).toBeUndefined();
  });

  it('keeps its hashes through truncation, compaction and copying', () => {
    const log = new ModelLog(initialConfig);
    expect(log.write(createWrite(1, 0, createEntry(1, 1), createEntry(2, 1), createEntry(3, 1)), undefined)).toBe(0);
    expect(log.write(createWrite(2, 1, createEntry(2, 2)), undefined)).toBe(1);
    const { lastHash } = log;
    log.compact(1);
    expect([log.baseIndex, log.lastIndex, log.lastTerm, log.termAt(1)]).toEqual([1, 2, 2, 1]);
    expect(log.copy().lastHash).toBe(lastHash);
    expect(() => log.push(createEntry(9, 2))).toThrow('A gap in the log');
  });

  it('tracks the configuration in effect, also when its entry is truncated', () => {
    const log = new ModelLog(initialConfig);
    const config = bootstrapConfig([1, 2]);
    const configEntry = makeEntry({ index: 2, term: 1, kind: 'config', payload: encodeConfig(config) });
    log.write(createWrite(1, 0, createEntry(1, 1), configEntry, createEntry(3, 1)), undefined);
    expect([log.config.voters, log.configIndex]).toEqual([[1, 2], 2]);
    log.write(createWrite(2, 1, createEntry(2, 2)), undefined);
    expect([log.config.voters, log.configIndex]).toEqual([[1, 2, 3], 0]);
  });
});

describe('ModelDisk', () => {
  it('keeps synced writes, and loses the others in a power cut', () => {
    const disk = new ModelDisk(initialConfig);
    disk.submit(createWrite(1, 0, createEntry(1, 1)), undefined);
    disk.submit(createWrite(2, 1, createEntry(2, 3)), undefined);
    expect(disk.log.lastIndex).toBe(0);
    expect(disk.syncOldest()).toBe(0);
    expect([disk.log.lastIndex, disk.hardState.term, disk.pendingCount]).toEqual([1, 1, 1]);
    disk.dropPending();
    expect([disk.log.lastIndex, disk.hardState.term, disk.pendingCount]).toEqual([1, 1, 0]);
  });
});

describe('isQuorum()', () => {
  it('requires a majority of the voters, and also of the outgoing voters', () => {
    expect(isQuorum(initialConfig, isOneOf(1, 2))).toBe(true);
    expect(isQuorum(initialConfig, isOneOf(1))).toBe(false);
    expect(isQuorum(bootstrapConfig([1, 2]), isOneOf(1))).toBe(false);
    const joint = { ...bootstrapConfig([3, 4, 5]), outgoing: [1, 2, 3] };
    expect(isQuorum(joint, isOneOf(3, 4, 5))).toBe(false);
    expect(isQuorum(joint, isOneOf(1, 2, 3))).toBe(false);
    expect(isQuorum(joint, isOneOf(1, 3, 4))).toBe(true);
    expect(isQuorum(bootstrapConfig([]), isOneOf())).toBe(false);
  });
});

describe('keepsQuorum()', () => {
  it('counts a learner that is down as a voter if it is being promoted', () => {
    const config = { ...initialConfig, learners: [4, 5], promoting: [4] };
    // Two nodes are a majority of three, but not of four.
    expect(keepsQuorum(config, isOneOf(1, 2))).toBe(false);
    expect(keepsQuorum(config, isOneOf(1, 2, 4))).toBe(true);
    expect(keepsQuorum(config, isOneOf(1, 2, 3))).toBe(true);
  });

  it('does not rely on a running learner, which may be promoted last', () => {
    const config = { ...bootstrapConfig([1]), learners: [2, 3], promoting: [2, 3] };
    expect(keepsQuorum(config, isOneOf(1, 3))).toBe(false);
    expect(keepsQuorum(config, isOneOf(2, 3))).toBe(false);
    expect(keepsQuorum(config, isOneOf(1, 2, 3))).toBe(true);
  });
});

describe('Replica', () => {
  it('uses the last appended or restored configuration, unless a snapshot that is installed at the same time covers it', () => {
    const node = new Replica(1, initialConfig);
    node.handleConfigEvent(createConfigEvent(7, 'appended', 1, 2), undefined);
    expect(node.effectiveConfig.voters).toEqual([1, 2]);
    node.handleConfigEvent(createConfigEvent(9, 'committed', 1), undefined);
    expect(node.effectiveConfig.voters).toEqual([1, 2]);
    node.handleConfigEvent(createConfigEvent(9, 'rolledBack', 3), 9);
    expect(node.effectiveConfig.voters).toEqual([1, 2]);
    node.handleConfigEvent(createConfigEvent(10, 'appended', 4), 9);
    expect(node.effectiveConfig.voters).toEqual([4]);
    // The node rolls back to the initial configuration, which precedes every entry.
    node.handleConfigEvent(createConfigEvent(0, 'rolledBack', 1, 2, 3), undefined);
    expect(node.effectiveConfig.voters).toEqual([1, 2, 3]);
  });
});

describe('RequestTracker', () => {
  it('detects a read that misses entries committed before it began', () => {
    const requests = new RequestTracker();
    const { id } = requests.begin('read', 1, 7);
    expect(() =>
      requests.recordOutcome(1, { id, ok: true, kind: 'readable', index: 6 }, createCommittedIdLookup({})),
    ).toThrow('sees the log up to 6, but 7 was committed before it began');
  });

  it('detects a response that is duplicated, from another node, of the wrong kind, or contradicted by the log', () => {
    const requests = new RequestTracker();
    const [id1, id2, id3, id4] = [1, 2, 3, 4].map(() => requests.begin('propose', 1, 0).id);
    requests.recordOutcome(1, createCommittedOutcome(id1, 5), createCommittedIdLookup({ 5: 1 }));
    expect(() => requests.recordOutcome(1, createCommittedOutcome(id1, 5), createCommittedIdLookup({ 5: 1 }))).toThrow(
      'answered twice',
    );
    expect(() => requests.recordOutcome(2, createCommittedOutcome(id2, 6), createCommittedIdLookup({ 6: 2 }))).toThrow(
      'which was sent to n1',
    );
    expect(() => requests.recordOutcome(1, createCommittedOutcome(id2, 6), createCommittedIdLookup({ 6: 9 }))).toThrow(
      'the proposal committed at that index is 9',
    );
    expect(() =>
      requests.recordOutcome(1, { id: id3 ?? 0, ok: true, kind: 'readable', index: 1 }, createCommittedIdLookup({})),
    ).toThrow('was answered readable');
    requests.recordOutcome(
      1,
      { id: id4 ?? 0, ok: false, reason: { kind: 'notLeader', leader: 0 } },
      createCommittedIdLookup({}),
    );
    expect(() => requests.recordCommit(id4 ?? 0, 8)).toThrow('was rejected but is committed');
  });
});
