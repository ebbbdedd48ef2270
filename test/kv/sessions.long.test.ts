import { beforeEach, describe, expect, it } from 'vitest';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import type { Command, CommandSession, Result } from '../../src/kv/command.ts';
import { createCas, createDelete, createPut } from '../../src/kv/operation.ts';
import type { SessionResponse } from '../../src/kv/sessions.ts';
import {
  SESSION_RESPONSE_BYTES_MAX,
  SESSION_RESPONSES_MAX,
  SESSIONS_BYTES_MAX,
  SESSIONS_MAX,
  SessionTable,
} from '../../src/kv/sessions.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import { createLogCommand, createKeyValue } from '../support/requests.ts';

let engine: MemoryEngine;
let machine: StateMachine;
beforeEach(() => {
  engine = new MemoryEngine();
  machine = new StateMachine(engine);
});

function apply(command: Command): Result {
  return machine.apply(machine.appliedIndex + 1, encodeCommand(command));
}

function openSession(): number {
  const result = apply({ kind: 'openSession', id: undefined });
  if (result.kind !== 'session') expect.fail(`no session: ${result.kind}`);
  return result.id;
}

function putInSession(id: number, seq: number, value: string, ackedBelow = 0): Result {
  return apply(createLogCommand(createPut('x', value), { id, seq, ackedBelow }));
}

function readStoredValue(): string | undefined {
  return machine.get('x');
}

/** Creates the expected response to a put that was logged at `index` and created `revision`. */
function createPutResponse(index: number, revision: number): Result {
  return { kind: 'done', index, result: { kind: 'put', revision, previous: undefined } };
}

/** Creates a response that contains a value of the given size. */
function createResponseWithSize(bytes: number): SessionResponse {
  const previous = createKeyValue('x', new Uint8Array(bytes));
  return { kind: 'done', index: 1, result: { kind: 'put', revision: 1, previous } };
}

function createCommandSession(seq: number, ackedBelow = 0): CommandSession {
  return { id: 1, seq, ackedBelow };
}

