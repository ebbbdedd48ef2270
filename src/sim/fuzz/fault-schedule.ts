/** Schedules and records the faults of a run, and ends all of them before the cluster has to recover. */

/** A planned fault. Its details are generated when it happens, from a random stream of its own. */
export interface PlannedFault<K extends string> {
  readonly number: number;
  readonly atMs: number;
  readonly kind: K;
}

/** A fault that was injected. Membership changes count as faults, too. */
export interface InjectedFault {
  /** The number of the fault within the run, by which `omit` refers to it. */
  readonly number: number;
  readonly atMs: number;
  /** A description, such as `cut n1 from n2 n3`. */
  readonly text: string;
}

export class FaultSchedule {
  /** The faults that have been injected, in order. */
  readonly script: InjectedFault[] = [];
  readonly #counts: Map<string, number> = new Map();
  readonly #time: { readonly nowMs: number; after(delayMs: number, run: () => void): unknown };
  isOver = false;

  constructor(time: { readonly nowMs: number; after(delayMs: number, run: () => void): unknown }) {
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
  begin<K extends string>(
    planned: readonly PlannedFault<K>[],
    omit: ReadonlySet<number> | undefined,
    inject: (planned: PlannedFault<K>) => string | undefined,
  ): void {
    for (const each of planned) {
      if (omit?.has(each.number) === true) continue;
      this.later(each.atMs, () => {
        const text = inject(each);
        if (text === undefined) return;
        this.script.push({ number: each.number, atMs: this.#time.nowMs, text });
        this.#counts.set(each.kind, (this.#counts.get(each.kind) ?? 0) + 1);
      });
    }
  }

  /** Calls `callback` after the delay, unless fault injection has ended by then. */
  later(delayMs: number, callback: () => void): void {
    this.#time.after(delayMs, () => {
      if (!this.isOver) callback();
    });
  }

  end(): void {
    this.isOver = true;
  }
}
