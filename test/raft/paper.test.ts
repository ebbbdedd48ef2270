/**
 * Tests of statements in the Raft paper, modelled on etcd's raft_paper_test.go. Sections refer to the extended version
 * of 2014.
 */

import { describe, expect, it } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { describeEvent } from '../../src/node/event-text.ts';
import type { MessageBody } from '../../src/raft/core.ts';
import { type Entry, type Term, makeEntry } from '../../src/raft/entry.ts';
import type { Input, Message, Output, Role } from '../../src/raft/messages.ts';
import { Raft } from '../../src/raft/raft.ts';
import { RAFT_SETTINGS } from '../../src/raft/settings.ts';
import { scaleIterations } from '../support/iterations.ts';
import { type InitialDisk, RaftNetwork } from '../support/raft-network.ts';

const { electionMs, heartbeatMs } = RAFT_SETTINGS;

/** A single Raft instance whose writes are durable immediately. The messages that it sends are collected. */
class SingleNode {
  readonly raft: Raft;
  sentMessages: Message[] = [];
  outputs: Output[] = [];
  nowMs = 0;

  constructor(options: {
    readonly voterCount: number;
    readonly logTerms?: readonly Term[];
    readonly term?: Term;
    readonly vote?: number;
    readonly seed?: number;
  }) {
    const terms = options.logTerms ?? [];
    this.raft = new Raft({
      id: 1,
      voters: Array.from({ length: options.voterCount }, (_, i) => i + 1),
      nowMs: 0,
      hardState: { term: Math.max(options.term ?? 0, terms.at(-1) ?? 0), vote: options.vote ?? 0, commit: 0 },
      base: { index: 0, term: 0 },
      entries: terms.map((term, i) => createEntry(i + 1, term)),
      random: new Random(options.seed ?? 1),
      ids: new Random(1),
    });
  }

  step(input: Input): void {
    this.raft.step(this.nowMs, input);
    for (let output = this.raft.drain(); output !== undefined; output = this.raft.drain()) {
      this.outputs.push(output);
      this.sentMessages.push(...output.send);
      if (output.write !== undefined) this.raft.step(this.nowMs, { kind: 'persisted', seq: output.write.seq });
    }
  }

  receive(from: number, term: Term, body: MessageBody): void {
    this.step({ kind: 'message', message: { ...body, from, to: 1, term } });
  }

  /** Advances the time until the next Raft timer fires. */
  fireNextTimer(): void {
    this.nowMs = this.raft.deadlineMs;
    this.step({ kind: 'tick' });
  }

  /** Wins the pre-vote and becomes a candidate in the next term. */
  campaign(): void {
    this.step({ kind: 'campaign' });
    const { term } = this.raft.status;
    for (const peer of PEERS) {
      if (this.role === 'preCandidate') {
        this.receive(peer, term + 1, { kind: 'voteReply', isPreVote: true, granted: true });
      }
    }
  }

  becomeLeader(): void {
    this.campaign();
    for (const peer of PEERS) {
      if (this.role === 'candidate') {
        this.receive(peer, this.raft.status.term, { kind: 'voteReply', isPreVote: false, granted: true });
      }
    }
    expect(this.role).toBe('leader');
    this.sentMessages = [];
  }

  get role(): Role {
    return this.raft.status.role;
  }
}

/** The other nodes of the largest cluster in this file. In a smaller cluster, the votes of non-members are ignored. */
const PEERS = [2, 3, 4, 5, 6, 7];

function createEntry(index: number, term: Term): Entry {
  return makeEntry({ index, term, kind: 'command', payload: encodeUtf8(`${index}@${term}`) });
}

/** Returns the deadlines of twenty elections that get no replies. */
function collectDeadlines(seed: number): readonly number[] {
  const core = new SingleNode({ voterCount: 3, seed });
  return Array.from({ length: 20 }, () => {
    core.fireNextTimer();
    return core.raft.deadlineMs;
  });
}

const LOG_START = { index: 0, term: 0 };

