/** Checks that every request gets exactly one reply, and that a write which may have happened never gets a definite error. */
import type { Result } from '../../src/kv/command.ts';
import { createLogCommand, createGetRequest, createGetReply } from '../support/requests.ts';
import { createPut } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import type { ErrorCode } from '../../src/lib/errors.ts';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import {
  LIMITS,
  type LeaderHint,
  type LeaderRequest,
  type ReadRequest,
  type Reply,
  type WriteRequest,
} from '../../src/net/protocol.ts';
import { PENDING_MAX, READ_BYTES_PER_TURN, type RequestTracker } from '../../src/node/requests.ts';
import type { Rejection } from '../../src/raft/messages.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { RequestFixture, FIRST_ID } from './request-fixture.ts';
import { OPEN_SESSION, createWriteRequest } from '../../src/net/request-kinds.ts';

const SET: WriteRequest = createWriteRequest(createPut('k', 'v'));
const SESSION_SET: WriteRequest = createWriteRequest(createPut('k', 'v'), { id: 1, seq: 1, ackedBelow: 1 });
const GET: ReadRequest = createGetRequest('k');
const PAGE: ReadRequest = {
  kind: 'query',
  query: { kind: 'page', range: { start: 'k', end: 'l' }, revision: 0, limit: 5 },
};
const SELF: LeaderHint = { id: 1, client: 'here' };
const N2: LeaderHint = { id: 2, client: 'there' };
const N3: LeaderHint = { id: 3, client: 'elsewhere' };
const NOTHING = { proposals: [], reads: [], rereads: [], orders: [], forwards: [] };

function error(code: ErrorCode): Extract<Reply, { readonly kind: 'error' }> {
  return { kind: 'error', code, message: code };
}

/** Returns the state machine's result for a put. */
function applied(index: number): Result {
  return { kind: 'done', index, result: { kind: 'put', revision: 3, previous: undefined } };
}

/** Creates a state machine that has applied `count` puts of `k`. */
function createMachine(count: number): StateMachine {
  const machine = new StateMachine(new MemoryEngine());
  for (let i = 1; i <= count; i++) machine.apply(i, encodeCommand(createLogCommand(createPut('k', `v${i}`))));
  return machine;
}

