/** Tests of a core whose disk fails or hangs, for cases that need finer control than a script offers. */

import { describe, expect, it } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { describeEvent } from '../../src/node/event-text.ts';
import { type MessageBody, withHeader } from '../../src/raft/core.ts';
import { type Entry, makeEntry } from '../../src/raft/entry.ts';
import { bootstrapConfig } from '../../src/raft/membership.ts';
import type { LogPosition, Message, Write } from '../../src/raft/messages.ts';
import { Raft } from '../../src/raft/raft.ts';
import type { RaftOptions } from '../../src/raft/settings.ts';

function createFollower(options: Partial<RaftOptions> = {}): Raft {
  return new Raft({
    id: 1,
    voters: [1, 2, 3],
    nowMs: 0,
    hardState: { term: 1, vote: 0, commit: 0 },
    base: { index: 0, term: 0 },
    entries: [],
    random: new Random(1),
    ids: new Random(1),
    ...options,
  });
}

describe('a disk that fails', () => {
  it('keeps the core from applying entries that were never written', () => {
    const raft = createFollower();
    const entries = [makeEntry({ term: 1, index: 1, kind: 'command', payload: encodeUtf8('x') })];
    const header = { from: 2, to: 1, term: 1 };
    const prev = { index: 0, term: 0 };
    raft.step(1, {
      kind: 'message',
      message: { ...header, kind: 'append', prev, entries, commit: 1, round: 1 },
    });
    raft.step(1, { kind: 'persistFailed' });
    expect(raft.drain()).toBeUndefined();
  });
});

function createEntry(term: number, index: number): Entry {
  return makeEntry({ term, index, kind: 'command', payload: encodeUtf8(`${index}`) });
}

describe('a write with a snapshot', () => {
  it('discards the log on disk if an earlier snapshot in the same write has already replaced the log', () => {
    const raft = createFollower({ entries: [1, 2, 3, 4, 5].map((index) => createEntry(1, index)) });
    const config = bootstrapConfig([1, 2, 3]);
    const deliverSnapshot = (index: number): void =>
      raft.step(1, {
        kind: 'snapshotArrived',
        snapshot: { from: 2, term: 2, position: { index, term: 2 }, config },
      });
    const header = { kind: 'append', from: 2, to: 1, term: 2, round: 1, commit: 2 } as const;
    deliverSnapshot(2);
    const prev = { index: 2, term: 2 };
    raft.step(1, {
      kind: 'message',
      message: { ...header, prev, entries: [createEntry(2, 3), createEntry(2, 4)] },
    });
    deliverSnapshot(3);
    expect(raft.drain()?.write).toMatchObject({
      snapshot: { position: { index: 3, term: 2 }, keepLog: false },
      append: { after: 3, entries: [{ index: 4, term: 2 }] },
    });
  });

  it('keeps the log on disk only if its entries match the snapshot', () => {
    const position = { index: 4, term: 2 };
    // The new entries are not written yet. Entry 4 on disk is from the old leader, so the log on disk must be discarded
    // before entries 5 and 6 are appended.
    expect(getWriteAfterSnapshot(position, false)).toMatchObject({
      snapshot: { position, keepLog: false },
      append: { after: 4, entries: [{ index: 5 }, { index: 6 }] },
    });
    expect(getWriteAfterSnapshot(position, true)).toMatchObject({
      snapshot: { position, keepLog: true },
      append: undefined,
    });
  });
});

/**
 * Sends a heartbeat from node 2 as the leader of `term`. Returns why the node stops, or undefined if it keeps running.
 */
function findStopReason(raft: Raft, term: number): string | undefined {
  for (let output = raft.drain(); output !== undefined; output = raft.drain()) {
    if (output.write !== undefined) raft.step(5000, { kind: 'persisted', seq: output.write.seq });
  }
  const message = { kind: 'heartbeat', from: 2, to: 1, term, commit: 0, round: 1 } as const;
  raft.step(5000, { kind: 'message', message });
  const event = raft.drain()?.events.find(({ kind }) => kind === 'corruption');
  expect(raft.deadlineMs === Infinity).toBe(event !== undefined);
  return event === undefined ? undefined : describeEvent(event, false);
}

