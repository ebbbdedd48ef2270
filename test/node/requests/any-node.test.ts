/**
 * Tests writes that a client sends to a follower. The follower forwards them to the leader, retries them after a leader
 * change, and normally responds only after it has applied them itself.
 */

import { describe, expect, test } from 'vitest';
import type { CommandSession } from '../../../src/kv/command.ts';
import { createCas, createDelete, createPut } from '../../../src/kv/operation.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { ErrorReply, LeaderHint, Reply, WriteRequest } from '../../../src/net/protocol.ts';
import { createWriteRequest, decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type Submission } from '../../support/node-network.ts';
import { LONG } from '../../support/tags.ts';
import { FIRST_ID, RequestFixture } from './request-fixture.ts';

const LEADER_N2: LeaderHint = { id: 2, client: 'there' };
const LEADER_N3: LeaderHint = { id: 3, client: 'elsewhere' };
const PUT_REQUEST: WriteRequest = createWriteRequest(createPut('k', 'v'));

/** The leader's response to {@link PUT_REQUEST}. The follower has not yet applied the entry at this index. */
const DONE_REPLY: Reply = { kind: 'done', index: 9, result: { kind: 'put', revision: 5, previous: undefined } };

interface ForwardedWrite extends CommandSession {
  readonly requestId: number;
}

const SESSION_EXPIRED: ErrorReply = { kind: 'error', code: 'session_expired', message: 'gone' };

describe('the leader’s response to a forwarded write', () => {
  test('is passed to the client after two seconds if the follower has still not applied the write', () => {
    const fixture = new RequestFixture(10_000);
    const id = fixture.submit(PUT_REQUEST);
    fixture.dispatch(0, LEADER_N2, false);
    fixture.tracker.onForwardedReply(2, id, DONE_REPLY, 100);
    fixture.tracker.expire(2099);
    expect(fixture.outcome).toBeUndefined();
    expect(fixture.tracker.deadlineMs).toBe(2100);
    fixture.tracker.expire(2100);
    expect(fixture.soleReplies).toEqual([DONE_REPLY]);
  });

  test('is not lost when the leader changes or the node stops', () => {
    const fixture = new RequestFixture(10_000);
    const id = fixture.submit(PUT_REQUEST);
    fixture.dispatch(0, LEADER_N2, false);
    fixture.tracker.onForwardedReply(2, id, DONE_REPLY, 1);
    expect(fixture.dispatch(2, LEADER_N3, false).forwards).toEqual([]);
    fixture.tracker.close({ kind: 'error', code: 'closed', message: 'stops' });
    expect(fixture.soleReplies).toEqual([DONE_REPLY]);
  });

  test('is passed to the client at once if the follower cannot apply entries', () => {
    const fixture = new RequestFixture(500, false);
    const id = fixture.submit(PUT_REQUEST);
    fixture.dispatch(0, LEADER_N2, false);
    fixture.tracker.onForwardedReply(2, id, DONE_REPLY, 1);
    expect(fixture.soleReplies).toEqual([DONE_REPLY]);
  });
});

/**
 * Responds to the first forwarded request, which opens the session. Then checks that the given writes are still
 * pending. `replyIndexes` are their positions in `fixture.replies`.
 */
function completeSessionOpening(fixture: RequestFixture, replyIndexes: readonly number[]): void {
  const [sessionRequest] = fixture.dispatch(0, LEADER_N2, false).forwards;
  fixture.tracker.onForwardedReply(
    2,
    defined(sessionRequest, 'request for a session').id,
    { kind: 'session', id: 17 },
    0,
  );
  expect(replyIndexes.map((index) => fixture.replies[index])).toEqual(replyIndexes.map(() => []));
}

/** Dispatches pending requests, and returns the session fields and the request id of each write that is forwarded. */
function dispatchWrites(
  fixture: RequestFixture,
  nowMs: number,
  leader = LEADER_N2,
): readonly Partial<ForwardedWrite>[] {
  return fixture
    .dispatch(nowMs, leader, false)
    .forwards.map(({ id, request }) => ({ ...decodeWriteOperation(request)?.session, requestId: id }));
}