describe('Requests on a leader', () => {
  test('proposes a write, and responds with its result once it is applied', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    const { proposals, reads, forwards } = desk.dispatch(0, SELF, true);
    expect(proposals.map((proposal) => proposal.id)).toEqual([id]);
    expect([reads, forwards]).toEqual([[], []]);
    desk.settle({ id, ok: true, kind: 'committed', index: 7 }, 0);
    expect(desk.outcome).toBeUndefined();
    desk.requests.onApplied(6, applied(6));
    expect(desk.outcome).toBeUndefined();
    desk.requests.onApplied(7, applied(7));
    expect(desk.only).toEqual([applied(7)]);
    desk.requests.onApplied(7, applied(7));
    desk.requests.expire(10_000);
    expect(desk.only).toHaveLength(1);
    expect(desk.requests.deadlineMs).toBe(Infinity);
  });

  test('survives more committed proposals than its limit, while a long log is applied after a start', () => {
    const desk = new RequestFixture();
    for (const nowMs of [0, 1000]) {
      const ids = Array.from({ length: PENDING_MAX }, () => desk.ask(SET));
      desk.dispatch(nowMs, SELF, true);
      for (const id of ids) desk.settle({ id, ok: true, kind: 'committed', index: id }, nowMs);
      desk.requests.expire(nowMs + 1000);
    }
    expect(desk.replies.flat()).toHaveLength(2 * PENDING_MAX);
  });

  test('serves a read from the current state once the read index is applied', () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    expect(desk.dispatch(0, SELF, true).reads).toEqual([id]);
    desk.settle({ id, ok: true, kind: 'readable', index: 3 }, 0);
    desk.serveReads(createMachine(2), () => 0);
    expect(desk.outcome).toBeUndefined();
    desk.serveReads(createMachine(3), () => 0);
    expect(desk.only).toMatchObject([{ result: { row: { value: encodeUtf8('v3') } } }]);
  });

  test.each<{ readonly what: string; readonly request: ReadRequest }>([
    { what: 'gets', request: GET },
    { what: 'queries', request: PAGE },
  ])('serves large $what in order, one slice per turn', ({ request }) => {
    const desk = new RequestFixture();
    const machine = new StateMachine(new MemoryEngine());
    const value = 'v'.repeat(READ_BYTES_PER_TURN / 2);
    machine.apply(1, encodeCommand(createLogCommand(createPut('k', value))));
    const ids = Array.from({ length: 5 }, () => desk.ask(request));
    desk.dispatch(0, SELF, true);
    for (const id of ids) desk.settle({ id, ok: true, kind: 'readable', index: 1 }, 0);
    // A turn serves reads after every committed batch.
    const turns = Array.from({ length: 4 }, () => {
      for (let look = 0; look < 3; look++) desk.serveReads(machine, () => 0);
      desk.requests.expire(0);
      return {
        answered: desk.replies.map((replies) => replies.length),
        more: desk.requests.needsAnotherTurn,
      };
    });
    expect(turns).toEqual([
      { answered: [1, 1, 0, 0, 0], more: true },
      { answered: [1, 1, 1, 1, 0], more: true },
      { answered: [1, 1, 1, 1, 1], more: false },
      { answered: [1, 1, 1, 1, 1], more: false },
    ]);
  });

  test.each<{ readonly result: Parameters<RequestTracker['onApplied']>[1]; readonly code: string }>([
    { result: applied(1), code: 'done' },
    { result: { kind: 'session', id: 1 }, code: 'session' },
    { result: { kind: 'sessionExpired', id: 1 }, code: 'session_expired' },
    { result: { kind: 'sessionRejected', id: 1, reason: 'because' }, code: 'bad_request' },
  ])('reports the result $result.kind as $code', ({ result, code }) => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    desk.dispatch(0, SELF, true);
    desk.settle({ id, ok: true, kind: 'committed', index: 1 }, 0);
    desk.requests.onApplied(1, result);
    expect(desk.outcome).toBe(code);
  });
});

describe('Requests that the core rejects', () => {
  const LOST: Rejection = { kind: 'lostLeadership', mayCommit: true };
  const LOST_READ: Rejection = { kind: 'lostLeadership', mayCommit: false };
  const NOT_LEADER: Rejection = { kind: 'notLeader', leader: 2 };

  test.each<{
    readonly request: LeaderRequest;
    readonly forward: boolean;
    readonly reason: Rejection;
    readonly outcome: string | undefined;
  }>([
    {
      request: SET,
      forward: true,
      reason: { kind: 'overloaded', uncommittedBytes: 9 },
      outcome: 'overloaded',
    },
    { request: SET, forward: true, reason: { kind: 'storageFailed' }, outcome: 'storage_failed' },
    { request: SET, forward: false, reason: NOT_LEADER, outcome: 'not_leader' },
    { request: SET, forward: true, reason: NOT_LEADER, outcome: undefined },
    { request: SET, forward: true, reason: LOST, outcome: 'unknown' },
    { request: SET, forward: false, reason: LOST, outcome: 'unknown' },
    { request: SESSION_SET, forward: false, reason: LOST, outcome: 'unknown' },
    { request: SESSION_SET, forward: true, reason: LOST, outcome: undefined },
    { request: OPEN_SESSION, forward: true, reason: LOST, outcome: undefined },
    { request: GET, forward: false, reason: LOST_READ, outcome: 'not_leader' },
    { request: GET, forward: true, reason: LOST_READ, outcome: undefined },
  ])(
    '$request.kind, forwarded: $forward, $reason.kind: $outcome',
    ({ request, forward, reason, outcome }) => {
      const desk = new RequestFixture();
      const id = desk.ask(request, forward);
      desk.dispatch(0, SELF, true);
      desk.reject(id, reason, N2);
      expect(desk.outcome).toBe(outcome);
      if (outcome === 'not_leader') expect(desk.only[0]).toMatchObject({ leader: N2 });
      if (outcome !== undefined) return;
      // The request waits for the next leader, and is forwarded unchanged. For a read, only the read index is requested.
      const { forwards, reads } = desk.dispatch(1, N2, false);
      expect(forwards).toEqual(request === GET ? [] : [{ to: 2, id, request }]);
      expect(reads).toEqual(request === GET ? [id] : []);
    },
  );
});

