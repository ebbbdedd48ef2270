/**
 * Checks the replies of a real cluster, whose other clients are invisible. Values prove nothing there, because another program
 * may have written any of them. Revisions, however, order all writes of all clients. A linearizable store therefore never
 * responds with a revision older than one that it returned before the request was sent. Jepsen's tests of etcd check the same
 * property.
 *
 * Each reply is checked once, in bounded time and memory.
 */
import { unreachable } from '../../lib/assert.ts';
import { equalBytes, encodeUtf8 } from '../../lib/bytes.ts';
import { hadNoEffect } from '../../lib/errors.ts';
import type { Clock } from '../../client/clock.ts';
import type { Explanation, ExplanationLine } from '../linearizability/explanation.ts';
import { HistoryClock, type Step } from '../linearizability/history.ts';
import {
  type History,
  type HistoryStatus,
  KEYS_MAX,
  type ObservedStep,
  PROCESSES,
  type Source,
  shortenStep,
} from '../linearizability/client-history.ts';

/** How many of the latest puts are remembered with their revisions. */
const PUTS_MAX = 1000;

/** A reply, and the revision that it proves. */
interface RevisionEvidence {
  readonly revision: number;
  readonly line: ExplanationLine;
}

interface KeyState {
  /** No later read may find a value that is older than this revision. */
  oldest: RevisionEvidence | undefined;
  /** The value of the key at the revision `oldest`. It is undefined if the key may be absent, and after a compare-and-set. */
  value: string | undefined;
  /** How many deletions and compare-and-sets were sent, and how many have certainly ended. Their replies carry no revision. */
  unversionedSent: number;
  unversionedEnded: number;
  /** Whether a reply since the last acknowledged put can only be explained by another program's write. */
  isUnsure: boolean;
}

/** What was known when a request was sent. */
interface StateAtSend extends Readonly<KeyState> {
  readonly newest: RevisionEvidence | undefined;
}

/** A history that sees only some of the clients of a cluster. */
export class RevisionHistory implements History {
  readonly #clock: Clock;
  readonly #historyClock = new HistoryClock();
  /** The keys are ordered from least to most recently used. */
  readonly #keys = new Map<string, KeyState>();
  /** The latest acknowledged puts, by revision. */
  readonly #puts = new Map<number, RevisionEvidence>();
  /** The highest revision in any reply. */
  #newest: RevisionEvidence | undefined;
  #responseCount = 0;
  #contradiction: Explanation | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get verdict(): HistoryStatus {
    const unsureKeys: string[] = [];
    for (const [key, { isUnsure }] of this.#keys) if (isUnsure) unsureKeys.push(key);
    return { answerCount: this.#responseCount, contradiction: this.#contradiction, unsure: unsureKeys };
  }

  async record<T>(
    source: Source,
    step: Step,
    send: () => Promise<T>,
    observe: (response: T) => ObservedStep = () => step,
  ): Promise<T> {
    const state = this.#useKey(shortenStep(step).key);
    const before: StateAtSend = { ...state, newest: this.#newest };
    const start = this.#historyClock.stamp(this.#clock.nowMs());
    const unversionedCount = step.kind === 'delete' || step.kind === 'cas' ? 1 : 0;
    state.unversionedSent += unversionedCount;
    let response: T;
    try {
      response = await send();
    } catch (error) {
      if (hadNoEffect(error)) {
        this.#responseCount += 1;
        state.unversionedEnded += unversionedCount;
      }
      throw error;
    }
    this.#responseCount += 1;
    state.unversionedEnded += unversionedCount;
    const action = shortenStep(observe(response));
    const end = this.#historyClock.stamp(this.#clock.nowMs());
    const operation = { process: PROCESSES[source], action, start, end, outcome: 'ok' } as const;
    this.#check(action, { operation, text: describeReply(action) }, before, state);
    return response;
  }

  #check(reply: ObservedStep, line: ExplanationLine, before: StateAtSend, state: KeyState): void {
    const { revision = 0, modRevision = 0 } = reply;
    const { newest } = before;
    switch (reply.kind) {
      case 'set':
        if (newest !== undefined && revision <= newest.revision)
          this.#reportViolation(
            newest,
            line,
            'The store gave #2 a revision that it had used before, so it lost a write',
          );
        this.#addPut({ revision, line });
        state.isUnsure = false;
        updateKeyState(state, { revision, line }, reply.value);
        break;
      case 'get':
        if (newest !== undefined && revision < newest.revision)
          this.#reportViolation(
            newest,
            line,
            '#2 was read from an older state of the store than #1 had seen',
          );
        this.#checkValue(reply, line, before, state);
        if (reply.value !== undefined) updateKeyState(state, { revision: modRevision, line }, reply.value);
        else updateKeyState(state, { revision: revision + 1, line }, undefined);
        break;
      case 'delete':
      case 'cas': {
        const isAsExpected =
          reply.kind === 'delete'
            ? reply.existed === true
            : reply.swapped === (reply.expected === before.value);
        if (isValueKnown(before, state, 1) && !isAsExpected) state.isUnsure = true;
        // Whatever the key holds from now on was written after this request was sent.
        if (reply.kind === 'delete' || reply.swapped === true) {
          updateKeyState(state, { revision: (newest?.revision ?? 0) + 1, line }, undefined);
          state.value = undefined;
        }
        break;
      }
      default:
        unreachable(reply);
    }
    if (revision > (this.#newest?.revision ?? 0)) this.#newest = { revision, line };
  }

  #checkValue(
    read: ObservedStep & { kind: 'get' },
    line: ExplanationLine,
    before: StateAtSend,
    state: KeyState,
  ): void {
    const { revision = 0, modRevision = 0, value } = read;
    const { oldest } = before;
    if (oldest === undefined) return;
    if (value !== undefined) {
      if (modRevision < oldest.revision) this.#reportViolation(oldest, line, '#2 saw a value from before #1');
      else if (
        modRevision === oldest.revision &&
        before.value !== undefined &&
        !isSameText(before.value, value)
      )
        this.#reportViolation(oldest, line, '#1 and #2 show different values at the same revision');
    } else if (before.value !== undefined && this.#areAllPuts(oldest.revision, revision))
      this.#reportViolation(
        oldest,
        line,
        'Nothing deleted the key between #1 and #2, so the store lost a write',
      );
    else if (isValueKnown(before, state, 0)) state.isUnsure = true;
  }