describe('a heartbeat from a leader that cannot have been elected', () => {
  const onlyVoter = {
    voters: [1],
    entries: [createEntry(1, 1)],
    hardState: { term: 1, vote: 1, commit: 1 },
  } as const;

  it('stops the receiver if the receiver is the leader of the same term', () => {
    const raft = createFollower(onlyVoter);
    raft.step(5000, { kind: 'campaign' });
    expect(findStopReason(raft, 2)).toBe('n2 leads term 2, and so does this node');
  });

  it('stops the receiver if the receiver is the only voter and has not voted for that leader', () => {
    expect(findStopReason(createFollower(onlyVoter), 2)).toMatch(/^n2 leads term 2, but this node is the only voter/);
  });

  it.each<[string, Partial<RaftOptions>]>([
    ['there are other voters', { voters: [1, 2, 3] }],
    ['the node has no log, as when its disk was replaced', { entries: [] }],
    ['the node lost its log, and has recovered only the beginning so far', { lostLog: { index: 9, term: 1 } }],
  ])('is accepted if %s', (_description, options) => {
    expect(findStopReason(createFollower({ ...onlyVoter, ...options }), 2)).toBeUndefined();
  });
});

/**
 * Sends a follower one entry. While the write of that entry hangs, sends the follower one message from `createMessage`
 * for each heartbeat round up to `lastRound`.
 *
 * @returns the messages that the follower sends once the write is durable
 */
function collectRepliesAfterHang(
  leaseReads: boolean,
  lastRound: number,
  createMessage: (round: number) => MessageBody,
): Message[] {
  const raft = createFollower({
    hardState: { term: 0, vote: 0, commit: 0 },
    settings: { leaseReads, storageStallMs: Infinity },
  });
  const sent: Message[] = [];
  const receive = (nowMs: number, body: MessageBody): void => {
    raft.step(nowMs, { kind: 'message', message: withHeader(body, 2, 1, 1) });
    for (let output = raft.drain(); output !== undefined; output = raft.drain()) sent.push(...output.send);
  };
  const entries = [makeEntry({ term: 1, index: 1, kind: 'command', payload: encodeUtf8('x') })];
  receive(1, { kind: 'append', prev: { index: 0, term: 0 }, entries, commit: 0, round: 1 });
  for (let round = 2; round <= lastRound; round++) receive(round, createMessage(round));
  expect(sent).toEqual([]);
  raft.step(lastRound, { kind: 'persisted', seq: 1 });
  for (let output = raft.drain(); output !== undefined; output = raft.drain()) sent.push(...output.send);
  return sent;
}

/** Creates an append without entries whose previous entry is `index`. */
function createProbe(index: number, round: number): MessageBody {
  return { kind: 'append', prev: { index, term: index }, entries: [], commit: 0, round };
}

function createHeartbeat(round: number): MessageBody {
  return { kind: 'heartbeat', commit: 0, round };
}