describe('a lease read', () => {
  test('is confirmed by a majority if the lease has expired when the value is read', () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    expect(desk.dispatch(0, SELF, true)).toEqual({ ...NOTHING, reads: [id] });
    desk.settle({ id, ok: true, kind: 'readable', index: 1, validUntilMs: 225 }, 1);
    // The thread was paused in between.
    desk.serveReads(createMachine(1), () => 225);
    expect(desk.only).toEqual([]);
    expect(desk.requests.needsAnotherTurn).toBe(true);
    expect(desk.dispatch(226, SELF, true)).toEqual({ ...NOTHING, rereads: [id] });
    desk.settle({ id, ok: true, kind: 'readable', index: 2 }, 227);
    desk.serveReads(createMachine(2), () => 10_000);
    expect(desk.only).toMatchObject([{ result: { row: { value: encodeUtf8('v2') } } }]);
  });

  test('is served while the lease is valid', () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    desk.dispatch(0, SELF, true);
    desk.settle({ id, ok: true, kind: 'readable', index: 1, validUntilMs: 225 }, 1);
    desk.serveReads(createMachine(1), () => 224);
    expect(desk.only).toMatchObject([{ result: { row: { value: encodeUtf8('v1') } } }]);
  });
});

describe('Requests on a follower', () => {
  test('rejects a request with a leader hint if it may not be forwarded', () => {
    const desk = new RequestFixture();
    desk.ask(SET, false);
    expect(desk.dispatch(0, N2, false)).toEqual(NOTHING);
    expect(desk.only).toMatchObject([{ code: 'not_leader', leader: N2 }]);
  });

  test('rejects a request without a hint if no leader is known', () => {
    const desk = new RequestFixture();
    desk.ask(GET, false);
    desk.dispatch(0, undefined, false);
    expect(desk.only).toEqual([expect.not.objectContaining({ leader: expect.anything() })]);
    expect(desk.outcome).toBe('not_leader');
  });

  test('forwards a request, and accepts one response, only from the leader', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    expect(desk.dispatch(0, N2, false).forwards).toEqual([{ to: 2, id, request: SET }]);
    desk.requests.onForwardedReply(3, id, { kind: 'ok', index: 1 }, 0);
    desk.requests.onForwardedReply(2, id + 1, { kind: 'ok', index: 1 }, 0);
    expect(desk.outcome).toBeUndefined();
    desk.requests.onForwardedReply(2, id, { kind: 'ok', index: 9 }, 0);
    desk.requests.onForwardedReply(2, id, { kind: 'ok', index: 10 }, 0);
    // The response is held back until the write can be read on this node.
    desk.serveReads(createMachine(8), () => 0);
    expect(desk.outcome).toBeUndefined();
    desk.serveReads(createMachine(9), () => 0);
    desk.serveReads(createMachine(10), () => 0);
    expect(desk.only).toEqual([{ kind: 'ok', index: 9 }]);
  });

  test('parks requests while there is no leader, and forwards them as soon as there is one', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    expect(desk.dispatch(0, undefined, false).forwards).toEqual([]);
    expect(desk.dispatch(1, undefined, false).forwards).toEqual([]);
    expect(desk.dispatch(2, N3, false).forwards).toEqual([{ to: 3, id, request: SET }]);
  });

  test("reads from its own state at the leader's read index", () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    expect(desk.dispatch(0, N2, false)).toEqual({ ...NOTHING, reads: [id] });
    desk.settle({ id, ok: true, kind: 'readable', index: 3 }, 1);
    desk.serveReads(createMachine(2), () => 2);
    expect(desk.only).toEqual([]);
    desk.serveReads(createMachine(3), () => 3);
    expect(desk.only).toMatchObject([{ result: { row: { value: encodeUtf8('v3') } } }]);
  });

  test('forwards a read like a write if it cannot read locally', () => {
    const desk = new RequestFixture(500, false);
    const id = desk.ask(GET);
    expect(desk.dispatch(0, N2, false)).toEqual({ ...NOTHING, forwards: [{ to: 2, id, request: GET }] });
    desk.requests.onForwardedReply(2, id, createGetReply(encodeUtf8('theirs')), 5);
    desk.ask(GET, false);
    expect(desk.dispatch(6, N2, false)).toEqual(NOTHING);
    expect(desk.replies).toMatchObject([
      [{ kind: 'read' }],
      [{ kind: 'error', code: 'not_leader', leader: N2 }],
    ]);
  });

  test('requests the read index from the next leader if the first one is lost', () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    desk.dispatch(0, N2, false);
    desk.reject(id, { kind: 'notLeader', leader: 0 });
    expect(desk.dispatch(1, undefined, false).reads).toEqual([]);
    expect(desk.dispatch(2, N3, false).reads).toEqual([id]);
  });

  test('leaves the retry to the client if a read may not be forwarded', () => {
    const desk = new RequestFixture();
    desk.ask(GET, false);
    expect(desk.dispatch(0, N2, false)).toEqual(NOTHING);
    expect(desk.only).toMatchObject([{ code: 'not_leader', leader: N2 }]);
  });

  test('retries after a delay if the supposed leader responds that it does not lead', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.requests.onForwardedReply(2, id, error('not_leader'), 10);
    expect(desk.requests.deadlineMs).toBe(30);
    expect(desk.dispatch(29, N2, false).forwards).toEqual([]);
    expect(desk.dispatch(30, N2, false).forwards).toHaveLength(1);
    // Each attempt certainly had no effect.
    desk.requests.onForwardedReply(2, id, error('overloaded'), 31);
    expect(desk.outcome).toBe('overloaded');
  });

  test('reports an unknown outcome once two copies were sent, even if one got a definite error', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SESSION_SET);
    desk.dispatch(0, N2, false);
    // The first copy got no response. It may have been proposed, and the leader may have been deposed before the second arrived.
    expect(desk.dispatch(500, N2, false).forwards).toHaveLength(1);
    desk.requests.onForwardedReply(2, id, error('not_leader'), 510);
    desk.dispatch(530, undefined, false);
    desk.requests.expire(1_000_000);
    expect(desk.outcome).toBe('unknown');
  });

  test('handles its parked requests itself when it becomes leader', () => {
    const desk = new RequestFixture();
    const ids = [desk.ask(SET), desk.ask(GET)];
    desk.dispatch(0, undefined, false);
    const { proposals, reads } = desk.dispatch(1, SELF, true);
    expect([proposals.map(({ id }) => id), reads]).toEqual([[ids[0]], [ids[1]]]);
  });
});

