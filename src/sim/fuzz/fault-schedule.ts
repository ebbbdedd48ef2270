/** Schedules and records the faults of a run, and ends all of them before the cluster has to recover. */

/** A planned fault. Its details are generated when it happens, from a random stream of its own. */
export interface PlannedFault<K extends string> {
  readonly number: number;
  readonly atMs: number;
  readonly kind: K;
}

/** A fault that was injected. Membership changes count as faults, too. */
export interface InjectedFault {
  /** The number of the fault within the run. `RunOptions.omit` refers to faults by this number. */
  readonly number: number;
  readonly atMs: number;
  /** A description, such as `cut n1 from n2 n3`. */
  readonly text: string;
}

export class FaultSchedule {
  readonly injectedFaults: InjectedFault[] = [];
  readonly #counts: Map<string, number> = new Map();
  readonly #time: { readonly nowMs: number; schedule(delayMs: number, run: () => void): unknown };
  hasEnded = false;

  constructor(time: { readonly nowMs: number; schedule(delayMs: number, run: () => void): unknown }) {
    this.#time = time;
  }

  /** The number of injected faults of each kind. */
  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts);
  }

  /**
   * Schedules faults. Their times are relative to the current time.
   *
   * @param omit the numbers of the faults to leave out
   * @param inject injects a fault and returns its description, or undefined if the fault was not possible
   */
  scheduleFaults<K extends string>(
    plannedFaults: readonly PlannedFault<K>[],
    omit: ReadonlySet<number> | undefined,
    inject: (fault: PlannedFault<K>) => string | undefined,
  ): void {
    for (const fault of plannedFaults) {
      if (omit?.has(fault.number) === true) continue;
      this.after(fault.atMs, () => {
        const text = inject(fault);
        if (text === undefined) return;
        this.injectedFaults.push({ number: fault.number, atMs: this.#time.nowMs, text });
        this.#counts.set(fault.kind, (this.#counts.get(fault.kind) ?? 0) + 1);
      });
    }
  }

  /** Calls `callback` after the delay, unless fault injection has ended by then. */
  after(delayMs: number, callback: () => void): void {
    this.#time.schedule(delayMs, () => {
      if (!this.hasEnded) callback();
    });
  }

  end(): void {
    this.hasEnded = true;
  }
}
