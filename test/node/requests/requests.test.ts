/**
 * Checks that every request gets exactly one reply. A write that may have taken effect must never get a definite error,
 * which would tell the client that it had no effect.
 */

import { describe, expect, test } from 'vitest';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import type { Result } from '../../../src/kv/command.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import type { ErrorCode } from '../../../src/lib/errors.ts';
import {
  LIMITS,
  type LeaderHint,
  type LeaderRequest,
  type ReadRequest,
  type Reply,
  type WriteRequest,
} from '../../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { READ_WORK_PER_TURN } from '../../../src/node/requests/read-queue.ts';
import { PENDING_MAX, type RequestTracker } from '../../../src/node/requests/requests.ts';
import type { Rejection } from '../../../src/raft/messages.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';
import { createGetReply, createGetRequest, createLogCommand } from '../../support/requests.ts';
import { LONG } from '../../support/tags.ts';
import { FIRST_ID, PUT, RequestFixture, SELF } from './request-fixture.ts';

const SESSION_PUT: WriteRequest = createWriteRequest(createPut('k', 'v'), { id: 1, seq: 1, ackedBelow: 1 });
const GET: ReadRequest = createGetRequest('k');
const PAGE: ReadRequest = {
  kind: 'query',
  query: { kind: 'page', range: { start: 'k', end: 'l' }, revision: 0, limit: 5 },
};
const N2: LeaderHint = { id: 2, client: 'there' };
const N3: LeaderHint = { id: 3, client: 'elsewhere' };
const EMPTY_DISPATCH = { proposals: [], leaseReads: [], quorumReads: [], adminInputs: [], forwards: [] };

function createErrorReply(code: ErrorCode): Extract<Reply, { readonly kind: 'error' }> {
  return { kind: 'error', code, message: code };
}

function createPutResult(index: number): Result {
  return { kind: 'done', index, result: { kind: 'put', revision: 3, previous: undefined } };
}

/** Creates a state machine that has applied `count` puts of `k`. */
function createMachine(count: number): StateMachine {
  const machine = new StateMachine(new MemoryEngine());
  for (let i = 1; i <= count; i++) machine.apply(i, encodeCommand(createLogCommand(createPut('k', `v${i}`))));
  return machine;
}