/** Submits writes that the node may forward and retry, and returns their positions in `fixture.replies`. */
function submitWrites(fixture: RequestFixture, count: number): readonly number[] {
  return Array.from({ length: count }, () => fixture.submit(PUT_REQUEST, true, true) - FIRST_ID);
}

describe('a write that the node may retry', () => {
  test('is forwarded in order, in a session that the node opens once', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 2));
    expect(dispatchWrites(fixture, 1)).toMatchObject([
      { seq: 1, ackedBelow: 1 },
      { seq: 2, ackedBelow: 1 },
    ]);
    submitWrites(fixture, 1);
    expect(dispatchWrites(fixture, 2)).toMatchObject([{ seq: 3 }]);
  });

  test('is sent again to the next leader, with the same sequence number', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 1));
    const [first] = dispatchWrites(fixture, 1);
    expect(dispatchWrites(fixture, 2, LEADER_N3)).toEqual([first]);
  });

  test('stays in the client’s session, if the client has provided one', () => {
    const fixture = new RequestFixture();
    const session = { id: 4, seq: 9, ackedBelow: 9 };
    fixture.submit(createWriteRequest(createDelete('k'), session), true, true);
    expect(dispatchWrites(fixture, 0)).toMatchObject([session]);
  });

  test('is retried in a new session when the old session has expired', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 1));
    const [{ requestId: id = 0 } = {}] = dispatchWrites(fixture, 1);
    fixture.tracker.onForwardedReply(2, id, SESSION_EXPIRED, 2);
    expect(fixture.soleReplies).toEqual([]);
    completeSessionOpening(fixture, [0]);
    expect(dispatchWrites(fixture, 3)).toMatchObject([{ seq: 1 }]);
  });

  test('fails with an unknown outcome if its session expires after an earlier attempt may have been applied', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 1));
    dispatchWrites(fixture, 1);
    const [{ requestId: id = 0 } = {}] = dispatchWrites(fixture, 2, LEADER_N3);
    fixture.tracker.onForwardedReply(3, id, SESSION_EXPIRED, 3);
    expect(fixture.outcome).toBe('unknown');
    expect(dispatchWrites(fixture, 4, LEADER_N3)).toEqual([]);
  });

  test('waits while 1,024 writes are in flight, and is sent when the first one completes', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 1500));
    const forwardedWrites = dispatchWrites(fixture, 1);
    expect(forwardedWrites).toHaveLength(1024);
    fixture.tracker.onForwardedReply(2, forwardedWrites[0]?.requestId ?? 0, { ...DONE_REPLY, index: 0 }, 2);
    expect(dispatchWrites(fixture, 3)).toMatchObject([{ seq: 1025, ackedBelow: 2 }]);
  });

  test('fails as unavailable, not with an unknown outcome, if no session can be opened', () => {
    const fixture = new RequestFixture();
    submitWrites(fixture, 2);
    fixture.dispatch(0, LEADER_N2, false);
    fixture.tracker.expire(500);
    expect(fixture.replies.map(([reply]) => getErrorCodeOrKind(reply))).toEqual(['unavailable', 'unavailable']);
  });

  test('fails when the node stops, whether or not it was sent', () => {
    const fixture = new RequestFixture();
    completeSessionOpening(fixture, submitWrites(fixture, 1500));
    dispatchWrites(fixture, 1);
    fixture.tracker.close({ kind: 'error', code: 'closed', message: 'stops' });
    const codes = fixture.replies.map(([reply]) => getErrorCodeOrKind(reply));
    expect([codes.slice(0, 1024), codes.slice(1024)].map((group) => [...new Set(group)])).toEqual([
      ['unknown'],
      ['closed'],
    ]);
  });
});

function getErrorCodeOrKind(reply: Reply | undefined): string | undefined {
  return reply?.kind === 'error' ? reply.code : reply?.kind;
}

test('writes succeed even if their responses together exceed the size of a session’s response cache', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 1 });
  const node = (network.runUntilElected().id % 3) + 1;
  // Each compare-and-swap fails, and its response contains the current value of 1 MB.
  network.submitAndWait(node, createWriteRequest(createPut('k', 'v'.repeat(1_000_000))));
  const swap = createWriteRequest(createCas('k', 'w', 'x'));
  const swaps = Array.from({ length: 20 }, () =>
    network.submit(node, swap, { forward: true, retryInNodeSession: true }),
  );
  network.runUntil(() => swaps.every(({ outcome }) => outcome !== undefined), 1000);
  expect(swaps.map(({ outcome }) => outcome)).toMatchObject(
    swaps.map(() => ({ kind: 'done', result: { kind: 'put', isConditionUnmet: true } })),
  );
});

