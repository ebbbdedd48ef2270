/**
 * Client sessions ensure that a retried command is applied only once (Ongaro's thesis §6.3). The table is replicated
 * state. Only applied commands change it, so every replica has the same sessions in the same order.
 */

import { assert } from '../lib/assert.ts';
import { findLowerBound } from '../lib/binary-search.ts';
import { detachBytes } from '../lib/bytes.ts';
import { IdMap } from '../lib/id-map.ts';
import type { CommandSession, Result } from './command.ts';
import type { KeyValue, OperationResult, TxnStepResult } from './operation.ts';

/** The maximum number of open sessions. Opening one more evicts the least recently used session. */
export const SESSIONS_MAX = 10_000;
/**
 * The maximum number of unacknowledged responses in a session. At the limit new commands fail with `sessionExpired`,
 * and the client opens another session.
 */
export const SESSION_RESPONSES_MAX = 4_096;
/**
 * The maximum size of the unacknowledged responses in a session. At this limit, too, new commands fail with
 * `sessionExpired`.
 */
export const SESSION_RESPONSE_BYTES_MAX = 8_388_608;
/** The maximum size of the responses in all sessions. Above it the least recently used sessions are evicted. */
export const SESSIONS_BYTES_MAX = 67_108_864;

/**
 * The estimated memory overhead of a result, and of each key-value in it. The estimates must be the same on all
 * replicas.
 */
const RESULT_OVERHEAD_BYTES = 64;
const KEY_VALUE_OVERHEAD_BYTES = 320;
const NO_KEY_VALUES: readonly KeyValue[] = [];

/**
 * The result of an applied operation. Only such results are stored, because `sessionExpired` and `sessionRejected` mean
 * that the command changed nothing.
 */
export type SessionResponse = Extract<Result, { kind: 'done' }>;

/** A session in a snapshot. */
export interface SessionState {
  readonly id: number;
  readonly ackedBelow: number;
  /** The responses by the `seq` of their commands, in ascending order. */
  readonly responses: Iterable<readonly [number, SessionResponse]>;
}

interface Session {
  readonly id: number;
  ackedBelow: number;
  /**
   * The responses in ascending order of `seq`. The client chooses these numbers and may leave huge gaps, so neither a
   * hash table nor a loop over the numbers would be safe.
   */
  readonly responses: (readonly [seq: number, response: SessionResponse])[];
  bytes: number;
}

/** The session table is deterministic: the same calls in the same order produce the same table on every replica. */
export class SessionTable {
  /** The least recently used session comes first. The order depends only on the log, and never on a clock. */
  readonly #sessions = new IdMap<number, Session>();
  #lastUsedSession: Session | undefined;
  /** The estimated size of all stored responses. */
  bytes: number = 0;

  get count(): number {
    return this.#sessions.size;
  }

  has(id: number): boolean {
    return this.#sessions.has(id);
  }