describe('a session', () => {
  it('uses the log index of its openSession entry as its id by default', () => {
    machine.applyNoop(1);
    expect(openSession()).toBe(2);
    expect(openSession()).toBe(3);
    expect(machine.sessionCount).toBe(2);
  });

  it('uses the id that the leader chose, and opening it again has no effect', () => {
    for (let i = 0; i < 2; i++) expect(apply({ kind: 'openSession', id: 77 })).toEqual({ kind: 'session', id: 77 });
    expect(machine.sessionCount).toBe(1);
  });

  it('answers a retry with the original response, and applies nothing', () => {
    const id = openSession();
    const firstResponse = putInSession(id, 1, 'a');
    expect(firstResponse).toEqual(createPutResponse(2, 2));
    putInSession(id, 2, 'b');
    const hash = machine.stateHash();
    expect(putInSession(id, 1, 'a')).toEqual(firstResponse);
    expect(readStoredValue()).toBe('b');
    expect(machine.stateHash()).toBe(hash);
    expect(machine.appliedIndex).toBe(4);
  });

  it('recognizes a retry by its sequence number, whatever operation it contains', () => {
    const id = openSession();
    const firstResponse = putInSession(id, 1, 'a');
    expect(apply(createLogCommand(createDelete('x'), { id, seq: 1, ackedBelow: 0 }))).toEqual(firstResponse);
    expect(readStoredValue()).toBe('a');
  });

  it('answers a retried delete with the result of the first attempt', () => {
    const id = openSession();
    putInSession(id, 1, 'a');
    const session = { id, seq: 2, ackedBelow: 0 };
    const firstResponse = apply(createLogCommand(createDelete('x'), session));
    expect(firstResponse).toMatchObject({ index: 3, result: { revision: 3, deleted: 1 } });
    expect(apply(createLogCommand(createDelete('x'), session))).toEqual(firstResponse);
  });

  it('answers a retry of a failed compare-and-set with the value that the first attempt saw', () => {
    const id = openSession();
    putInSession(id, 1, 'then');
    const session = { id, seq: 2, ackedBelow: 0 };
    const cas = createLogCommand({ ...createCas('x', 'now', 'z'), prevKv: true }, session);
    const firstResponse = apply(cas);
    expect(firstResponse).toMatchObject({
      index: 3,
      result: { isConditionUnmet: true, previous: { value: encodeUtf8('then') } },
    });
    putInSession(id, 3, 'now');
    expect(apply(cas)).toEqual(firstResponse);
    expect(readStoredValue()).toBe('now');
  });

  it('accepts sequence numbers in any order', () => {
    const id = openSession();
    expect(putInSession(id, 5, 'five')).toEqual(createPutResponse(2, 2));
    expect(putInSession(id, 3, 'three')).toEqual(createPutResponse(3, 3));
    expect(putInSession(id, 5, 'five')).toEqual(createPutResponse(2, 2));
    expect(readStoredValue()).toBe('three');
  });

  it('rejects a sequence number that was already acknowledged, and applies nothing', () => {
    const id = openSession();
    putInSession(id, 1, 'a');
    putInSession(id, 2, 'b', 2);
    const reason = 'Response 1 was already acknowledged: ackedBelow is 2';
    expect(putInSession(id, 1, 'a')).toEqual({ kind: 'sessionRejected', id, reason });
    expect(readStoredValue()).toBe('b');
  });

  it('never lowers ackedBelow', () => {
    const id = openSession();
    putInSession(id, 10, 'a', 10);
    expect(putInSession(id, 9, 'b', 0).kind).toBe('sessionRejected');
    expect(putInSession(id, 10, 'c', 0)).toEqual(createPutResponse(2, 2));
  });

  it('drops acknowledged responses immediately, however far ackedBelow jumps', () => {
    const id = openSession();
    for (const seq of [1, 2, 1_000_000]) putInSession(id, seq, 'a');
    expect(putInSession(id, Number.MAX_SAFE_INTEGER, 'b', Number.MAX_SAFE_INTEGER)).toEqual(createPutResponse(5, 5));
    const lines = [...machine.captureStateLines()];
    expect(lines.at(-1)).toMatch(
      `{"session":1,"ackedBelow":${Number.MAX_SAFE_INTEGER},"responses":[{"seq":${Number.MAX_SAFE_INTEGER},"index":5,"result":"`,
    );
  });

  it('is reported as expired if it was never opened, and applies nothing', () => {
    expect(putInSession(99, 1, 'a')).toEqual({ kind: 'sessionExpired', id: 99 });
    expect(readStoredValue()).toBeUndefined();
    expect(machine.appliedIndex).toBe(1);
  });

  it('shares nothing with another session', () => {
    const a = openSession();
    const b = openSession();
    expect(putInSession(a, 1, 'a')).toEqual(createPutResponse(3, 2));
    expect(putInSession(b, 1, 'b')).toEqual(createPutResponse(4, 3));
    expect(readStoredValue()).toBe('b');
  });

  it('rejects new commands as sessionExpired while it stores SESSION_RESPONSES_MAX unacknowledged responses', () => {
    const id = openSession();
    for (let seq = 1; seq <= SESSION_RESPONSES_MAX; seq++) expect(putInSession(id, seq, 'a').kind).toBe('done');
    const nextSeq = SESSION_RESPONSES_MAX + 1;
    expect(putInSession(id, nextSeq, 'b').kind).toBe('sessionExpired');
    expect(readStoredValue()).toBe('a');
    expect(putInSession(id, 1, 'a')).toEqual(createPutResponse(2, 2));
    expect(putInSession(id, nextSeq, 'b', 2).kind).toBe('done');
    expect(readStoredValue()).toBe('b');
  });

  it('returns the same responses after a snapshot and a restore', () => {
    const id = openSession();
    const responses = [1, 2, 3].map((seq) => putInSession(id, seq, `v${seq}`));
    const session = { id, seq: 4, ackedBelow: 2 };
    const cas = createLogCommand({ ...createCas('x', '\xff', 'z'), prevKv: true }, session);
    const casResponse = apply(cas);
    const copy = new StateMachine(engine);
    copy.restore(machine.appliedIndex, [...machine.captureStateLines()]);
    machine = copy;
    expect(putInSession(id, 1, 'v1').kind).toBe('sessionRejected');
    expect(putInSession(id, 2, 'v2')).toEqual(responses[1]);
    expect(putInSession(id, 3, 'v3')).toEqual(responses[2]);
    expect(apply(cas)).toEqual(casResponse);
    expect(readStoredValue()).toBe('v3');
  });
});