describe('Requests whose leader changes while they are forwarded', () => {
  test.each([SESSION_SET, OPEN_SESSION])('$kind is sent to the new leader', (request) => {
    const desk = new RequestFixture();
    const id = desk.ask(request);
    desk.dispatch(0, N2, false);
    expect(desk.dispatch(1, undefined, false).forwards).toEqual([]);
    expect(desk.dispatch(2, N3, false).forwards).toEqual([{ to: 3, id, request }]);
    // The old leader's response is late, and refers to an earlier attempt.
    desk.requests.onForwardedReply(2, id, error('not_leader'), 3);
    expect(desk.outcome).toBeUndefined();
    desk.requests.onForwardedReply(3, id, { kind: 'ok', index: 4 }, 4);
    desk.serveReads(createMachine(4), () => 4);
    expect(desk.outcome).toBe('ok');
  });

  test('a write without a session is not resent, and fails with `unknown` unless the old leader responds in time', () => {
    const desk = new RequestFixture();
    desk.ask(SET);
    desk.dispatch(0, N2, false);
    expect(desk.dispatch(1, N3, false).forwards).toEqual([]);
    desk.requests.expire(499);
    expect(desk.outcome).toBeUndefined();
    desk.requests.expire(500);
    expect(desk.outcome).toBe('unknown');
  });

  test('a write without a session accepts the old leader’s late response', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.dispatch(1, N3, false);
    desk.requests.onForwardedReply(2, id, { kind: 'ok', index: 1 }, 2);
    desk.serveReads(createMachine(1), () => 2);
    expect(desk.outcome).toBe('ok');
  });

  test('a write at a lost leader times out before other requests if the timeout is long', () => {
    const desk = new RequestFixture(60_000);
    desk.ask(GET);
    desk.ask(SET);
    desk.dispatch(0, N2, false);
    desk.dispatch(10, N3, false);
    desk.requests.expire(1009);
    expect(desk.replies).toEqual([[], []]);
    desk.requests.expire(1010);
    expect(desk.replies).toMatchObject([[], [{ code: 'unknown' }]]);
  });

  test.each<ErrorCode>(['overloaded', 'storage_failed', 'unavailable', 'session_expired', 'bad_request'])(
    'a write keeps its unknown outcome if its second attempt is rejected with %s',
    (code) => {
      const desk = new RequestFixture();
      const id = desk.ask(SESSION_SET);
      desk.dispatch(0, N2, false);
      desk.dispatch(1, N3, false);
      desk.requests.onForwardedReply(3, id, error(code), 2);
      expect(desk.outcome).toBe('unknown');
    },
  );

  test('a write keeps its unknown outcome if this node becomes leader and rejects the second attempt', () => {
    const desk = new RequestFixture();
    const id = desk.ask(SESSION_SET);
    desk.dispatch(0, N2, false);
    desk.dispatch(1, SELF, true);
    desk.reject(id, { kind: 'overloaded', uncommittedBytes: 1 });
    expect(desk.outcome).toBe('unknown');
  });

  test('a read may get a definite error after any number of attempts', () => {
    const desk = new RequestFixture();
    const id = desk.ask(GET);
    desk.dispatch(0, N2, false);
    desk.dispatch(1, N3, false);
    desk.reject(id, { kind: 'tooManyReads', readsMax: 1 });
    expect(desk.outcome).toBe('overloaded');
  });

  test('a write whose outcome the leader reports as `unknown` is retried if it has a session, and fails otherwise', () => {
    for (const request of [SESSION_SET, SET]) {
      const desk = new RequestFixture();
      const id = desk.ask(request);
      desk.dispatch(0, N2, false);
      desk.requests.onForwardedReply(2, id, error('unknown'), 1);
      expect(desk.outcome).toBe(request === SET ? 'unknown' : undefined);
      if (request === SET) continue;
      expect(desk.dispatch(50, N2, false).forwards).toHaveLength(1);
      desk.requests.expire(500);
      expect(desk.outcome).toBe('unknown');
    }
  });
});