describe('§5.1 terms', () => {
  const heartbeat: MessageBody = { kind: 'heartbeat', commit: 0, round: 1 };

  it.each<[Role, (core: SingleNode) => void]>([
    ['follower', () => undefined],
    ['preCandidate', (core) => core.step({ kind: 'campaign' })],
    ['candidate', (core) => core.campaign()],
    ['leader', (core) => core.becomeLeader()],
  ])('a %s that sees a higher term becomes a follower in that term', (role, prepare) => {
    const core = new SingleNode({ voterCount: 3 });
    prepare(core);
    expect(core.role).toBe(role);
    core.receive(2, 9, heartbeat);
    expect(core.raft.status).toMatchObject({ role: 'follower', term: 9, leader: 2, vote: 0 });
  });

  it('a request of an earlier term is rejected with the current term', () => {
    const core = new SingleNode({ voterCount: 3, term: 5 });
    core.receive(2, 3, {
      kind: 'append',
      prev: LOG_START,
      entries: [createEntry(1, 3)],
      commit: 1,
      round: 1,
    });
    core.receive(2, 3, { kind: 'vote', isPreVote: false, last: { index: 9, term: 3 } });
    expect(core.raft.status).toMatchObject({ term: 5, last: LOG_START, commit: 0 });
    expect(core.sentMessages.map(({ kind, term }) => `${kind}@${term}`)).toEqual(['heartbeatReply@5', 'voteReply@5']);
  });
});

