/** The promises of a cluster: writes that were acknowledged, and entries that a node considered committed. */
import type { ShownView } from '../time-travel/view.ts';
import { type SafeWrite, isLost } from './safe-write.ts';
import { WriteTally } from '../linearizability/tally.ts';

/** The limit for each kind. Older ones could not be checked, since nodes show only the ends of their logs. */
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
  #entries: readonly Promised[] = [];
  readonly #acknowledged = new WriteTally();
  readonly #broken = new WriteTally();
  /** The lost ones of {@link #writes}, and when that was seen. */
  #lost: ReadonlyMap<SafeWrite, number> = new Map();
  /** {@link #entries} has all entries up to here. */
  #committedIndex = 0;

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

  /** Adds the committed entries of a view, and looks for lost writes. */
  see(view: ShownView): void {
    const { nodes, term, atMs } = view;
    for (const { write } of this.#writes) {
      if (this.#lost.has(write) || !isLost(write, view)) continue;
      this.#lost = new Map([...this.#lost, [write, atMs] as const].slice(-KEPT_MAX));
      this.#broken.add(atMs);
    }
    for (const { status } of nodes) {
      if (status === undefined || status.raft.commit <= this.#committedIndex) continue;
      const { commit } = status.raft;
      const known = this.#committedIndex;
      const news = status.local.log.filter(({ index }) => index > known && index <= commit);
      const promised = news.map(({ summary, ...cell }) => ({
        atMs,
        write: { what: summary, index: cell.index, term: cell.term, sinceTerm: term },
      }));
      this.#entries = [...this.#entries, ...promised].slice(-KEPT_MAX);
      this.#committedIndex = commit;
    }
  }

  /** The run was rewound: later promises were never made. */
  rewind(toMs: number): void {
    this.#writes = this.#writes.filter(({ atMs }) => atMs < toMs);
    this.#acknowledged.rewind(toMs);
    this.#broken.rewind(toMs);
    this.#lost = new Map([...this.#lost].filter(([, atMs]) => atMs <= toMs));
    this.#entries = this.#entries.filter(({ atMs }) => atMs < toMs);
    this.#committedIndex = this.#entries.at(-1)?.write.index ?? 0;
  }

  /** An acknowledged write that the present leader lacks; undefined if there is none. */
  lostWrite(view: ShownView): SafeWrite | undefined {
    return lostIn(this.#writes, view);
  }

  /** A committed entry that the present leader lacks; undefined if there is none. */
  lostEntry(view: ShownView): SafeWrite | undefined {
    return lostIn(this.#entries, view);
  }
}

/** The first lost promise. While the view shows the past, later promises do not count: that leader cannot have them yet. */
function lostIn(promised: readonly Promised[], view: ShownView): SafeWrite | undefined {
  const untilMs = view.time?.isPast === true ? view.atMs : Infinity;
  return promised.find(({ atMs, write }) => atMs <= untilMs && isLost(write, view))?.write;
}
