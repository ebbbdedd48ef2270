/** Schedules and records the disturbances of a run, and ends all of them before the cluster has to recover. */

/** A planned disturbance. Its details are drawn when it happens, from a random stream of its own. */
export interface Planned<K extends string> {
  readonly number: number;
  readonly atMs: number;
  readonly kind: K;
}

/** A disturbance that has happened, such as a fault or a change of members. */
export interface Disturbance {
  /** Its number within the run, for `omit`. */
  readonly number: number;
  readonly atMs: number;
  /** A description: `cut n1 from n2 n3`. */
  readonly text: string;
}

export class Disturbances {
  /** The disturbances that have happened, in order. */
  readonly script: Disturbance[] = [];
  readonly #counts: Map<string, number> = new Map();
  readonly #time: { readonly nowMs: number; after(delayMs: number, run: () => void): unknown };
  isOver = false;

  constructor(time: { readonly nowMs: number; after(delayMs: number, run: () => void): unknown }) {
    this.#time = time;
  }

  /** Number of disturbances of each kind. */
  get counts(): Readonly<Record<string, number>> {
    return Object.fromEntries(this.#counts);
  }

  /**
   * Schedules disturbances. Their times count from now.
   *
   * @param omit numbers of those to leave out
   * @param disturb begins a disturbance @returns its description; undefined when it was impossible
   */
  begin<K extends string>(
    planned: readonly Planned<K>[],
    omit: ReadonlySet<number> | undefined,
    disturb: (planned: Planned<K>) => string | undefined,
  ): void {
    for (const each of planned) {
      if (omit?.has(each.number) === true) continue;
      this.later(each.atMs, () => {
        const text = disturb(each);
        if (text === undefined) return;
        this.script.push({ number: each.number, atMs: this.#time.nowMs, text });
        this.#counts.set(each.kind, (this.#counts.get(each.kind) ?? 0) + 1);
      });
    }
  }

  /** Calls `act` after a while, unless all disturbances have ended by then. */
  later(delayMs: number, act: () => void): void {
    this.#time.after(delayMs, () => {
      if (!this.isOver) act();
    });
  }

  end(): void {
    this.isOver = true;
  }
}