  /** Whether every revision after `after`, up to `last`, is one of the recorded puts. */
  #areAllPuts(after: number, last: number): boolean {
    for (let revision = after + 1; revision <= last; revision++) if (!this.#puts.has(revision)) return false;
    return true;
  }

  #addPut(put: RevisionEvidence): void {
    const duplicate = this.#puts.get(put.revision);
    if (duplicate !== undefined)
      this.#reportViolation(duplicate, put.line, '#1 and #2 have the same revision, so one of them is lost');
    this.#puts.set(put.revision, put);
    dropOldest(this.#puts, PUTS_MAX);
  }

  #reportViolation(earlier: RevisionEvidence, line: ExplanationLine, reason: string): void {
    this.#contradiction ??= { lines: [earlier.line, line], reason };
  }

  #useKey(key: string): KeyState {
    const state = this.#keys.get(key) ?? {
      oldest: undefined,
      value: undefined,
      unversionedSent: 0,
      unversionedEnded: 0,
      isUnsure: false,
    };
    this.#keys.delete(key);
    this.#keys.set(key, state);
    dropOldest(this.#keys, KEYS_MAX);
    return state;
  }
}

function updateKeyState(state: KeyState, evidence: RevisionEvidence, value: string | undefined): void {
  if (evidence.revision < (state.oldest?.revision ?? 0)) return;
  state.oldest = evidence;
  state.value = value;
}

/**
 * Returns whether a request must find the known value, unless another program interferes.
 *
 * @param ownCount 1 if the request itself is a deletion or a compare-and-set, otherwise 0
 */
function isValueKnown(before: StateAtSend, state: KeyState, ownCount: number): boolean {
  return before.value !== undefined && state.unversionedSent === before.unversionedEnded + ownCount;
}

/** Compares texts by their UTF-8 bytes, as the store holds them, because UTF-8 cannot represent lone surrogates. */
function isSameText(a: string, b: string): boolean {
  return equalBytes(encodeUtf8(a), encodeUtf8(b));
}

function dropOldest<K>(map: Map<K, unknown>, sizeMax: number): void {
  for (const key of map.keys()) {
    if (map.size <= sizeMax) return;
    map.delete(key);
  }
}

function describeReply(reply: ObservedStep): string {
  const revisionText = reply.revision === undefined ? '' : ` at revision ${reply.revision}`;
  switch (reply.kind) {
    case 'set':
    case 'cas':
      return `set "${reply.key}" to "${reply.value}"${revisionText}`;
    case 'get':
      return `get "${reply.key}" saw ${reply.value === undefined ? 'nothing' : `"${reply.value}"`}${revisionText}`;
    case 'delete':
      return `delete "${reply.key}"`;
    default:
      return unreachable(reply);
  }
}