describe('RequestTracker on a leader', () => {
  test('proposes a write, and responds with its result once it is applied', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    const { proposals, leaseReads, forwards } = fixture.dispatch(0, SELF, true);
    expect(proposals.map((proposal) => proposal.id)).toEqual([id]);
    expect([leaseReads, forwards]).toEqual([[], []]);
    fixture.reportOutcome({ id, ok: true, kind: 'committed', index: 7 }, 0);
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.onApplied(6, createPutResult(6));
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.onApplied(7, createPutResult(7));
    expect(fixture.soleReplies).toEqual([createPutResult(7)]);
    fixture.tracker.onApplied(7, createPutResult(7));
    fixture.tracker.expire(10_000);
    expect(fixture.soleReplies).toHaveLength(1);
    expect(fixture.tracker.deadlineMs).toBe(Infinity);
  });

  test('serves a read from the current state once the read index is applied', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    expect(fixture.dispatch(0, SELF, true).leaseReads).toEqual([id]);
    fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 3 }, 0);
    fixture.serveReads(createMachine(2), () => 0);
    expect(fixture.outcome).toBeUndefined();
    fixture.serveReads(createMachine(3), () => 0);
    expect(fixture.soleReplies).toMatchObject([{ result: { keyValue: { value: encodeUtf8('v3') } } }]);
  });

  test.each<{ readonly description: string; readonly request: ReadRequest; readonly counts: number[] }>([
    { description: 'gets', request: GET, counts: [4, 8, 9, 9] },
    { description: 'queries', request: PAGE, counts: [1, 2, 3, 4] },
  ])('serves large $description in order, and only a share of them in each turn', ({ request, counts }) => {
    const fixture = new RequestFixture();
    const machine = new StateMachine(new MemoryEngine());
    const value = 'v'.repeat((READ_WORK_PER_TURN / 2) * 256);
    machine.apply(1, encodeCommand(createLogCommand(createPut('k', value))));
    const ids = Array.from({ length: 9 }, () => fixture.submit(request));
    fixture.dispatch(0, SELF, true);
    for (const id of ids) fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 1 }, 0);
    // A turn calls `serveReads()` after every committed batch, and the limit applies to all those calls together.
    const turns = Array.from({ length: 4 }, () => {
      for (let batch = 0; batch < 3; batch++) fixture.serveReads(machine, () => 0);
      fixture.tracker.reads.endTurn(0);
      const count = fixture.replies.filter((replies) => replies.length > 0).length;
      expect(fixture.replies.slice(0, count).flat()).toHaveLength(count);
      expect(fixture.tracker.needsAnotherTurn).toBe(count < ids.length);
      return count;
    });
    expect(turns).toEqual(counts);
  });

  test.each<{ readonly result: Parameters<RequestTracker['onApplied']>[1]; readonly code: string }>([
    { result: createPutResult(1), code: 'done' },
    { result: { kind: 'session', id: 1 }, code: 'session' },
    { result: { kind: 'sessionExpired', id: 1 }, code: 'session_expired' },
    { result: { kind: 'sessionRejected', id: 1, reason: 'because' }, code: 'bad_request' },
  ])('reports the result $result.kind as $code', ({ result, code }) => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    fixture.dispatch(0, SELF, true);
    fixture.reportOutcome({ id, ok: true, kind: 'committed', index: 1 }, 0);
    fixture.tracker.onApplied(1, result);
    expect(fixture.outcome).toBe(code);
  });

  test('handles more than PENDING_MAX committed but unapplied proposals, as during a long replay', LONG, () => {
    const fixture = new RequestFixture();
    for (const nowMs of [0, 1000]) {
      const ids = Array.from({ length: PENDING_MAX }, () => fixture.submit(PUT));
      fixture.dispatch(nowMs, SELF, true);
      for (const id of ids) fixture.reportOutcome({ id, ok: true, kind: 'committed', index: id }, nowMs);
      fixture.tracker.expire(nowMs + 1000);
    }
    expect(fixture.replies.flat()).toHaveLength(2 * PENDING_MAX);
  });
});

describe('Requests that the core rejects', () => {
  const WRITE_LOST_LEADERSHIP: Rejection = { kind: 'lostLeadership', mayCommit: true };
  const READ_LOST_LEADERSHIP: Rejection = { kind: 'lostLeadership', mayCommit: false };
  const NOT_LEADER: Rejection = { kind: 'notLeader', leader: 2 };

  test.each<{
    readonly request: LeaderRequest;
    readonly forward: boolean;
    readonly reason: Rejection;
    readonly outcome: string | undefined;
  }>([
    {
      request: PUT,
      forward: true,
      reason: { kind: 'overloaded', uncommittedBytes: 9 },
      outcome: 'overloaded',
    },
    { request: PUT, forward: true, reason: { kind: 'storageFailed' }, outcome: 'storage_failed' },
    { request: PUT, forward: false, reason: NOT_LEADER, outcome: 'not_leader' },
    { request: PUT, forward: true, reason: NOT_LEADER, outcome: undefined },
    { request: PUT, forward: true, reason: WRITE_LOST_LEADERSHIP, outcome: 'unknown' },
    { request: PUT, forward: false, reason: WRITE_LOST_LEADERSHIP, outcome: 'unknown' },
    { request: SESSION_PUT, forward: false, reason: WRITE_LOST_LEADERSHIP, outcome: 'unknown' },
    { request: SESSION_PUT, forward: true, reason: WRITE_LOST_LEADERSHIP, outcome: undefined },
    { request: OPEN_SESSION, forward: true, reason: WRITE_LOST_LEADERSHIP, outcome: undefined },
    { request: GET, forward: false, reason: READ_LOST_LEADERSHIP, outcome: 'not_leader' },
    { request: GET, forward: true, reason: READ_LOST_LEADERSHIP, outcome: undefined },
  ])(
    '$request.kind with forward=$forward, rejected with $reason.kind, has the outcome $outcome',
    ({ request, forward, reason, outcome }) => {
      const fixture = new RequestFixture();
      const id = fixture.submit(request, forward);
      fixture.dispatch(0, SELF, true);
      fixture.reject(id, reason, N2);
      expect(fixture.outcome).toBe(outcome);
      if (outcome === 'not_leader') expect(fixture.soleReplies[0]).toMatchObject({ leader: N2 });
      if (outcome !== undefined) return;
      // The request waits for the next leader, and is forwarded unchanged. For a read, only the read index is
      // requested.
      const { forwards, leaseReads } = fixture.dispatch(1, N2, false);
      expect(forwards).toEqual(request === GET ? [] : [{ to: 2, id, request }]);
      expect(leaseReads).toEqual(request === GET ? [id] : []);
    },
  );
});

