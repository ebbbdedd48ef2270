/**
 * Records the outcomes of writes, and checks reads against them. Each key belongs to one writer, which writes the numbers 1, 2,
 * 3… in order through one session. So the stored number only ever increases.
 */
import { assert, at } from '../../src/lib/assert.ts';

/** A `refused` write has certainly had no effect. */
export type Outcome = 'pending' | 'acknowledged' | 'unknown' | 'refused';

interface History {
  /** The outcome of write n is at index n - 1. */
  readonly outcomes: Outcome[];
  /** The highest acknowledged write. A read that starts now must see it, or a later one. */
  floor: number;
}

export interface Totals {
  readonly acknowledged: number;
  readonly unknown: number;
  readonly refused: number;
}

export class Ledger {
  readonly #histories: Map<string, History> = new Map();
  readonly #counts: Record<Outcome, number> = { pending: 0, acknowledged: 0, unknown: 0, refused: 0 };

  get totals(): Totals {
    const { acknowledged, unknown, refused } = this.#counts;
    return { acknowledged, unknown, refused };
  }

  get keys(): readonly string[] {
    return [...this.#histories.keys()];
  }

  /** Records the start of the next write to `key`, and returns its number. */
  begin(key: string): number {
    const history = this.#histories.get(key) ?? { outcomes: [], floor: 0 };
    this.#histories.set(key, history);
    assert(history.outcomes.at(-1) !== 'pending', 'The previous write to this key is still pending');
    this.#counts.pending += 1;
    return history.outcomes.push('pending');
  }

  settle(key: string, seq: number, outcome: Exclude<Outcome, 'pending'>): void {
    const history = this.#histories.get(key);
    assert(history !== undefined && history.outcomes[seq - 1] === 'pending', 'Expected a pending write');
    history.outcomes[seq - 1] = outcome;
    this.#counts.pending -= 1;
    this.#counts[outcome] += 1;
    if (outcome === 'acknowledged') history.floor = seq;
  }

  /** Returns the number of the last write, if the store certainly holds that write. */
  getCertainWrite(key: string): number | undefined {
    const history = this.#histories.get(key);
    if (history === undefined || history.floor !== history.outcomes.length) return undefined;
    return history.floor;
  }

  /** Returns the oldest write that a read which starts now may see. */
  floor(key: string): number {
    return this.#histories.get(key)?.floor ?? 0;
  }

  /**
   * Checks a read.
   *
   * @param value the value that was read, or undefined if the key was absent
   * @param floor the result of {@link Ledger.floor} when the read started
   * @returns a description of the violation, or undefined if the read is valid
   */
  checkRead(key: string, value: string | undefined, floor: number): string | undefined {
    const outcomes = this.#histories.get(key)?.outcomes ?? [];
    if (value === undefined)
      return floor > 0 ? `${key} is absent, write ${floor} was acknowledged` : undefined;
    const seq = readValue(key, value);
    if (seq === undefined) return `${key} holds "${value.slice(0, 60)}", which nobody wrote there`;
    if (seq < floor) return `${key} holds write ${seq}, write ${floor} was acknowledged`;
    if (seq > outcomes.length) return `${key} holds write ${seq}, only ${outcomes.length} were tried`;
    if (at(outcomes, seq - 1) === 'refused')
      return `${key} holds write ${seq}, which was refused as without effect`;
    return undefined;
  }
}

/** Builds the value of write `seq`. It is unique in the whole store, and padded to a realistic size. */
export function buildValue(key: string, seq: number): string {
  return `${key}#${seq}#${'x'.repeat(32 + (seq % 64))}`;
}

function readValue(key: string, value: string): number | undefined {
  const seq = Number(/^[^#]*#(\d+)#/.exec(value)?.[1]);
  return Number.isSafeInteger(seq) && value === buildValue(key, seq) ? seq : undefined;
}