describe('Requests that time out', () => {
  test.each<{ readonly stage: string; readonly request: LeaderRequest; readonly outcome: string }>([
    { stage: 'parked', request: SET, outcome: 'unavailable' },
    { stage: 'parked', request: GET, outcome: 'unavailable' },
    { stage: 'proposed', request: SET, outcome: 'unknown' },
    { stage: 'proposed', request: OPEN_SESSION, outcome: 'unknown' },
    { stage: 'committed', request: SET, outcome: 'unknown' },
    { stage: 'reading', request: GET, outcome: 'unavailable' },
    { stage: 'readable', request: GET, outcome: 'unavailable' },
    { stage: 'forwarded', request: SET, outcome: 'unknown' },
    { stage: 'forwarded', request: GET, outcome: 'unavailable' },
  ])('$request.kind while $stage: $outcome', ({ stage, request, outcome }) => {
    const desk = new RequestFixture();
    const id = desk.ask(request);
    const isLeader = !['parked', 'forwarded'].includes(stage);
    desk.dispatch(0, stage === 'parked' ? undefined : isLeader ? SELF : N2, isLeader);
    if (stage === 'committed') desk.settle({ id, ok: true, kind: 'committed', index: 5 }, 0);
    if (stage === 'readable') desk.settle({ id, ok: true, kind: 'readable', index: 5 }, 0);
    expect(desk.requests.deadlineMs).toBe(stage === 'parked' ? 20 : 500);
    desk.requests.expire(499);
    expect(desk.outcome).toBeUndefined();
    desk.requests.expire(500);
    expect(desk.outcome).toBe(outcome);
    // Any response that arrives now is too late.
    desk.requests.onForwardedReply(2, id, { kind: 'ok', index: 1 }, 501);
    desk.requests.onApplied(5, applied(5));
    desk.serveReads(createMachine(5), () => 0);
    desk.dispatch(502, N2, false);
    desk.requests.failAll(error('closed'));
    expect(desk.only).toHaveLength(1);
    expect(desk.requests.deadlineMs).toBe(Infinity);
  });
});