describe('§5.2 leader election', () => {
  it('a node starts as a follower', () => {
    expect(new SingleNode({ voterCount: 3 }).role).toBe('follower');
  });

  it('election timeouts are spread evenly between electionMs and twice electionMs', () => {
    const deadlines = Array.from({ length: 400 }, (_, seed) => new SingleNode({ voterCount: 3, seed }).raft.deadlineMs);
    expect(Math.min(...deadlines)).toBeGreaterThanOrEqual(electionMs);
    expect(Math.max(...deadlines)).toBeLessThan(2 * electionMs);
    for (let tenth = 0; tenth < 10; tenth++) {
      const bucketStartMs = electionMs * (1 + tenth / 10);
      const inBucket = deadlines.filter(
        (deadline) => deadline >= bucketStartMs && deadline < bucketStartMs + electionMs / 10,
      );
      // Each tenth of the interval is expected to get 40 of the 400 deadlines.
      expect(inBucket.length, `tenth ${tenth}`).toBeGreaterThan(15);
    }
  });

  it('a random timeout is chosen once per reset, not on every tick (etcd#4887)', () => {
    const core = new SingleNode({ voterCount: 3 });
    const { deadlineMs } = core.raft;
    for (core.nowMs = 0; core.nowMs < electionMs; core.nowMs += 10) core.step({ kind: 'tick' });
    expect(core.raft.deadlineMs).toBe(deadlineMs);
    core.receive(2, 1, { kind: 'heartbeat', commit: 0, round: 1 });
    expect(core.raft.deadlineMs).toBeGreaterThanOrEqual(core.nowMs + electionMs);
  });

  it('nodes with the same seed always time out together, and nodes with different seeds do not (etcd#15784)', () => {
    expect(collectDeadlines(7)).toEqual(collectDeadlines(7));
    expect(collectDeadlines(7)).not.toEqual(collectDeadlines(8));
  });

  it('a follower that times out starts a pre-vote, and then an election in a new term', () => {
    const core = new SingleNode({ voterCount: 3, term: 4 });
    core.fireNextTimer();
    expect(core.raft.status).toMatchObject({ role: 'preCandidate', term: 4, vote: 0 });
    core.receive(2, 5, { kind: 'voteReply', isPreVote: true, granted: true });
    expect(core.raft.status).toMatchObject({ role: 'candidate', term: 5, vote: 1 });
    expect(
      core.sentMessages.filter((message) => message.kind === 'vote' && !message.isPreVote).map(({ to }) => to),
    ).toEqual([2, 3]);
  });

  it("heartbeats reset a follower's election timer, and pre-votes of other nodes do not", () => {
    const core = new SingleNode({ voterCount: 3, term: 1 });
    core.receive(2, 1, { kind: 'heartbeat', commit: 0, round: 1 });
    const { deadlineMs } = core.raft;
    for (core.nowMs = 50; core.nowMs < deadlineMs - 20; core.nowMs += 20) {
      core.receive(3, 2, { kind: 'vote', isPreVote: true, last: { index: 9, term: 1 } });
    }
    expect(core.raft.deadlineMs).toBe(deadlineMs);
    expect(core.raft.status).toMatchObject({ vote: 0, term: 1 });
    core.fireNextTimer();
    expect(core.role).toBe('preCandidate');
  });

  it.each([
    // The columns are the number of voters, the nodes that grant their vote, the nodes that reject it, and the
    // resulting role.
    [1, [], [], 'leader'],
    [3, [2, 3], [], 'leader'],
    [3, [2], [], 'leader'],
    [3, [], [], 'candidate'],
    [3, [], [2], 'candidate'],
    [3, [], [2, 3], 'follower'],
    [5, [2, 3], [], 'leader'],
    [5, [2], [3], 'candidate'],
    [5, [2], [3, 4, 5], 'follower'],
    [5, [2, 2, 2, 2], [], 'candidate'],
    [5, [6, 7], [], 'candidate'],
    [4, [2], [], 'candidate'],
    [4, [2, 3], [], 'leader'],
  ] as const)(
    'with %i voters, votes from %j and rejections from %j, the candidate ends as a %s',
    (voterCount, grantingVoters, rejectingVoters, role) => {
      const core = new SingleNode({ voterCount });
      core.campaign();
      for (const from of grantingVoters) core.receive(from, 1, { kind: 'voteReply', isPreVote: false, granted: true });
      for (const from of rejectingVoters) {
        core.receive(from, 1, { kind: 'voteReply', isPreVote: false, granted: false });
      }
      expect(core.role).toBe(role);
    },
  );

  it('a failed pre-vote reports how many votes it received and needed, and a duplicated vote counts once', () => {
    const core = new SingleNode({ voterCount: 5 });
    core.step({ kind: 'campaign' });
    for (const from of [2, 2]) core.receive(from, 1, { kind: 'voteReply', isPreVote: true, granted: true });
    core.fireNextTimer();
    for (const from of [3, 3, 2]) core.receive(from, 1, { kind: 'voteReply', isPreVote: true, granted: true });
    const texts = core.outputs.flatMap(({ events }) => events).map((event) => describeEvent(event, false));
    expect(texts).toContain('n1 n2 cannot elect a leader: 2 votes, 3 needed');
    expect(texts.at(-1)).toBe('pre-vote ⇒ candidate in term 1: would win term 1 with the votes of n1 n3 n2 (out of 5)');
  });

  it('a node grants one vote per term, first come first served', () => {
    for (const [vote, candidate, granted] of [
      [0, 2, true],
      [0, 3, true],
      [2, 2, true],
      [3, 3, true],
      [2, 3, false],
      [3, 2, false],
    ] as const) {
      const core = new SingleNode({ voterCount: 3, term: 1, vote });
      core.receive(candidate, 1, { kind: 'vote', isPreVote: false, last: LOG_START });
      expect(core.sentMessages).toMatchObject([{ kind: 'voteReply', granted }]);
    }
  });

  it('a candidate becomes a follower when it hears from the leader of its term', () => {
    const core = new SingleNode({ voterCount: 3 });
    core.campaign();
    core.receive(2, 1, { kind: 'append', prev: LOG_START, entries: [], commit: 0, round: 1 });
    expect(core.raft.status).toMatchObject({ role: 'follower', leader: 2, term: 1 });
  });

  it('a leader sends heartbeats at its interval', () => {
    const core = new SingleNode({ voterCount: 3 });
    core.becomeLeader();
    for (let heartbeatCount = 1; heartbeatCount <= 3; heartbeatCount++) {
      core.sentMessages = [];
      core.fireNextTimer();
      expect(core.nowMs).toBe(heartbeatCount * heartbeatMs);
      expect(core.sentMessages.filter(({ kind }) => kind === 'heartbeat').map(({ to }) => to)).toEqual([2, 3]);
    }
  });

  it('a cluster elects a leader in bounded time, whatever the seed', () => {
    for (let seed = 0; seed < scaleIterations(200); seed++) {
      const network = new RaftNetwork({ nodes: 5, seed });
      network.advance(10 * electionMs, () => network.deliverAll());
      expect(network.leader, `seed ${seed}`).toBeDefined();
    }
  });
});

