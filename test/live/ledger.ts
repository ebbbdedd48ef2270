/**
 * Records the outcomes of writes, and checks reads against them. Each key belongs to one writer, which numbers its
 * writes 1, 2, 3… and sends them in order through one session. A value contains the sequence number (`seq`) of its
 * write, so the stored sequence number must never decrease.
 */

import { assert, at } from '../../src/lib/assert.ts';

/** A `rejected` write has certainly had no effect, while an `unknown` write may have had one. */
export type WriteOutcome = 'pending' | 'acknowledged' | 'unknown' | 'rejected';

interface KeyHistory {
  /** The outcome of write n is at index n - 1. */
  readonly outcomes: WriteOutcome[];
  /** The sequence number of the last acknowledged write. A read that starts now must see that write, or a later one. */
  lastAcknowledgedSeq: number;
}

export interface OutcomeCounts {
  readonly acknowledged: number;
  readonly unknown: number;
  readonly rejected: number;
}

export class Ledger {
  readonly #histories: Map<string, KeyHistory> = new Map();
  readonly #counts: Record<WriteOutcome, number> = { pending: 0, acknowledged: 0, unknown: 0, rejected: 0 };

  get totals(): OutcomeCounts {
    const { acknowledged, unknown, rejected } = this.#counts;
    return { acknowledged, unknown, rejected };
  }

  get keys(): readonly string[] {
    return [...this.#histories.keys()];
  }

  /** Records the start of the next write to `key`, and returns its sequence number. */
  beginWrite(key: string): number {
    const history = this.#histories.get(key) ?? { outcomes: [], lastAcknowledgedSeq: 0 };
    this.#histories.set(key, history);
    assert(history.outcomes.at(-1) !== 'pending', 'The previous write to this key is still pending');
    this.#counts.pending += 1;
    return history.outcomes.push('pending');
  }

  finishWrite(key: string, seq: number, outcome: Exclude<WriteOutcome, 'pending'>): void {
    const history = this.#histories.get(key);
    assert(history !== undefined && history.outcomes[seq - 1] === 'pending', 'Expected a pending write');
    history.outcomes[seq - 1] = outcome;
    this.#counts.pending -= 1;
    this.#counts[outcome] += 1;
    if (outcome === 'acknowledged') history.lastAcknowledgedSeq = seq;
  }

  /**
   * Returns the sequence number of the last write to `key` if that write was acknowledged, in which case the store must
   * hold its value. Otherwise returns undefined.
   */
  getLastSeqIfAcknowledged(key: string): number | undefined {
    const history = this.#histories.get(key);
    if (history === undefined || history.lastAcknowledgedSeq !== history.outcomes.length) return undefined;
    return history.lastAcknowledgedSeq;
  }

  /** Returns the lowest sequence number that a read may return if it starts now. */
  getMinReadableSeq(key: string): number {
    return this.#histories.get(key)?.lastAcknowledgedSeq ?? 0;
  }

  /**
   * Checks that a read returned a value that the store may hold.
   *
   * @param value the value that was read, or undefined if the key was absent
   * @param minSeq the result of {@link Ledger.getMinReadableSeq} when the read started
   * @returns a description of the violation, or undefined if the read is valid
   */
  checkRead(key: string, value: string | undefined, minSeq: number): string | undefined {
    const outcomes = this.#histories.get(key)?.outcomes ?? [];
    if (value === undefined) return minSeq > 0 ? `${key} is absent, but write ${minSeq} was acknowledged` : undefined;
    const seq = parseSeq(key, value);
    if (seq === undefined) return `${key} holds "${value.slice(0, 60)}", which was never written to that key`;
    if (seq < minSeq) return `${key} holds write ${seq}, but write ${minSeq} was acknowledged`;
    if (seq > outcomes.length) return `${key} holds write ${seq}, but only ${outcomes.length} writes were attempted`;
    if (at(outcomes, seq - 1) === 'rejected') return `${key} holds write ${seq}, which was rejected`;
    return undefined;
  }
}

/** Builds the value of write `seq`. It is unique in the whole store, and padded to a realistic size. */
export function buildValue(key: string, seq: number): string {
  return `${key}#${seq}#${'x'.repeat(32 + (seq % 64))}`;
}

function parseSeq(key: string, value: string): number | undefined {
  const seq = Number(/^[^#]*#(\d+)#/.exec(value)?.[1]);
  return Number.isSafeInteger(seq) && value === buildValue(key, seq) ? seq : undefined;
}