test('a node that the members reject redirects clients at once, including those that are already waiting', () => {
  const desk = new RequestFixture(10_000);
  for (const request of [GET, SESSION_SET, SET]) desk.ask(request);
  desk.dispatch(0, N2, false);
  desk.exclusion = 'It is refused by n2';
  for (const request of [GET, SET]) desk.ask(request);
  expect(desk.dispatch(10, N2, false)).toEqual(NOTHING);
  const codes = desk.replies.map(([reply]) => (reply?.kind === 'error' ? reply.code : ''));
  expect(codes.join()).toBe('unavailable,unknown,,unavailable,unavailable');
  expect(desk.replies[0]).toMatchObject([{ message: 'This node is refused by n2' }]);
  // The leader may still report the outcome of the write that is not resent.
  desk.requests.onForwardedReply(2, FIRST_ID + 2, { kind: 'ok', index: 7 }, 20);
  expect(desk.replies[2]).toMatchObject([{ kind: 'ok' }]);
});

test('a request that times out without a leader reports that there is no leader', () => {
  const desk = new RequestFixture();
  desk.ask(GET);
  desk.dispatch(0, undefined, false);
  desk.requests.expire(500);
  expect(desk.only).toMatchObject([{ code: 'unavailable', message: 'No leader is known' }]);
});