/** A client that sends one write after another to a fixed node. It knows nothing about leaders or sessions. */
class Writer {
  readonly key: string;
  readonly responses: Reply[] = [];
  readonly #network: NodeNetwork;
  readonly #node: number;
  #pendingWrite: Submission;
  #submittedAtMs = 0;
  #longestWaitMs = 0;

  constructor(network: NodeNetwork, node: number, key: string) {
    this.#network = network;
    this.#node = node;
    this.key = key;
    this.#pendingWrite = this.#write();
  }

  /** The write in flight, as `key=value`. */
  get pendingKeyValue(): string {
    return `${this.key}=${this.responses.length}`;
  }

  /** The longest time that the client has waited for a response. */
  get longestWaitMs(): number {
    return Math.max(this.#longestWaitMs, this.#network.nowMs - this.#submittedAtMs);
  }

  #write(): Submission {
    this.#submittedAtMs = this.#network.nowMs;
    const write = createWriteRequest(createPut(this.key, `${this.responses.length}`));
    return this.#network.submit(this.#node, write, { forward: true, retryInNodeSession: true });
  }

  /**
   * If the pending write has a response, records it and starts the next write. Call this after each event loop turn of
   * a node.
   */
  poll(): void {
    const { outcome } = this.#pendingWrite;
    if (outcome === undefined) return;
    if (outcome === 'lost') throw new Error('The node of the writer is gone');
    if (!` ${this.#network.host(this.#node).keyValueText} `.includes(` ${this.pendingKeyValue} `)) {
      throw new Error(`n${this.#node} responds ${outcome.kind} to ${this.pendingKeyValue} before applying it`);
    }
    this.responses.push(outcome);
    this.#longestWaitMs = this.longestWaitMs;
    this.#pendingWrite = this.#write();
  }
}

test.each(Array.from({ length: 4 }, (_, i) => i + 1))(
  'no write fails or waits long when the leader crashes while 16 clients write at the followers: seed %i',
  LONG,
  (seed) => {
    const network = new NodeNetwork({ nodes: 3, seed });
    const leader = network.runUntilElected().id;
    const followers = [1, 2, 3].filter((id) => id !== leader);
    const changesByFollower = followers.map((node) => {
      const changes: string[] = [];
      const watch = network
        .host(node)
        .runningNode.watch({ range: createPrefixRange('w'), after: 0, prevKv: false }, { forward: true }, (event) => {
          if (event.kind !== 'changes') return;
          changes.push(...event.changes.map(({ key, value }) => `${key}=${toLatin1(value)}`));
          pendingAcks.push(() => watch.requestMore());
        });
      return changes;
    });
    const pendingAcks: (() => void)[] = [];
    const writers = Array.from({ length: 16 }, (_, i) => new Writer(network, at(followers, i % 2), `w${i}`));
    network.afterTurn = () => {
      for (const acknowledge of pendingAcks.splice(0)) acknowledge();
      for (const writer of writers) writer.poll();
    };
    network.run(network.nowMs + 100);
    network.crash(leader);
    network.run(network.nowMs + 700);
    expect(Math.max(...writers.map(({ longestWaitMs }) => longestWaitMs))).toBeLessThan(600);
    network.afterTurn = () => pendingAcks.splice(0).forEach((acknowledge) => acknowledge());
    network.run(network.nowMs + 200);
    const allResponses = writers.flatMap((writer) => writer.responses);
    expect(allResponses.filter(({ kind }) => kind !== 'done')).toEqual([]);
    // The watches on both followers have seen every write exactly once, in the same order.
    const [first = []] = changesByFollower;
    expect(changesByFollower).toEqual([first, first]);
    for (const { key, responses } of writers) {
      const values = first.filter((change) => change.startsWith(`${key}=`));
      expect(values.slice(0, responses.length)).toEqual(responses.map((_, i) => `${key}=${i}`));
    }
  },
);
