/**
 * Schedules and records the faults of a run. Fault injection is stopped before the recovery of the cluster is checked.
 */

import { Random } from '../../lib/random.ts';

/**
 * A planned fault. Its details are generated when it is injected, by a random number generator that only this fault
 * uses.
 */
export interface PlannedFault<K extends string> {
  /** The sequence number of the fault within the run, starting at 1. */
  readonly number: number;
  readonly atMs: number;
  readonly kind: K;
}

/**
 * Adds reports of refused connections to a third of the runs. A separate random stream leaves the other faults as they
 * are.
 */
export function addRefusals<K extends string>(
  faults: readonly PlannedFault<K>[],
  seed: string,
): readonly PlannedFault<K | 'refusals'>[] {
  if (!new Random(`${seed}/refusals`).chance(1 / 3)) return faults;
  return [...faults, { number: faults.length + 1, atMs: 0, kind: 'refusals' }];
}

/** A fault that was injected. Membership changes count as faults, too. */
export interface InjectedFault {
  /** The sequence number of the fault within the run. `RunOptions.omittedFaults` refers to faults by this number. */
  readonly number: number;
  readonly atMs: number;
  /** A description, such as `cut n1 from n2 n3`. */
  readonly text: string;
}

export class FaultSchedule {
  readonly injectedFaults: InjectedFault[] = [];
  readonly #counts: Map<string, number> = new Map();
  readonly #timeline: { readonly nowMs: number; schedule(delayMs: number, run: () => void): unknown };
  hasEnded = false;

  constructor(timeline: { readonly nowMs: number; schedule(delayMs: number, run: () => void): unknown }) {
    this.#timeline = timeline;
  }

  /** The number of injected faults of each kind. */
  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts);
  }

  /**
   * Schedules faults. Their times are relative to the current time.
   *
   * @param omittedFaults the numbers of the faults to leave out
   * @param inject injects a fault and returns its description, or undefined if the fault was not possible
   */
  scheduleFaults<K extends string>(
    plannedFaults: readonly PlannedFault<K>[],
    omittedFaults: ReadonlySet<number> | undefined,
    inject: (fault: PlannedFault<K>) => string | undefined,
  ): void {
    for (const fault of plannedFaults) {
      if (omittedFaults?.has(fault.number) === true) continue;
      this.after(fault.atMs, () => {
        const text = inject(fault);
        if (text === undefined) return;
        this.injectedFaults.push({ number: fault.number, atMs: this.#timeline.nowMs, text });
        this.#counts.set(fault.kind, (this.#counts.get(fault.kind) ?? 0) + 1);
      });
    }
  }

  /** Calls `callback` after the delay, unless fault injection has ended by then. */
  after(delayMs: number, callback: () => void): void {
    this.#timeline.schedule(delayMs, () => {
      if (!this.hasEnded) callback();
    });
  }

  end(): void {
    this.hasEnded = true;
  }
}
