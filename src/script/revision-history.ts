/**
 * Checks the responses of a real cluster, where the requests of other clients cannot be recorded. The values that reads
 * return prove nothing there, because another program may have written any of them. Revisions, however, order all
 * writes of all clients. So if a linearizable store has returned some revision, it never returns an older revision to a
 * request that is sent later. Jepsen's tests of etcd check the same property.
 *
 * Each response is checked once, in bounded time and memory.
 */

import type { Clock } from '../client/clock.ts';
import { unreachable } from '../lib/assert.ts';
import { equalBytes, encodeUtf8 } from '../lib/bytes.ts';
import { hadNoEffect } from '../lib/errors.ts';
import {
  type History,
  type HistoryStatus,
  KEYS_MAX,
  type ObservedStep,
  PROCESS_IDS,
  type RequestSource,
  shortenStep,
} from '../sim/linearizability/client-history.ts';
import type { Explanation, ExplanationLine } from '../sim/linearizability/explanation.ts';
import { HistoryClock, type Step } from '../sim/linearizability/history.ts';

/** How many of the latest puts are remembered with their revisions. */
const PUTS_MAX = 1000;

/** A response, and the revision that the store must have reached to give that response. */
interface RevisionEvidence {
  readonly revision: number;
  readonly line: ExplanationLine;
}

interface KeyState {
  /** A later read must not return a value that is older than the revision of this response. */
  lowerBound: RevisionEvidence | undefined;
  /**
   * The value of the key at the revision `lowerBound`. It is undefined if the key may be absent, and after a
   * compare-and-set.
   */
  value: string | undefined;
  /**
   * The number of deletions and compare-and-sets of the key that were sent, and the number that have certainly ended.
   * These requests are called unversioned because their responses carry no revision.
   */
  unversionedSentCount: number;
  unversionedEndedCount: number;
  /** Whether a response since the last acknowledged put can only be explained by another program's write. */
  isUncheckable: boolean;
}

/** What was known when a request was sent. */
interface StateAtSend extends Readonly<KeyState> {
  readonly highestRevision: RevisionEvidence | undefined;
}

/**
 * A history that contains the requests of only some of a cluster's clients. It detects violations by comparing
 * revisions.
 */
export class RevisionHistory implements History {
  readonly #clock: Clock;
  readonly #historyClock = new HistoryClock();
  /** The state of each key, least recently used first. */
  readonly #keyStates = new Map<string, KeyState>();
  /** The latest acknowledged puts, by revision. */
  readonly #puts = new Map<number, RevisionEvidence>();
  /** The response with the highest revision so far. */
  #highestRevision: RevisionEvidence | undefined;
  #responseCount = 0;
  #violation: Explanation | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get status(): HistoryStatus {
    const uncheckableKeys: string[] = [];
    for (const [key, { isUncheckable }] of this.#keyStates) if (isUncheckable) uncheckableKeys.push(key);
    return {
      responseCount: this.#responseCount,
      violation: this.#violation,
      uncheckableKeys,
    };
  }