describe('a disk that hangs', () => {
  it('does not make the follower queue a reply for every message that the leader repeats', () => {
    const header = { from: 1, to: 2, term: 1 };
    const ack = { ...header, kind: 'appendReply', match: 1, round: 1000 };
    expect(collectRepliesAfterHang(false, 1000, (round) => createProbe(1, round))).toEqual([ack]);
    // With lease reads, a new node holds back even heartbeat replies until its first write is durable.
    expect(collectRepliesAfterHang(true, 1000, createHeartbeat)).toEqual([
      { ...ack, round: 1 },
      { ...header, kind: 'heartbeatReply', round: 1000 },
    ]);
  });

  it('makes the follower merge two out-of-order acknowledgements into one with the highest index and the highest round', () => {
    const sent = collectRepliesAfterHang(false, 3, (round) => (round === 2 ? createProbe(0, 2) : createProbe(1, 1)));
    expect(sent).toMatchObject([{ kind: 'appendReply', match: 1, round: 2 }]);
  });

  it('is reported as slow based on the time since each write was issued', () => {
    const raft = createFollower();
    const header = { from: 2, to: 1, term: 2 };
    raft.step(0, { kind: 'message', message: { ...header, kind: 'heartbeat', commit: 0, round: 1 } });
    expect(raft.drain()?.write?.seq).toBe(1);
    raft.step(400, {
      kind: 'message',
      message: { ...header, term: 3, kind: 'heartbeat', commit: 0, round: 1 },
    });
    expect(raft.drain()?.write?.seq).toBe(2);
    raft.step(501, { kind: 'persisted', seq: 1 });
    const texts = raft.drain()?.events.map((event) => describeEvent(event, false));
    expect(texts).toEqual(['its disk took 501 ms for a write']);
    raft.step(900, { kind: 'persisted', seq: 2 });
    expect(raft.drain()).toBeUndefined();
  });
  it('keeps entries from an older leader from counting as durable until all pending writes have finished', () => {
    const raft = createFollower();
    const receive = (term: number, index: number, entries: readonly Entry[]): void => {
      const prev = { index, term: Math.min(index, 1) };
      const body: MessageBody = { kind: 'append', prev, entries, commit: 0, round: 1 };
      raft.step(1, { kind: 'message', message: withHeader(body, 2, 1, term) });
      raft.drain();
    };
    receive(1, 0, [createEntry(1, 1), createEntry(1, 2)]);
    // The next leader first probes past the end of the log, and then finds the last common entry.
    receive(2, 5, []);
    receive(2, 2, []);
    raft.step(2, { kind: 'persisted', seq: 1 });
    expect(raft.status.durable).toBe(0);
    raft.step(2, { kind: 'persisted', seq: 2 });
    expect(raft.status.durable).toBe(2);
  });

  it('keeps `durableHardState` unchanged until the write has finished', () => {
    const raft = createFollower({ hardState: { term: 1, vote: 3, commit: 0 } });
    const entries = [makeEntry({ term: 2, index: 1, kind: 'command', payload: encodeUtf8('x') })];
    const message: MessageBody = {
      kind: 'append',
      prev: { index: 0, term: 0 },
      entries,
      commit: 1,
      round: 1,
    };
    raft.step(0, { kind: 'message', message: withHeader(message, 2, 1, 2) });
    expect(raft.drain()?.write?.seq).toBe(1);
    expect(raft.status).toMatchObject({ term: 2, vote: 0, durable: 0 });
    expect(raft.durableHardState).toEqual({ term: 1, vote: 3, commit: 0 });
    raft.step(1, { kind: 'persisted', seq: 1 });
    expect(raft.durableHardState).toEqual({ term: 2, vote: 0, commit: 1 });
  });
});

/** Returns the write of a follower that receives conflicting entries, and then a snapshot that ends among them. */
function getWriteAfterSnapshot(position: LogPosition, areEntriesWritten: boolean): Write | undefined {
  const raft = createFollower({
    entries: [1, 2, 3, 4, 5].map((index) => createEntry(1, index)),
  });
  const header = { from: 2, to: 1, term: 2, round: 1 } as const;
  const prev = { index: 2, term: 1 };
  const entries = [3, 4, 5, 6].map((index) => createEntry(2, index));
  raft.step(1, { kind: 'message', message: { ...header, kind: 'append', prev, entries, commit: 0 } });
  if (areEntriesWritten) raft.drain();
  const config = bootstrapConfig([1, 2, 3]);
  raft.step(1, { kind: 'snapshotArrived', snapshot: { from: 2, term: 2, position, config } });
  return raft.drain()?.write;
}