  /** Opens session `id`, unless it is already open. Evicts the least recently used session if the table is full. */
  open(id: number): void {
    const session = this.#sessions.get(id);
    if (session !== undefined) return this.#touch(session);
    if (this.#sessions.size >= SESSIONS_MAX) this.evictOldest();
    this.#add({ id, ackedBelow: 0, responses: [], bytes: 0 });
  }

  /**
   * Checks whether a command is new or a retry. It also marks the session as recently used, and drops the responses
   * that the command acknowledges.
   *
   * @returns undefined for a new command, which the caller applies and then passes to {@link storeResponse}. Otherwise
   *   it returns the earlier response or a rejection, and the command must not be applied
   */
  admit(commandSession: CommandSession): Result | undefined {
    const session =
      this.#lastUsedSession?.id === commandSession.id ? this.#lastUsedSession : this.#sessions.get(commandSession.id);
    if (session === undefined) return { kind: 'sessionExpired', id: commandSession.id };
    this.#touch(session);

    // The response to an acknowledged command is gone, so a late copy of that command can only be rejected.
    if (commandSession.ackedBelow > session.ackedBelow) this.#acknowledge(session, commandSession.ackedBelow);
    if (commandSession.seq < session.ackedBelow) {
      const reason = `Response ${commandSession.seq} was already acknowledged: ackedBelow is ${session.ackedBelow}`;
      return { kind: 'sessionRejected', id: commandSession.id, reason };
    }

    // A retry gets the response of the first attempt, and is not applied again (§8).
    const stored = session.responses[countResponsesBelow(session, commandSession.seq)];
    if (stored?.[0] === commandSession.seq) return stored[1];

    const isFull = session.responses.length >= SESSION_RESPONSES_MAX || session.bytes >= SESSION_RESPONSE_BYTES_MAX;
    return isFull ? { kind: 'sessionExpired', id: commandSession.id } : undefined;
  }

  /** Stores the response to the command that was just admitted. The table owns the response from now on. */
  storeResponse(commandSession: CommandSession, response: SessionResponse): void {
    // `admit` has just made the command's session the most recently used one.
    const session = this.#lastUsedSession;
    assert(session?.id === commandSession.id, 'Expected the command that was just admitted');

    detachValues(response.result);
    const bytes = estimateResultBytes(response.result);
    const isNew = insertResponse(session, commandSession.seq, response);
    assert(isNew, 'The command was already applied');
    session.bytes += bytes;
    this.bytes += bytes;

    while (this.bytes > SESSIONS_BYTES_MAX && this.#sessions.size > 1) this.evictOldest();
  }

  /** Iterates over all sessions, least recently used first. The table must not change during the iteration. */
  states(): IterableIterator<SessionState> {
    return this.#sessions.values();
  }

  /**
   * Adds a session from a snapshot. Sessions must be added in the snapshot's order.
   *
   * @returns false if the session is invalid
   */
  restore(state: SessionState): boolean {
    if (this.#sessions.has(state.id) || this.#sessions.size >= SESSIONS_MAX) return false;

    const session: Session = {
      id: state.id,
      ackedBelow: state.ackedBelow,
      responses: [],
      bytes: 0,
    };
    for (const [seq, response] of state.responses) {
      if (seq < state.ackedBelow || session.responses.length >= SESSION_RESPONSES_MAX) return false;
      if (!insertResponse(session, seq, response)) return false;
      session.bytes += estimateResultBytes(response.result);
    }

    this.bytes += session.bytes;
    this.#add(session);
    return true;
  }

  clear(): void {
    this.#sessions.clear();
    this.#lastUsedSession = undefined;
    this.bytes = 0;
  }

  #add(session: Session): void {
    assert(!this.#sessions.has(session.id), 'The session is already open');
    this.#sessions.set(session.id, session);
    this.#lastUsedSession = session;
  }

  #touch(session: Session): void {
    if (this.#lastUsedSession === session) return;
    this.#sessions.set(session.id, session);
    this.#lastUsedSession = session;
  }

  #acknowledge(session: Session, ackedBelow: number): void {
    const { responses } = session;
    for (let oldest = responses[0]; oldest !== undefined && oldest[0] < ackedBelow; oldest = responses[0]) {
      responses.shift();
      const bytes = estimateResultBytes(oldest[1].result);
      session.bytes -= bytes;
      this.bytes -= bytes;
    }
    session.ackedBelow = ackedBelow;
  }

  evictOldest(): void {
    for (const session of this.#sessions.values()) {
      this.#sessions.delete(session.id);
      if (session === this.#lastUsedSession) this.#lastUsedSession = undefined;
      this.bytes -= session.bytes;
      return;
    }
  }
}

function countResponsesBelow({ responses }: Session, seq: number): number {
  // A new command usually has the highest number so far.
  const highestSeq = responses.at(-1)?.[0] ?? -1;
  return seq > highestSeq ? responses.length : findLowerBound(responses, (stored) => stored[0] < seq);
}

/** @returns false if the session already has a response for `seq` */
function insertResponse(session: Session, seq: number, response: SessionResponse): boolean {
  const { responses } = session;
  const position = countResponsesBelow(session, seq);
  if (responses[position]?.[0] === seq) return false;

  if (position === responses.length) responses.push([seq, response]);
  else responses.splice(position, 0, [seq, response]);
  return true;
}

/**
 * Gives each value in a result a buffer of its own, in place. A client that has crashed never acknowledges its
 * responses, and each small value in them would otherwise keep a whole shared buffer in memory.
 */
function detachValues(result: OperationResult | TxnStepResult): void {
  if (result.kind === 'txn') return result.responses.forEach(detachValues);
  for (const keyValue of listKeyValues(result)) Object.assign(keyValue, { value: detachBytes(keyValue.value) });
}

function listKeyValues(result: OperationResult | TxnStepResult): readonly KeyValue[] {
  if (result.kind === 'put' && result.previous !== undefined) return [result.previous];
  if (result.kind === 'deleteRange') return result.previous;
  return result.kind === 'range' ? result.keyValues : NO_KEY_VALUES;
}

function estimateResultBytes(result: OperationResult | TxnStepResult): number {
  if (result.kind === 'txn') {
    return result.responses.reduce((sum, response) => sum + estimateResultBytes(response), RESULT_OVERHEAD_BYTES);
  }
  return RESULT_OVERHEAD_BYTES + estimateKeyValueBytes(listKeyValues(result));
}

function estimateKeyValueBytes(keyValues: readonly KeyValue[]): number {
  return keyValues.reduce((sum, { key, value }) => sum + KEY_VALUE_OVERHEAD_BYTES + key.length + value.length, 0);
}