  async record<T>(
    source: RequestSource,
    step: Step,
    send: () => Promise<T>,
    withResponse: (response: T) => ObservedStep = () => step,
  ): Promise<T> {
    const state = this.#touchKey(shortenStep(step).key);
    const stateAtSend: StateAtSend = { ...state, highestRevision: this.#highestRevision };
    const start = this.#historyClock.createTimestamp(this.#clock.nowMs());
    const unversionedCount = step.kind === 'delete' || step.kind === 'cas' ? 1 : 0;
    state.unversionedSentCount += unversionedCount;

    let response: T;
    try {
      response = await send();
    } catch (error) {
      if (hadNoEffect(error)) {
        this.#responseCount += 1;
        state.unversionedEndedCount += unversionedCount;
      }
      throw error;
    }
    this.#responseCount += 1;
    state.unversionedEndedCount += unversionedCount;

    const action = shortenStep(withResponse(response));
    const end = this.#historyClock.createTimestamp(this.#clock.nowMs());
    const operation = { process: PROCESS_IDS[source], action, start, end, outcome: 'ok' } as const;
    this.#check(action, { operation, text: describeResponse(action) }, stateAtSend, state);
    return response;
  }

  #check(response: ObservedStep, explanationLine: ExplanationLine, stateAtSend: StateAtSend, state: KeyState): void {
    const { revision = 0, modRevision = 0 } = response;
    const { highestRevision } = stateAtSend;

    switch (response.kind) {
      case 'set':
        if (highestRevision !== undefined && revision <= highestRevision.revision) {
          this.#reportViolation(
            highestRevision,
            explanationLine,
            'The store gave #2 a revision that it had used before, so it lost a write',
          );
        }
        this.#addPut({ revision, line: explanationLine });
        state.isUncheckable = false;
        updateKeyState(state, { revision, line: explanationLine }, response.value);
        break;
      case 'get':
        if (highestRevision !== undefined && revision < highestRevision.revision) {
          this.#reportViolation(
            highestRevision,
            explanationLine,
            '#2 was read from an older state of the store than #1 had seen',
          );
        }
        this.#checkValue(response, explanationLine, stateAtSend, state);
        if (response.value !== undefined) {
          updateKeyState(state, { revision: modRevision, line: explanationLine }, response.value);
        } else {
          updateKeyState(state, { revision: revision + 1, line: explanationLine }, undefined);
        }
        break;
      case 'delete':
      case 'cas': {
        const isAsExpected =
          response.kind === 'delete'
            ? response.existed === true
            : response.swapped === (response.expected === stateAtSend.value);
        if (isValueKnown(stateAtSend, state, 1) && !isAsExpected) state.isUncheckable = true;
        // Whatever the key holds from now on was written after this request was sent.
        if (response.kind === 'delete' || response.swapped === true) {
          updateKeyState(state, { revision: (highestRevision?.revision ?? 0) + 1, line: explanationLine }, undefined);
          state.value = undefined;
        }
        break;
      }
      default:
        unreachable(response);
    }

    if (revision > (this.#highestRevision?.revision ?? 0)) this.#highestRevision = { revision, line: explanationLine };
  }

  #checkValue(
    read: ObservedStep & { kind: 'get' },
    line: ExplanationLine,
    stateAtSend: StateAtSend,
    state: KeyState,
  ): void {
    const { revision = 0, modRevision = 0, value } = read;
    const { lowerBound } = stateAtSend;
    if (lowerBound === undefined) return;

    if (value !== undefined) {
      const isContradiction =
        modRevision === lowerBound.revision && stateAtSend.value !== undefined && !isSameText(stateAtSend.value, value);
      if (modRevision < lowerBound.revision) {
        this.#reportViolation(lowerBound, line, '#2 saw a value from before #1');
      } else if (isContradiction) {
        this.#reportViolation(lowerBound, line, '#1 and #2 show different values at the same revision');
      }
    } else if (stateAtSend.value !== undefined && this.#areAllRevisionsKnownPuts(lowerBound.revision, revision)) {
      this.#reportViolation(lowerBound, line, 'Nothing deleted the key between #1 and #2, so the store lost a write');
    } else if (isValueKnown(stateAtSend, state, 0)) {
      state.isUncheckable = true;
    }
  }

  /** Whether every revision after `afterRevision`, up to `lastRevision`, was created by one of the recorded puts. */
  #areAllRevisionsKnownPuts(afterRevision: number, lastRevision: number): boolean {
    for (let revision = afterRevision + 1; revision <= lastRevision; revision++) {
      if (!this.#puts.has(revision)) return false;
    }
    return true;
  }

  #addPut(put: RevisionEvidence): void {
    const duplicate = this.#puts.get(put.revision);
    if (duplicate !== undefined) {
      this.#reportViolation(duplicate, put.line, '#1 and #2 have the same revision, so one of them is lost');
    }
    this.#puts.set(put.revision, put);
    dropOldest(this.#puts, PUTS_MAX);
  }

  #reportViolation(earlier: RevisionEvidence, line: ExplanationLine, reason: string): void {
    this.#violation ??= { lines: [earlier.line, line], reason };
  }

  #touchKey(key: string): KeyState {
    const state = this.#keyStates.get(key) ?? {
      lowerBound: undefined,
      value: undefined,
      unversionedSentCount: 0,
      unversionedEndedCount: 0,
      isUncheckable: false,
    };
    this.#keyStates.delete(key);
    this.#keyStates.set(key, state);
    dropOldest(this.#keyStates, KEYS_MAX);
    return state;
  }
}

function updateKeyState(state: KeyState, evidence: RevisionEvidence, value: string | undefined): void {
  if (evidence.revision < (state.lowerBound?.revision ?? 0)) return;
  state.lowerBound = evidence;
  state.value = value;
}

/**
 * Whether a request must find the value that the key had when the request was sent, assuming that no other program
 * wrote the key. That is the case if the value was known, and no other deletion or compare-and-set overlapped with the
 * request.
 *
 * @param ownUnversionedCount 1 if the request itself is a deletion or a compare-and-set, otherwise 0
 */
function isValueKnown(stateAtSend: StateAtSend, state: KeyState, ownUnversionedCount: number): boolean {
  return (
    stateAtSend.value !== undefined &&
    state.unversionedSentCount === stateAtSend.unversionedEndedCount + ownUnversionedCount
  );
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

function describeResponse(response: ObservedStep): string {
  const revisionText = response.revision === undefined ? '' : ` at revision ${response.revision}`;
  switch (response.kind) {
    case 'set':
    case 'cas':
      return `set "${response.key}" to "${response.value}"${revisionText}`;
    case 'get':
      return `get "${response.key}" saw ${response.value === undefined ? 'nothing' : `"${response.value}"`}${revisionText}`;
    case 'delete':
      return `delete "${response.key}"`;
    default:
      return unreachable(response);
  }
}