describe('a lease read', () => {
  test('falls back to a quorum read if the lease has expired by the time the value is read', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    expect(fixture.dispatch(0, SELF, true)).toEqual({ ...EMPTY_DISPATCH, leaseReads: [id] });
    fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 1, validUntilMs: 225 }, 1);
    // The thread was paused between the lease check and the read.
    fixture.serveReads(createMachine(1), () => 225);
    expect(fixture.soleReplies).toEqual([]);
    expect(fixture.tracker.needsAnotherTurn).toBe(true);
    expect(fixture.dispatch(226, SELF, true)).toEqual({ ...EMPTY_DISPATCH, quorumReads: [id] });
    fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 2 }, 227);
    fixture.serveReads(createMachine(2), () => 10_000);
    expect(fixture.soleReplies).toMatchObject([{ result: { keyValue: { value: encodeUtf8('v2') } } }]);
  });

  test('is served while the lease is valid', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    fixture.dispatch(0, SELF, true);
    fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 1, validUntilMs: 225 }, 1);
    fixture.serveReads(createMachine(1), () => 224);
    expect(fixture.soleReplies).toMatchObject([{ result: { keyValue: { value: encodeUtf8('v1') } } }]);
  });
});

describe('RequestTracker on a follower', () => {
  test('rejects a request that may not be forwarded, and includes a leader hint', () => {
    const fixture = new RequestFixture();
    fixture.submit(PUT, false);
    expect(fixture.dispatch(0, N2, false)).toEqual(EMPTY_DISPATCH);
    expect(fixture.soleReplies).toMatchObject([{ code: 'not_leader', leader: N2 }]);
  });

  test('rejects a request without a hint if no leader is known', () => {
    const fixture = new RequestFixture();
    fixture.submit(GET, false);
    fixture.dispatch(0, undefined, false);
    expect(fixture.soleReplies).toEqual([expect.not.objectContaining({ leader: expect.anything() })]);
    expect(fixture.outcome).toBe('not_leader');
  });

  test('forwards a request, and accepts only the first response from the leader', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    expect(fixture.dispatch(0, N2, false).forwards).toEqual([{ to: 2, id, request: PUT }]);
    fixture.tracker.onForwardedReply(3, id, { kind: 'ok', index: 1 }, 0);
    fixture.tracker.onForwardedReply(2, id + 1, { kind: 'ok', index: 1 }, 0);
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.onForwardedReply(2, id, { kind: 'ok', index: 9 }, 0);
    fixture.tracker.onForwardedReply(2, id, { kind: 'ok', index: 10 }, 0);
    // The response is held back until the write can be read on this node.
    fixture.serveReads(createMachine(8), () => 0);
    expect(fixture.outcome).toBeUndefined();
    fixture.serveReads(createMachine(9), () => 0);
    fixture.serveReads(createMachine(10), () => 0);
    expect(fixture.soleReplies).toEqual([{ kind: 'ok', index: 9 }]);
  });

  test('queues requests while there is no leader, and forwards them as soon as there is one', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    expect(fixture.dispatch(0, undefined, false).forwards).toEqual([]);
    expect(fixture.dispatch(1, undefined, false).forwards).toEqual([]);
    expect(fixture.dispatch(2, N3, false).forwards).toEqual([{ to: 3, id, request: PUT }]);
  });

  test("reads from its own state at the leader's read index", () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    expect(fixture.dispatch(0, N2, false)).toEqual({ ...EMPTY_DISPATCH, leaseReads: [id] });
    fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 3 }, 1);
    fixture.serveReads(createMachine(2), () => 2);
    expect(fixture.soleReplies).toEqual([]);
    fixture.serveReads(createMachine(3), () => 3);
    expect(fixture.soleReplies).toMatchObject([{ result: { keyValue: { value: encodeUtf8('v3') } } }]);
  });

  test('forwards a read like a write if it cannot read locally', () => {
    const fixture = new RequestFixture(500, false);
    const id = fixture.submit(GET);
    expect(fixture.dispatch(0, N2, false)).toEqual({
      ...EMPTY_DISPATCH,
      forwards: [{ to: 2, id, request: GET }],
    });
    fixture.tracker.onForwardedReply(2, id, createGetReply(encodeUtf8('theirs')), 5);
    fixture.submit(GET, false);
    expect(fixture.dispatch(6, N2, false)).toEqual(EMPTY_DISPATCH);
    expect(fixture.replies).toMatchObject([[{ kind: 'read' }], [{ kind: 'error', code: 'not_leader', leader: N2 }]]);
  });

  test('requests the read index again from the next leader if the first leader is lost', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    fixture.dispatch(0, N2, false);
    fixture.reject(id, { kind: 'notLeader', leader: 0 });
    expect(fixture.dispatch(1, undefined, false).leaseReads).toEqual([]);
    expect(fixture.dispatch(2, N3, false).leaseReads).toEqual([id]);
  });

  test('leaves the retry to the client if a read may not be forwarded', () => {
    const fixture = new RequestFixture();
    fixture.submit(GET, false);
    expect(fixture.dispatch(0, N2, false)).toEqual(EMPTY_DISPATCH);
    expect(fixture.soleReplies).toMatchObject([{ code: 'not_leader', leader: N2 }]);
  });

  test('retries after a delay if the presumed leader responds that it is not the leader', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    fixture.dispatch(0, N2, false);
    fixture.tracker.onForwardedReply(2, id, createErrorReply('not_leader'), 10);
    // The retry is due 20 ms after the response.
    expect(fixture.tracker.deadlineMs).toBe(30);
    expect(fixture.dispatch(29, N2, false).forwards).toEqual([]);
    expect(fixture.dispatch(30, N2, false).forwards).toHaveLength(1);
    // Both attempts were rejected, so the write certainly had no effect and the error can be definite.
    fixture.tracker.onForwardedReply(2, id, createErrorReply('overloaded'), 31);
    expect(fixture.outcome).toBe('overloaded');
  });

  test('reports an unknown outcome if a write was sent twice, even if one attempt got a definite error', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(SESSION_PUT);
    fixture.dispatch(0, N2, false);
    // The first attempt got no response. The leader may have proposed it and then lost leadership before the second
    // attempt arrived.
    expect(fixture.dispatch(500, N2, false).forwards).toHaveLength(1);
    fixture.tracker.onForwardedReply(2, id, createErrorReply('not_leader'), 510);
    fixture.dispatch(530, undefined, false);
    fixture.tracker.expire(1_000_000);
    expect(fixture.outcome).toBe('unknown');
  });

  test('handles its queued requests itself when it becomes leader', () => {
    const fixture = new RequestFixture();
    const ids = [fixture.submit(PUT), fixture.submit(GET)];
    fixture.dispatch(0, undefined, false);
    const { proposals, leaseReads } = fixture.dispatch(1, SELF, true);
    expect([proposals.map(({ id }) => id), leaseReads]).toEqual([[ids[0]], [ids[1]]]);
  });
});