describe('the session table', () => {
  it('evicts the least recently used session when more than SESSIONS_MAX are opened', () => {
    const first = openSession();
    const second = openSession();
    for (let i = 2; i < SESSIONS_MAX; i++) openSession();
    expect(putInSession(first, 1, 'a').kind).toBe('done');
    const newest = openSession();
    expect(machine.sessionCount).toBe(SESSIONS_MAX);
    expect(putInSession(second, 1, 'b')).toEqual({ kind: 'sessionExpired', id: second });
    expect(putInSession(first, 1, 'a').kind).toBe('done');
    expect(putInSession(newest, 1, 'c').kind).toBe('done');
  });

  it('counts a retry and a rejected command as uses of a session', () => {
    const ids = Array.from({ length: SESSIONS_MAX }, () => openSession());
    const [first = 0, second = 0, third = 0] = ids;
    putInSession(first, 1, 'a');
    putInSession(second, 2, 'b', 2);
    for (const id of ids.slice(3)) putInSession(id, 1, 'c');
    expect(putInSession(first, 1, 'a').kind).toBe('done');
    expect(putInSession(second, 1, 'b').kind).toBe('sessionRejected');
    openSession();
    openSession();
    expect(putInSession(first, 1, 'a').kind).toBe('done');
    expect(putInSession(second, 2, 'b').kind).toBe('done');
    expect(putInSession(third, 1, 'c').kind).toBe('sessionExpired');
  });

  it('keeps the least-recently-used order across a restore', () => {
    const ids = Array.from({ length: SESSIONS_MAX }, () => openSession());
    const [first = 0, second = 0] = ids;
    putInSession(first, 1, 'a');
    const copy = new StateMachine(engine);
    copy.restore(machine.appliedIndex, [...machine.captureStateLines()]);
    machine = copy;
    openSession();
    expect(putInSession(second, 1, 'b').kind).toBe('sessionExpired');
    expect(putInSession(first, 1, 'a').kind).toBe('done');
  });
});

/** Opens a session and fills it with responses up to its size limit. */
function openFullSession(table: SessionTable, id: number): void {
  table.open(id);
  const session = { id, seq: 1, ackedBelow: 0 };
  expect(table.admit(session)).toBeUndefined();
  table.storeResponse(session, createResponseWithSize(SESSION_RESPONSE_BYTES_MAX));
}

describe('SessionTable', () => {
  it('rejects new commands as sessionExpired while a session stores SESSION_RESPONSE_BYTES_MAX of unacknowledged responses', () => {
    const table = new SessionTable();
    table.open(1);
    expect(table.admit(createCommandSession(1))).toBeUndefined();
    table.storeResponse(createCommandSession(1), createResponseWithSize(SESSION_RESPONSE_BYTES_MAX));
    expect(table.admit(createCommandSession(2))).toMatchObject({ kind: 'sessionExpired' });
    expect(table.admit(createCommandSession(1))).toMatchObject({ kind: 'done' });
    expect(table.admit(createCommandSession(2, 2))).toBeUndefined();
  });

  it('evicts the least recently used sessions when all responses together exceed SESSIONS_BYTES_MAX', () => {
    const table = new SessionTable();
    const count = SESSIONS_BYTES_MAX / SESSION_RESPONSE_BYTES_MAX;
    for (let id = 1; id <= count; id++) openFullSession(table, id);
    const ids = [...table.states()].map(({ id }) => id);
    // Each response is slightly larger than its value, so the table holds one session fewer than `count`.
    expect(ids).toEqual(Array.from({ length: count - 1 }, (_, i) => i + 2));
  });

  it('evicts the same sessions after a restore', () => {
    const table = new SessionTable();
    for (let id = 1; id <= 5; id++) openFullSession(table, id);
    const copy = new SessionTable();
    for (const state of table.states()) expect(copy.restore(state)).toBe(true);
    for (let id = 6; id <= 10; id++) for (const each of [table, copy]) openFullSession(each, id);
    const [ids, copiedIds] = [table, copy].map((each) => [...each.states()].map(({ id }) => id));
    expect(ids).toEqual([4, 5, 6, 7, 8, 9, 10]);
    expect(copiedIds).toEqual(ids);
  });
});
