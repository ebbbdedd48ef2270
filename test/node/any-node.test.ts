/** Checks that a follower gives its clients responses that are as prompt, as fresh and as certain as those of the leader. */
import { describe, expect, test } from 'vitest';
import type { CommandSession } from '../../src/kv/command.ts';
import { createCas, createDelete, createPut } from '../../src/kv/operation.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { toLatin1 } from '../../src/lib/bytes.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import type { ErrorReply, LeaderHint, Reply, WriteRequest } from '../../src/net/protocol.ts';
import { decodeWriteOperation, createWriteRequest } from '../../src/net/request-kinds.ts';
import { makeLongWhere } from '../support/long.ts';
import { NodeNetwork, type Submission } from '../support/node-network.ts';
import { RequestFixture, FIRST_ID } from './request-fixture.ts';

const N2: LeaderHint = { id: 2, client: 'there' };
const N3: LeaderHint = { id: 3, client: 'elsewhere' };
const SET: WriteRequest = createWriteRequest(createPut('k', 'v'));

/** The leader's response to {@link SET}, which this node has not applied. */
const DONE: Reply = { kind: 'done', index: 9, result: { kind: 'put', revision: 5, previous: undefined } };

interface Numbered extends CommandSession {
  readonly requestId: number;
}

const EXPIRED: ErrorReply = { kind: 'error', code: 'session_expired', message: 'gone' };

describe('the leader’s response to a forwarded write', () => {
  test('is passed on unchanged after two seconds if the node is far behind', () => {
    const desk = new RequestFixture(10_000);
    const id = desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.requests.onForwardedReply(2, id, DONE, 100);
    desk.requests.expire(2099);
    expect(desk.outcome).toBeUndefined();
    expect(desk.requests.deadlineMs).toBe(2100);
    desk.requests.expire(2100);
    expect(desk.only).toEqual([DONE]);
  });

  test('is not lost when the leader changes or the node stops', () => {
    const desk = new RequestFixture(10_000);
    const id = desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.requests.onForwardedReply(2, id, DONE, 1);
    expect(desk.dispatch(2, N3, false).forwards).toEqual([]);
    desk.requests.failAll({ kind: 'error', code: 'closed', message: 'stops' });
    expect(desk.only).toEqual([DONE]);
  });

  test('is passed on at once by a node that cannot apply entries', () => {
    const desk = new RequestFixture(500, false);
    const id = desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.requests.onForwardedReply(2, id, DONE, 1);
    expect(desk.only).toEqual([DONE]);
  });
});

/** Responds to the request that opens a session, which is the first one forwarded. */
function completeSessionOpening(desk: RequestFixture, ids: readonly number[]): void {
  const [opening] = desk.dispatch(0, N2, false).forwards;
  desk.requests.onForwardedReply(
    2,
    defined(opening, 'request for a session').id,
    { kind: 'session', id: 17 },
    0,
  );
  expect(ids.map((id) => desk.replies[id])).toEqual(ids.map(() => []));
}

/** Returns the sequence numbers of the writes that are forwarded now. `requestId` is the id of the request. */
function dispatchWrites(desk: RequestFixture, nowMs: number, leader = N2): readonly Partial<Numbered>[] {
  return desk
    .dispatch(nowMs, leader, false)
    .forwards.map(({ id, request }) => ({ ...decodeWriteOperation(request)?.session, requestId: id }));
}

/** Submits writes that the node may retry, and returns the indexes of their replies. */
function submitWrites(desk: RequestFixture, count: number): readonly number[] {
  return Array.from({ length: count }, () => desk.ask(SET, true, true) - FIRST_ID);
}

describe('a write that the node may retry', () => {
  test('is forwarded in order, in a session that the node opens once', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 2));
    expect(dispatchWrites(desk, 1)).toMatchObject([
      { seq: 1, ackedBelow: 1 },
      { seq: 2, ackedBelow: 1 },
    ]);
    submitWrites(desk, 1);
    expect(dispatchWrites(desk, 2)).toMatchObject([{ seq: 3 }]);
  });

  test('is sent again to the next leader, with the same sequence number', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 1));
    const [first] = dispatchWrites(desk, 1);
    expect(dispatchWrites(desk, 2, N3)).toEqual([first]);
  });

  test('keeps its own session, if it has one', () => {
    const desk = new RequestFixture();
    const session = { id: 4, seq: 9, ackedBelow: 9 };
    desk.ask(createWriteRequest(createDelete('k'), session), true, true);
    expect(dispatchWrites(desk, 0)).toMatchObject([session]);
  });

  test('is retried in a new session when the old session has expired', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 1));
    const [{ requestId: id = 0 } = {}] = dispatchWrites(desk, 1);
    desk.requests.onForwardedReply(2, id, EXPIRED, 2);
    expect(desk.only).toEqual([]);
    completeSessionOpening(desk, [0]);
    expect(dispatchWrites(desk, 3)).toMatchObject([{ seq: 1 }]);
  });

  test('has an unknown outcome, and is not retried in a new session, if it may have been applied in the old one', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 1));
    dispatchWrites(desk, 1);
    const [{ requestId: id = 0 } = {}] = dispatchWrites(desk, 2, N3);
    desk.requests.onForwardedReply(3, id, EXPIRED, 3);
    expect(desk.outcome).toBe('unknown');
    expect(dispatchWrites(desk, 4, N3)).toEqual([]);
  });

  test('waits while a thousand writes are in flight, and is sent when the first one ends', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 1500));
    const sent = dispatchWrites(desk, 1);
    expect(sent).toHaveLength(1024);
    desk.requests.onForwardedReply(2, sent[0]?.requestId ?? 0, { ...DONE, index: 0 }, 2);
    expect(dispatchWrites(desk, 3)).toMatchObject([{ seq: 1025, ackedBelow: 2 }]);
  });

  test('fails with a definite error if no session can be opened', () => {
    const desk = new RequestFixture();
    submitWrites(desk, 2);
    desk.dispatch(0, N2, false);
    desk.requests.expire(500);
    expect(desk.replies.map(([reply]) => code(reply))).toEqual(['unavailable', 'unavailable']);
  });

  test('fails when the node stops, whether or not it was sent', () => {
    const desk = new RequestFixture();
    completeSessionOpening(desk, submitWrites(desk, 1500));
    dispatchWrites(desk, 1);
    desk.requests.failAll({ kind: 'error', code: 'closed', message: 'stops' });
    const codes = desk.replies.map(([reply]) => code(reply));
    expect([codes.slice(0, 1024), codes.slice(1024)].map((some) => [...new Set(some)])).toEqual([
      ['unknown'],
      ['closed'],
    ]);
  });
});