describe('Requests whose leader changes while they are forwarded', () => {
  test.each([SESSION_PUT, OPEN_SESSION])('a retryable $kind request is sent to the new leader', (request) => {
    const fixture = new RequestFixture();
    const id = fixture.submit(request);
    fixture.dispatch(0, N2, false);
    expect(fixture.dispatch(1, undefined, false).forwards).toEqual([]);
    expect(fixture.dispatch(2, N3, false).forwards).toEqual([{ to: 3, id, request }]);
    // The old leader's response is late, and refers to an earlier attempt.
    fixture.tracker.onForwardedReply(2, id, createErrorReply('not_leader'), 3);
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.onForwardedReply(3, id, { kind: 'ok', index: 4 }, 4);
    fixture.serveReads(createMachine(4), () => 4);
    expect(fixture.outcome).toBe('ok');
  });

  test('a write without a session is not resent, and fails with `unknown` unless the old leader responds in time', () => {
    const fixture = new RequestFixture();
    fixture.submit(PUT);
    fixture.dispatch(0, N2, false);
    expect(fixture.dispatch(1, N3, false).forwards).toEqual([]);
    fixture.tracker.expire(499);
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.expire(500);
    expect(fixture.outcome).toBe('unknown');
  });

  test('a write without a session accepts the old leader’s late response', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(PUT);
    fixture.dispatch(0, N2, false);
    fixture.dispatch(1, N3, false);
    fixture.tracker.onForwardedReply(2, id, { kind: 'ok', index: 1 }, 2);
    fixture.serveReads(createMachine(1), () => 2);
    expect(fixture.outcome).toBe('ok');
  });

  test('a write that was forwarded to a former leader fails one second after the leader change, even with a long request timeout', () => {
    const fixture = new RequestFixture(60_000);
    fixture.submit(GET);
    fixture.submit(PUT);
    fixture.dispatch(0, N2, false);
    fixture.dispatch(10, N3, false);
    // The former leader has one second to respond, counted from the leader change.
    fixture.tracker.expire(1009);
    expect(fixture.replies).toEqual([[], []]);
    fixture.tracker.expire(1010);
    expect(fixture.replies).toMatchObject([[], [{ code: 'unknown' }]]);
  });

  test.each<ErrorCode>(['overloaded', 'storage_failed', 'unavailable', 'session_expired', 'bad_request'])(
    'a write keeps its unknown outcome if its second attempt is rejected with %s',
    (code) => {
      const fixture = new RequestFixture();
      const id = fixture.submit(SESSION_PUT);
      fixture.dispatch(0, N2, false);
      fixture.dispatch(1, N3, false);
      fixture.tracker.onForwardedReply(3, id, createErrorReply(code), 2);
      expect(fixture.outcome).toBe('unknown');
    },
  );

  test('a write keeps its unknown outcome if this node becomes leader and rejects the second attempt', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(SESSION_PUT);
    fixture.dispatch(0, N2, false);
    fixture.dispatch(1, SELF, true);
    fixture.reject(id, { kind: 'overloaded', uncommittedBytes: 1 });
    expect(fixture.outcome).toBe('unknown');
  });

  test('a read may get a definite error after any number of attempts', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(GET);
    fixture.dispatch(0, N2, false);
    fixture.dispatch(1, N3, false);
    fixture.reject(id, { kind: 'tooManyReads', readsMax: 1 });
    expect(fixture.outcome).toBe('overloaded');
  });

  test('a write whose outcome the leader reports as `unknown` is retried if it has a session, and fails otherwise', () => {
    for (const request of [SESSION_PUT, PUT]) {
      const fixture = new RequestFixture();
      const id = fixture.submit(request);
      fixture.dispatch(0, N2, false);
      fixture.tracker.onForwardedReply(2, id, createErrorReply('unknown'), 1);
      expect(fixture.outcome).toBe(request === PUT ? 'unknown' : undefined);
      if (request === PUT) continue;
      expect(fixture.dispatch(50, N2, false).forwards).toHaveLength(1);
      fixture.tracker.expire(500);
      expect(fixture.outcome).toBe('unknown');
    }
  });
});