describe('§5.3 log replication', () => {
  it('a leader begins its term with a no-op, and sends each entry with the position of the previous one', () => {
    const core = new SingleNode({ voterCount: 3, logTerms: [1, 1] });
    core.becomeLeader();
    expect(core.raft.status.last).toEqual({ index: 3, term: 2 });
    core.receive(2, 2, { kind: 'appendReply', match: 3, round: 1 });
    core.sentMessages = [];
    core.step({ kind: 'propose', proposals: [{ id: 1, payload: encodeUtf8('x') }] });
    expect(core.sentMessages).toMatchObject([{ kind: 'append', to: 2, prev: { index: 3, term: 2 }, commit: 3 }]);
  });

  it.each([
    [1, [], true],
    [3, [], false],
    [3, [2], true],
    [3, [2, 3], true],
    [5, [2], false],
    [5, [2, 3], true],
    [5, [2, 3, 4, 5], true],
    [4, [2], false],
    [4, [2, 3], true],
  ] as const)(
    'with %i voters and acknowledgements from %j, whether the entry is committed is %s',
    (voterCount, acknowledgingVoters, isCommitted) => {
      const core = new SingleNode({ voterCount });
      core.becomeLeader();
      for (const from of acknowledgingVoters) core.receive(from, 1, { kind: 'appendReply', match: 1, round: 1 });
      expect(core.raft.status.commit).toBe(isCommitted ? 1 : 0);
    },
  );

  it.each([
    // The follower's log is 1@1 2@2 (index@term). The columns are the previous index and term, the kind of the expected
    // reply, and the index in that reply.
    [0, 0, 'appendReply', 0],
    [1, 1, 'appendReply', 1],
    [2, 2, 'appendReply', 2],
    [1, 2, 'appendReject', 1],
    [3, 3, 'appendReject', 3],
    [2, 1, 'appendReject', 2],
  ] as const)(
    'a follower with the log 1@1 2@2 (index@term) replies to an append whose previous entry is %i@%i with %s',
    (index, term, kind, replyIndex) => {
      const core = new SingleNode({ voterCount: 3, logTerms: [1, 2], term: 3 });
      core.receive(2, 3, { kind: 'append', prev: { index, term }, entries: [], commit: 0, round: 1 });
      expect(core.sentMessages).toMatchObject([
        kind === 'appendReply' ? { kind, match: replyIndex } : { kind, rejectedIndex: replyIndex },
      ]);
    },
  );

  it.each([
    // The columns are the previous index and term, the terms of the new entries, and the terms in the resulting log.
    [2, 2, [3], [1, 2, 3]],
    [1, 1, [3, 4], [1, 3, 4]],
    [0, 0, [1], [1, 2]],
    [0, 0, [3], [3]],
    [1, 1, [], [1, 2]],
    [1, 1, [2], [1, 2]],
  ] as const)(
    'given the log 1@1 2@2, an append with previous entry %i@%i and new terms %j leaves a follower with the terms %j',
    (index, term, newTerms, expectedTerms) => {
      const core = new SingleNode({ voterCount: 3, logTerms: [1, 2], term: 4 });
      const entries = newTerms.map((entryTerm, i) => createEntry(index + 1 + i, entryTerm));
      core.receive(2, 4, { kind: 'append', prev: { index, term }, entries, commit: 0, round: 1 });
      expect(core.raft.getLastEntries(10).map((logEntry) => logEntry.term)).toEqual(expectedTerms);
    },
  );

  it("a follower adopts the leader's commit index, but only up to the last entry of the append", () => {
    for (const [entryCount, leaderCommit, expectedCommit] of [
      [2, 1, 1],
      [2, 2, 2],
      [2, 9, 2],
      [1, 2, 1],
    ] as const) {
      const core = new SingleNode({ voterCount: 3, term: 1 });
      const entries = [createEntry(1, 1), createEntry(2, 1)].slice(0, entryCount);
      core.receive(2, 1, { kind: 'append', prev: LOG_START, entries, commit: leaderCommit, round: 1 });
      expect(core.raft.status.commit).toBe(expectedCommit);
    }
  });

  it('hard state and entries are in one write, so that no entry is durable before its term', () => {
    const core = new SingleNode({ voterCount: 3, logTerms: [1] });
    core.receive(2, 5, {
      kind: 'append',
      prev: { index: 1, term: 1 },
      entries: [createEntry(2, 5)],
      commit: 0,
      round: 1,
    });
    const writes = core.outputs.flatMap(({ write }) => (write === undefined ? [] : [write]));
    expect(writes).toMatchObject([{ seq: 1, hardState: { term: 5, vote: 0 }, append: { after: 1 } }]);
  });

  // These are the logs in Figure 7: first that of the leader of term 8, then those of its followers (a) to (f).
  const LEADER_TERMS = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
  it.each<[string, readonly Term[], number]>([
    ['a', [1, 1, 1, 4, 4, 5, 5, 6, 6], 1],
    ['b', [1, 1, 1, 4], 1],
    ['c', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6], 0],
    ['d', [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7], 0],
    ['e', [1, 1, 1, 4, 4, 4, 4], 2],
    ['f', [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3], 3],
  ])(
    'Figure 7 (%s): the follower ends with the leader’s log after few rejections',
    (_name, entryTerms, rejectionsMax) => {
      // The leader n1 and a third node have the same log, so n1 wins the election even without the vote of n2.
      const disks = new Map<number, InitialDisk>([
        [1, { entryTerms: LEADER_TERMS, term: 7 }],
        [2, { entryTerms, term: 7 }],
        [3, { entryTerms: LEADER_TERMS, term: 7 }],
      ]);
      let rejections = 0;
      const network = new RaftNetwork({
        nodes: 3,
        seed: 1,
        disks,
        onTrace: (_, { event }) => {
          if (event?.kind === 'reject') rejections += 1;
        },
      });
      network.step(1, { kind: 'campaign' });
      network.deliverAll();
      expect(network.leader?.id).toBe(1);
      expect(network.node(2).memoryLog.entries.map(({ term }) => term)).toEqual([...LEADER_TERMS, 8]);
      expect(network.node(2).memoryLog.lastHash).toBe(network.node(1).memoryLog.lastHash);
      expect(rejections).toBeLessThanOrEqual(rejectionsMax);
    },
  );
});

