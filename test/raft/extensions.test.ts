/** The settings for pre-vote, check-quorum and leader stickiness each work independently of the other two. */

import { describe, expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import type { MessageBody } from '../../src/raft/core.ts';
import type { Input, Message } from '../../src/raft/messages.ts';
import { Raft } from '../../src/raft/raft.ts';
import { RAFT_SETTINGS, type RaftSettings } from '../../src/raft/settings.ts';

const EMPTY_LOG = { index: 0, term: 0 };
const HEARTBEAT = { kind: 'heartbeat', commit: 0, round: 1 } as const;
const SETTINGS = [true, false].flatMap((preVote) =>
  [true, false].flatMap((checkQuorum) => [true, false].map((stickiness) => ({ preVote, checkQuorum, stickiness }))),
);

/** The Raft state machine of n1 in a cluster of three. Its writes become durable at once. */
class Server {
  readonly raft: Raft;
  readonly sentMessages: Message[] = [];
  nowMs = 0;

  constructor(settings: Partial<RaftSettings>) {
    const random = new Random(1);
    const hardState = { term: 0, vote: 0, commit: 0 };
    this.raft = new Raft({
      id: 1,
      voters: [1, 2, 3],
      nowMs: 0,
      hardState,
      base: EMPTY_LOG,
      entries: [],
      random,
      ids: random,
      settings,
    });
  }

  step(input: Input): void {
    this.raft.step(this.nowMs, input);
    for (let output = this.raft.drain(); output !== undefined; output = this.raft.drain()) {
      this.sentMessages.push(...output.send);
      if (output.write !== undefined) this.raft.step(this.nowMs, { kind: 'persisted', seq: output.write.seq });
    }
  }

  receive(from: number, term: number, body: MessageBody): void {
    this.step({ kind: 'message', message: { ...body, from, to: 1, term } });
  }

  fireNextTimer(): void {
    this.nowMs = this.raft.deadlineMs;
    this.step({ kind: 'tick' });
  }

  becomeLeader(): void {
    this.fireNextTimer();
    for (const isPreVote of [true, false]) this.receive(2, 1, { kind: 'voteReply', isPreVote, granted: true });
    expect(this.raft.isLeader).toBe(true);
  }
}

describe.each(SETTINGS)('%j', (settings) => {
  test('every election timeout increments the term, unless pre-vote is on', () => {
    const server = new Server(settings);
    server.fireNextTimer();
    server.fireNextTimer();
    server.step({ kind: 'timeout' });
    expect(server.raft.status).toMatchObject(
      settings.preVote ? { role: 'preCandidate', term: 0, vote: 0 } : { role: 'candidate', term: 3, vote: 1 },
    );
    // Each of the three timeouts sends a request to both peers.
    expect(
      server.sentMessages.filter((message) => message.kind === 'vote' && message.isPreVote === settings.preVote),
    ).toHaveLength(6);
  });

  test('a candidate that a majority rejects stays a candidate, unless pre-vote is on', () => {
    const server = new Server(settings);
    server.fireNextTimer();
    for (const from of [2, 3]) {
      server.receive(from, server.raft.term, { kind: 'voteReply', isPreVote: settings.preVote, granted: false });
    }
    expect(server.raft.status.role).toBe(settings.preVote ? 'follower' : 'candidate');
  });

  test('an isolated leader stays leader, unless check-quorum is on', () => {
    const server = new Server(settings);
    server.becomeLeader();
    while (server.nowMs < 100 * RAFT_SETTINGS.electionMs) server.fireNextTimer();
    expect(server.raft.isLeader).toBe(!settings.checkQuorum);
    server.receive(2, 999, { kind: 'heartbeatReply', round: 0 });
    expect(server.raft.status).toMatchObject({ role: 'follower', term: 999 });
  });

  test('a follower of a live leader grants its vote in a higher term, unless stickiness is on', () => {
    const server = new Server(settings);
    server.receive(2, 1, HEARTBEAT);
    server.receive(3, 2, { kind: 'vote', isPreVote: false, last: EMPTY_LOG });
    expect(server.raft.status).toMatchObject(settings.stickiness ? { term: 1, vote: 0 } : { term: 2, vote: 3 });
  });

  test('a RequestVote with a stale log gets no vote, and deposes the leader only if stickiness is off', () => {
    const server = new Server(settings);
    server.becomeLeader();
    server.receive(3, 2, { kind: 'vote', isPreVote: false, last: EMPTY_LOG });
    expect(server.raft.status).toMatchObject(
      settings.stickiness ? { role: 'leader', term: 1 } : { role: 'follower', term: 2, vote: 0 },
    );
  });

  test('a follower of a live leader rejects a pre-vote', () => {
    const server = new Server(settings);
    server.receive(2, 1, HEARTBEAT);
    server.receive(3, 2, { kind: 'vote', isPreVote: true, last: EMPTY_LOG });
    expect(server.sentMessages.at(-1)).toMatchObject({ kind: 'voteReply', granted: false, term: 1 });
  });
});

test.each(['preVote', 'checkQuorum', 'stickiness'])('enabling lease reads throws if %s is off', (name) => {
  expect(() => new Server({ leaseReads: true, [name]: false })).toThrow('Lease reads need');
});