describe('Requests that time out', () => {
  test.each<{ readonly stage: string; readonly request: LeaderRequest; readonly outcome: string }>([
    { stage: 'parked', request: PUT, outcome: 'unavailable' },
    { stage: 'parked', request: GET, outcome: 'unavailable' },
    { stage: 'proposed', request: PUT, outcome: 'unknown' },
    { stage: 'proposed', request: OPEN_SESSION, outcome: 'unknown' },
    { stage: 'committed', request: PUT, outcome: 'unknown' },
    { stage: 'reading', request: GET, outcome: 'unavailable' },
    { stage: 'readable', request: GET, outcome: 'unavailable' },
    { stage: 'forwarded', request: PUT, outcome: 'unknown' },
    { stage: 'forwarded', request: GET, outcome: 'unavailable' },
  ])('$request.kind that times out in the stage $stage has the outcome $outcome', ({ stage, request, outcome }) => {
    const fixture = new RequestFixture();
    const id = fixture.submit(request);
    const isLeader = !['parked', 'forwarded'].includes(stage);
    fixture.dispatch(0, stage === 'parked' ? undefined : isLeader ? SELF : N2, isLeader);
    if (stage === 'committed') fixture.reportOutcome({ id, ok: true, kind: 'committed', index: 5 }, 0);
    if (stage === 'readable') fixture.reportOutcome({ id, ok: true, kind: 'readable', index: 5 }, 0);
    // A request is parked (queued) while no leader is known. It is retried after 20 ms, which is before its timeout.
    expect(fixture.tracker.deadlineMs).toBe(stage === 'parked' ? 20 : 500);
    fixture.tracker.expire(499);
    expect(fixture.outcome).toBeUndefined();
    fixture.tracker.expire(500);
    expect(fixture.outcome).toBe(outcome);
    // Any response that arrives now is too late.
    fixture.tracker.onForwardedReply(2, id, { kind: 'ok', index: 1 }, 501);
    fixture.tracker.onApplied(5, createPutResult(5));
    fixture.serveReads(createMachine(5), () => 0);
    fixture.dispatch(502, N2, false);
    fixture.tracker.close(createErrorReply('closed'));
    expect(fixture.soleReplies).toHaveLength(1);
    expect(fixture.tracker.deadlineMs).toBe(Infinity);
  });
});