function code(reply: Reply | undefined): string | undefined {
  return reply?.kind === 'error' ? reply.code : reply?.kind;
}

test('writes succeed even if their responses together exceed what one session can keep', () => {
  const network = new NodeNetwork({ nodes: 3, seed: 1 });
  const node = (network.runUntilElected().id % 3) + 1;
  network.ask(node, createWriteRequest(createPut('k', 'v'.repeat(1_000_000))));
  const swap = createWriteRequest(createCas('k', 'w', 'x'));
  const swaps = Array.from({ length: 20 }, () => network.submit(node, swap, { forward: true, repeat: true }));
  network.runUntil(() => swaps.every(({ outcome }) => outcome !== undefined), 1000);
  expect(swaps.map(({ outcome }) => outcome)).toMatchObject(
    swaps.map(() => ({ kind: 'done', result: { kind: 'put', isUnmet: true } })),
  );
});

/** A client that writes one value after another at one node, like a program that knows nothing of leaders and sessions. */
class Writer {
  readonly key: string;
  readonly answers: Reply[] = [];
  readonly #network: NodeNetwork;
  readonly #node: number;
  #asked: Submission;
  #askedMs = 0;
  #longestMs = 0;

  constructor(network: NodeNetwork, node: number, key: string) {
    this.#network = network;
    this.#node = node;
    this.key = key;
    this.#asked = this.#write();
  }

  get value(): string {
    return `${this.key}=${this.answers.length}`;
  }

  /** The longest time that the client has waited for a response. */
  get longestMs(): number {
    return Math.max(this.#longestMs, this.#network.nowMs - this.#askedMs);
  }

  #write(): Submission {
    this.#askedMs = this.#network.nowMs;
    const write = createWriteRequest(createPut(this.key, `${this.answers.length}`));
    return this.#network.submit(this.#node, write, { forward: true, repeat: true });
  }

  /** Call this after each turn of a node. */
  act(): void {
    const { outcome } = this.#asked;
    if (outcome === undefined) return;
    if (outcome === 'lost') throw new Error('The node of the writer is gone');
    if (!` ${this.#network.host(this.#node).rows} `.includes(` ${this.value} `))
      throw new Error(`n${this.#node} answers ${outcome.kind} to ${this.value} and does not have it`);
    this.answers.push(outcome);
    this.#longestMs = this.longestMs;
    this.#asked = this.#write();
  }
}

test.each(Array.from({ length: 4 }, (_, i) => i + 1))(
  'no write fails or waits long when the leader crashes while 16 clients write at the followers: seed %i',
  makeLongWhere(/seed [234]/),
  (seed) => {
    const network = new NodeNetwork({ nodes: 3, seed });
    const leader = network.runUntilElected().id;
    const others = [1, 2, 3].filter((id) => id !== leader);
    const heard = others.map((node) => {
      const changes: string[] = [];
      const watch = network
        .host(node)
        .running.watch(
          { range: createPrefixRange('w'), after: 0, prevKv: false },
          { forward: true },
          (event) => {
            if (event.kind !== 'changes') return;
            changes.push(...event.changes.map(({ key, value }) => `${key}=${toLatin1(value)}`));
            todo.push(() => watch.requestMore());
          },
        );
      return changes;
    });
    const todo: (() => void)[] = [];
    const writers = Array.from({ length: 16 }, (_, i) => new Writer(network, at(others, i % 2), `w${i}`));
    network.afterTurn = () => {
      for (const more of todo.splice(0)) more();
      for (const writer of writers) writer.act();
    };
    network.run(network.nowMs + 100);
    network.crash(leader);
    network.run(network.nowMs + 700);
    expect(Math.max(...writers.map(({ longestMs }) => longestMs))).toBeLessThan(600);
    network.afterTurn = () => todo.splice(0).forEach((more) => more());
    network.run(network.nowMs + 200);
    const answers = writers.flatMap((writer) => writer.answers);
    expect(answers.filter(({ kind }) => kind !== 'done')).toEqual([]);
    // Both nodes have seen every write exactly once, in the same order.
    const [first = []] = heard;
    expect(heard).toEqual([first, first]);
    for (const { key, answers: own } of writers) {
      const values = first.filter((change) => change.startsWith(`${key}=`));
      expect(values.slice(0, own.length)).toEqual(own.map((_, i) => `${key}=${i}`));
    }
  },
);