describe('§5.4.1 election restriction', () => {
  it.each([
    // The columns are the terms in the voter's log, the candidate's last index and term, and whether the vote is
    // granted.
    [[1], 1, 1, true],
    [[1], 1, 2, true],
    [[1, 1], 1, 2, true],
    [[1], 2, 1, true],
    [[1, 1], 1, 1, false],
    [[2], 1, 1, false],
    [[2], 2, 1, false],
    [[1, 2], 2, 1, false],
  ] as const)(
    'a voter with log terms %j replies to a candidate whose log ends at %i@%i with granted = %s',
    (logTerms, index, term, granted) => {
      for (const isPreVote of [false, true]) {
        const core = new SingleNode({ voterCount: 3, logTerms });
        core.receive(2, 3, { kind: 'vote', isPreVote, last: { index, term } });
        expect(core.sentMessages).toMatchObject([{ kind: 'voteReply', isPreVote, granted }]);
      }
    },
  );
});

describe('§5.4.2 entries of earlier terms', () => {
  it.each([
    [1, 0],
    [2, 0],
    [3, 3],
  ])(
    'if the leader of term 3 has the log 1@1 2@2 3@3 and a majority has replicated up to index %i, the commit index is %i',
    (match, commit) => {
      const core = new SingleNode({ voterCount: 3, logTerms: [1, 2] });
      core.becomeLeader();
      core.receive(2, 3, { kind: 'appendReply', match, round: 1 });
      expect(core.raft.status.commit).toBe(commit);
    },
  );
});