test('a node that is rejected by its peers fails requests immediately, including those that are already pending', () => {
  const fixture = new RequestFixture(10_000);
  for (const request of [GET, SESSION_PUT, PUT]) fixture.submit(request);
  fixture.dispatch(0, N2, false);
  fixture.exclusionReason = 'It is refused by n2';
  for (const request of [GET, PUT]) fixture.submit(request);
  expect(fixture.dispatch(10, N2, false)).toEqual(EMPTY_DISPATCH);
  const codes = fixture.replies.map(([reply]) => (reply?.kind === 'error' ? reply.code : ''));
  // The third request, a forwarded write without a session, has no reply yet.
  expect(codes.join()).toBe('unavailable,unknown,,unavailable,unavailable');
  expect(fixture.replies[0]).toMatchObject([{ message: 'This node is refused by n2' }]);
  // That write is never resent, but the leader may still report its outcome.
  fixture.tracker.onForwardedReply(2, FIRST_ID + 2, { kind: 'ok', index: 7 }, 20);
  expect(fixture.replies[2]).toMatchObject([{ kind: 'ok' }]);
});

test('a request that times out without a leader reports that there is no leader', () => {
  const fixture = new RequestFixture();
  fixture.submit(GET);
  fixture.dispatch(0, undefined, false);
  fixture.tracker.expire(500);
  expect(fixture.soleReplies).toMatchObject([{ code: 'unavailable', message: 'No leader is known' }]);
});