describe('Requests to change the cluster', () => {
  const ADD: LeaderRequest = { kind: 'changeMembers', changes: [{ kind: 'add', node: 4, address: '' }] };
  const TRANSFER: LeaderRequest = { kind: 'transferLeader', to: 2 };
  test('are passed to the core of a leader, and get its outcome as their reply', () => {
    const desk = new RequestFixture();
    const ids = [desk.ask(ADD), desk.ask(TRANSFER)] as const;
    expect(desk.dispatch(0, SELF, true)).toEqual({
      ...NOTHING,
      orders: [
        { ...ADD, id: ids[0] },
        { kind: 'transfer', id: ids[1], to: 2 },
      ],
    });
    desk.settle({ id: ids[0], ok: true, kind: 'committed', index: 9 }, 1);
    desk.settle({ id: ids[1], ok: true, kind: 'transferred', leader: 2 }, 1);
    expect(desk.replies).toEqual([[{ kind: 'ok', index: 9 }], [{ kind: 'leader', leader: 2 }]]);
  });

  test.each([ADD, TRANSFER])('are forwarded only once: $kind', (request) => {
    const desk = new RequestFixture();
    desk.ask(request);
    expect(desk.dispatch(0, N2, false).forwards).toHaveLength(1);
    for (let nowMs = 10; nowMs < 500; nowMs += 10) expect(desk.dispatch(nowMs, N2, false)).toEqual(NOTHING);
    expect(desk.dispatch(500, N3, false)).toEqual(NOTHING);
    desk.requests.expire(500);
    expect(desk.outcome).toBe('unknown');
  });

  test('wait only briefly for a leader, and then fail with a definite error', () => {
    const desk = new RequestFixture(10_000);
    desk.ask(ADD);
    for (let nowMs = 0; nowMs <= 1000; nowMs += 50) desk.dispatch(nowMs, undefined, false);
    expect(desk.outcome).toBeUndefined();
    desk.dispatch(1050, undefined, false);
    expect(desk.outcome).toBe('unavailable');
  });

  test('wait for the first entry of a new leader', () => {
    const desk = new RequestFixture();
    const id = desk.ask(ADD);
    desk.dispatch(0, SELF, true);
    desk.reject(id, { kind: 'noopUncommitted' });
    expect(desk.outcome).toBeUndefined();
    expect(desk.dispatch(50, SELF, true).orders).toHaveLength(1);
    desk.reject(id, { kind: 'lostLeadership', mayCommit: true });
    expect(desk.outcome).toBe('unknown');
  });

  test.each<[Rejection, ErrorCode]>([
    [{ kind: 'configPending', index: 7 }, 'change_pending'],
    [{ kind: 'invalidChange', problem: 'already_member', node: 4 }, 'already_member'],
    [{ kind: 'invalidChange', problem: 'named_twice', node: 4 }, 'bad_request'],
    [{ kind: 'transferAborted', to: 2 }, 'unknown'],
  ])('fail with a specific error code: %j', (reason, code) => {
    const desk = new RequestFixture();
    const id = desk.ask(ADD);
    desk.dispatch(0, SELF, true);
    desk.reject(id, reason);
    expect(desk.outcome).toBe(code);
  });
});

describe('Requests that all fail at once', () => {
  test('get different errors, depending on whether they may have taken effect', () => {
    const desk = new RequestFixture();
    const asked: readonly LeaderRequest[] = [SET, GET];
    for (const request of asked) desk.ask(request); // proposed, reading
    desk.dispatch(0, SELF, true);
    for (const request of asked) desk.ask(request); // forwarded
    desk.dispatch(1, N2, false);
    for (const request of asked) desk.ask(request); // fresh
    desk.requests.failAll(error('storage_failed'));
    const codes = desk.replies.map((replies) => replies.map((reply) => reply.kind === 'error' && reply.code));
    expect(codes).toEqual([
      ['unknown'],
      ['storage_failed'],
      ['unknown'],
      ['storage_failed'],
      ['storage_failed'],
      ['storage_failed'],
    ]);
    expect(desk.dispatch(2, SELF, true)).toEqual(NOTHING);
  });

  test('a parked write has an unknown outcome if an earlier attempt may have taken effect', () => {
    const desk = new RequestFixture();
    desk.ask(SESSION_SET);
    desk.dispatch(0, N2, false);
    desk.dispatch(1, undefined, false);
    desk.requests.failAll(error('storage_failed'));
    expect(desk.outcome).toBe('unknown');
  });
});

describe('Requests over a limit', () => {
  test('are rejected before any other processing', () => {
    const desk = new RequestFixture();
    desk.ask(createWriteRequest(createPut('k', 'v'.repeat(LIMITS.requestBytesMax + 1))));
    expect(desk.outcome).toBe('too_large');
    expect(desk.requests.deadlineMs).toBe(Infinity);
  });

  test('are rejected while too many are pending, and accepted again once some have ended', () => {
    const { requests } = new RequestFixture();
    const counts = new Map<string, number>();
    const ask = (): void =>
      requests.submit(GET, { forward: true }, (reply) => {
        const name = reply.kind === 'error' ? reply.code : reply.kind;
        counts.set(name, (counts.get(name) ?? 0) + 1);
      });
    for (let i = 0; i < PENDING_MAX + 3; i++) ask();
    expect(counts).toEqual(new Map([['overloaded', 3]]));
    requests.dispatch(0);
    requests.expire(500);
    expect(counts.get('unavailable')).toBe(PENDING_MAX);
    ask();
    expect(counts.get('overloaded')).toBe(3);
  });
});
