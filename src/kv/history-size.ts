/**
 * Tracks the size of the history, which consists of the replaced and deleted versions that are not compacted yet.
 *
 * Revisions differ greatly in size: one may replace a small key, and the next delete 100,000 keys. So a single total
 * could tell neither what a compaction frees, nor how far it must go. A size for each revision would take too much
 * room in snapshots. The history is therefore divided into a few hundred spans of revisions, and only within a span do
 * all revisions count as equally large.
 */

/** The overhead that is counted for each version in the history. */
export const OLD_VERSION_OVERHEAD_BYTES = 256;

/** A span of several revisions holds at most `SPAN_BYTES`, or `SPAN_RATIO` of the history if that is more. */
const SPAN_BYTES = 64 * 1024;
const SPAN_RATIO = 1 / 128;

/** The versions that were replaced or deleted by the revisions from `first` to `last`, inclusive. */
export interface HistorySpan {
  readonly first: number;
  readonly last: number;
  readonly versionCount: number;
  readonly bytes: number;
}

/** This is replicated state: it is the same on all replicas, whichever versions their engines still hold. */
export class HistorySize {
  /** The size of the keys and values, and {@link OLD_VERSION_OVERHEAD_BYTES} for each version. */
  bytes: number = 0;
  versionCount: number = 0;
  /** The spans are in the order of their revisions, and do not overlap. */
  #spans: HistorySpan[] = [];

  get spans(): readonly HistorySpan[] {
    return this.#spans;
  }

  /** Adds the versions that the newest revision has replaced or deleted. */
  add(revision: number, versionCount: number, bytes: number): void {
    const newest = this.#spans.at(-1);
    const spanBytesMax = Math.max(SPAN_BYTES, this.bytes * SPAN_RATIO);
    if (newest === undefined || newest.bytes + bytes > spanBytesMax) {
      this.#spans.push({ first: revision, last: revision, versionCount, bytes });
    } else {
      this.#spans[this.#spans.length - 1] = {
        first: newest.first,
        last: revision,
        versionCount: newest.versionCount + versionCount,
        bytes: newest.bytes + bytes,
      };
    }

    this.versionCount += versionCount;
    this.bytes += bytes;
  }

  /** Removes the versions that were replaced or deleted at or before `revision`. */
  compact(revision: number): void {
    const remaining = this.#spans.filter(({ last }) => last > revision);
    this.restore(remaining.map((span) => (span.first > revision ? span : cutSpan(span, revision))));
  }

  /** Returns the lowest revision whose compaction leaves at most `bytesMax`, or 0 if the history is that small now. */
  findCompactionRevision(bytesMax: number): number {
    let excessBytes = this.bytes - bytesMax;
    if (excessBytes <= 0) return 0;

    for (const { first, last, bytes } of this.#spans) {
      if (excessBytes <= bytes) return first - 1 + Math.ceil((last - first + 1) * (excessBytes / bytes));
      excessBytes -= bytes;
    }
    return this.#spans.at(-1)?.last ?? 0;
  }

  restore(spans: readonly HistorySpan[]): void {
    this.#spans = [...spans];
    this.versionCount = spans.reduce((sum, { versionCount }) => sum + versionCount, 0);
    this.bytes = spans.reduce((sum, { bytes }) => sum + bytes, 0);
  }
}

/** Returns the part of a span that comes after `revision`. */
function cutSpan({ first, last, versionCount, bytes }: HistorySpan, revision: number): HistorySpan {
  const keepShare = (total: number): number => Math.floor((total * (last - revision)) / (last - first + 1));
  return { first: revision + 1, last, versionCount: keepShare(versionCount), bytes: keepShare(bytes) };
}