describe('Membership changes and leadership transfers', () => {
  const ADD: LeaderRequest = { kind: 'changeMembers', changes: [{ kind: 'add', node: 4, address: '' }] };
  const TRANSFER: LeaderRequest = { kind: 'transferLeader', to: 2 };
  test('are passed to the core on a leader, and are answered with the outcome that the core reports', () => {
    const fixture = new RequestFixture();
    const ids = [fixture.submit(ADD), fixture.submit(TRANSFER)] as const;
    expect(fixture.dispatch(0, SELF, true)).toEqual({
      ...EMPTY_DISPATCH,
      adminInputs: [
        { ...ADD, id: ids[0] },
        { kind: 'transfer', id: ids[1], to: 2 },
      ],
    });
    fixture.reportOutcome({ id: ids[0], ok: true, kind: 'committed', index: 9 }, 1);
    fixture.reportOutcome({ id: ids[1], ok: true, kind: 'transferred', leader: 2 }, 1);
    expect(fixture.replies).toEqual([[{ kind: 'ok', index: 9 }], [{ kind: 'leader', leader: 2 }]]);
  });

  test.each([ADD, TRANSFER])('are forwarded only once: $kind', (request) => {
    const fixture = new RequestFixture();
    fixture.submit(request);
    expect(fixture.dispatch(0, N2, false).forwards).toHaveLength(1);
    for (let nowMs = 10; nowMs < 500; nowMs += 10) expect(fixture.dispatch(nowMs, N2, false)).toEqual(EMPTY_DISPATCH);
    expect(fixture.dispatch(500, N3, false)).toEqual(EMPTY_DISPATCH);
    fixture.tracker.expire(500);
    expect(fixture.outcome).toBe('unknown');
  });

  test('wait only briefly for a leader, and then fail with a definite error', () => {
    const fixture = new RequestFixture(10_000);
    fixture.submit(ADD);
    for (let nowMs = 0; nowMs <= 1000; nowMs += 50) fixture.dispatch(nowMs, undefined, false);
    expect(fixture.outcome).toBeUndefined();
    fixture.dispatch(1050, undefined, false);
    expect(fixture.outcome).toBe('unavailable');
  });

  test('are retried if a new leader has not committed its first entry yet', () => {
    const fixture = new RequestFixture();
    const id = fixture.submit(ADD);
    fixture.dispatch(0, SELF, true);
    fixture.reject(id, { kind: 'noopUncommitted' });
    expect(fixture.outcome).toBeUndefined();
    expect(fixture.dispatch(50, SELF, true).adminInputs).toHaveLength(1);
    fixture.reject(id, { kind: 'lostLeadership', mayCommit: true });
    expect(fixture.outcome).toBe('unknown');
  });

  test.each<[Rejection, ErrorCode]>([
    [{ kind: 'configPending', index: 7 }, 'change_pending'],
    [{ kind: 'invalidChange', problem: 'already_member', node: 4 }, 'already_member'],
    [{ kind: 'invalidChange', problem: 'named_twice', node: 4 }, 'bad_request'],
    [{ kind: 'transferAborted', to: 2 }, 'unknown'],
  ])('fail with a specific error code: %j', (reason, code) => {
    const fixture = new RequestFixture();
    const id = fixture.submit(ADD);
    fixture.dispatch(0, SELF, true);
    fixture.reject(id, reason);
    expect(fixture.outcome).toBe(code);
  });
});

describe('Requests that are failed with close()', () => {
  test('get different errors, depending on whether they may have taken effect', () => {
    const fixture = new RequestFixture();
    const requests: readonly LeaderRequest[] = [PUT, GET];
    for (const request of requests) fixture.submit(request); // proposed, reading
    fixture.dispatch(0, SELF, true);
    for (const request of requests) fixture.submit(request); // forwarded
    fixture.dispatch(1, N2, false);
    for (const request of requests) fixture.submit(request); // not dispatched yet
    fixture.tracker.close(createErrorReply('storage_failed'));
    const codes = fixture.replies.map((replies) => replies.map((reply) => reply.kind === 'error' && reply.code));
    expect(codes).toEqual([
      ['unknown'],
      ['storage_failed'],
      ['unknown'],
      ['storage_failed'],
      ['storage_failed'],
      ['storage_failed'],
    ]);
    expect(fixture.dispatch(2, SELF, true)).toEqual(EMPTY_DISPATCH);
  });

  test('a queued write has an unknown outcome if an earlier attempt may have taken effect', () => {
    const fixture = new RequestFixture();
    fixture.submit(SESSION_PUT);
    fixture.dispatch(0, N2, false);
    fixture.dispatch(1, undefined, false);
    fixture.tracker.close(createErrorReply('storage_failed'));
    expect(fixture.outcome).toBe('unknown');
  });
});

describe('Requests over a limit', () => {
  test('are rejected before any other processing', () => {
    const fixture = new RequestFixture();
    fixture.submit(createWriteRequest(createPut('k', 'v'.repeat(LIMITS.requestBytesMax + 1))));
    expect(fixture.outcome).toBe('too_large');
    expect(fixture.tracker.deadlineMs).toBe(Infinity);
  });

  test('are rejected while too many are pending, and accepted again once some have ended', LONG, () => {
    const { tracker } = new RequestFixture();
    const counts = new Map<string, number>();
    const submitRead = (): void =>
      tracker.submit(GET, { forward: true }, (reply) => {
        const name = reply.kind === 'error' ? reply.code : reply.kind;
        counts.set(name, (counts.get(name) ?? 0) + 1);
      });
    for (let i = 0; i < PENDING_MAX + 3; i++) submitRead();
    expect(counts).toEqual(new Map([['overloaded', 3]]));
    tracker.dispatch(0);
    tracker.expire(500);
    expect(counts.get('unavailable')).toBe(PENDING_MAX);
    submitRead();
    expect(counts.get('overloaded')).toBe(3);
  });
});
