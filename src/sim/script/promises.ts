/** The writes that a cluster has acknowledged, and whether it still has them. */
import type { ShownView } from '../time-travel/view.ts';
import { type SafeWrite, isLost } from './safe-write.ts';
import { WriteTally } from '../linearizability/tally.ts';

/** Older writes could not be checked, since nodes show only the ends of their logs. */
const KEPT_MAX = 1000;

interface Promised {
  readonly atMs: number;
  readonly write: SafeWrite;
}

/** How many acknowledged writes still exist, and how many were lost. */
export interface PromiseCount {
  readonly keptCount: number;
  readonly brokenCount: number;
}

/** Collects promises from views and replies, and is rewound with the run. */
export class Promises {
  #writes: readonly Promised[] = [];
  readonly #acknowledged = new WriteTally();
  readonly #broken = new WriteTally();
  /** The lost ones of {@link #writes}, and when that was seen. */
  #lost: ReadonlyMap<SafeWrite, number> = new Map();

  /** A client got the `ok` of a write. @param write undefined if it is only to be counted */
  acknowledge(write: SafeWrite | undefined, atMs: number): void {
    if (write !== undefined) this.#writes = [...this.#writes, { atMs, write }].slice(-KEPT_MAX);
    this.#acknowledged.add(atMs);
  }

  get count(): PromiseCount {
    return { keptCount: this.#acknowledged.count - this.#broken.count, brokenCount: this.#broken.count };
  }

  /** Returns the number of writes that were acknowledged up to `atMs`. */
  countAcknowledged(atMs: number): number {
    return this.#acknowledged.countUntil(atMs);
  }

  /** Looks for lost writes in a view. */
  see(view: ShownView): void {
    const { atMs } = view;
    for (const { write } of this.#writes) {
      if (this.#lost.has(write) || !isLost(write, view)) continue;
      this.#lost = new Map([...this.#lost, [write, atMs] as const].slice(-KEPT_MAX));
      this.#broken.add(atMs);
    }
  }

  /** The run was rewound: later promises were never made. */
  rewind(toMs: number): void {
    this.#writes = this.#writes.filter(({ atMs }) => atMs < toMs);
    this.#acknowledged.rewind(toMs);
    this.#broken.rewind(toMs);
    this.#lost = new Map([...this.#lost].filter(([, atMs]) => atMs <= toMs));
  }
}
