/** Observes a node after each turn. The cost is proportional to the changes of the log, not to its length. */

import { at } from '../../lib/assert.ts';
import { crc32 } from '../../lib/crc32.ts';
import type { NodeInspector } from '../../node/inspector.ts';
import type { Entry, LogIndex } from '../../raft/entry.ts';
import type { Observation } from './host.ts';

const NO_LOG_CHANGES = { truncatedAfter: undefined, appended: [] };

/** Observes one node from the start of its process until the process ends. */
export class NodeObserver {
  readonly #node: NodeInspector;
  /** The log at the last observation. The entry with index `#firstIndex + i` is `#entries[i]`. */
  #entries: Entry[] = [];
  #firstIndex: LogIndex = 1;
  #hashedIndex: LogIndex = -1;
  #stateHash = '';
  #pausedReadCount = 0;

  constructor(node: NodeInspector) {
    this.#node = node;
  }

  /**
   * Returns the state of the node, with the changes to its log since the last call. The first call returns the whole
   * log.
   */
  observe(): Observation {
    const state = this.#node.getInvariantState();
    const { raft } = state;
    const { truncatedAfter, appended } = this.#diffLog(raft.first, raft.last.index);
    if (this.#hashedIndex !== raft.applied) {
      this.#hashedIndex = raft.applied;
      this.#stateHash = this.#node.stateHash;
    }
    const pausedReadCount = this.#node.pausedReadCount - this.#pausedReadCount;
    this.#pausedReadCount += pausedReadCount;
    return {
      ...state,
      pausedReadCount,
      truncatedAfter,
      appendedEntries: appended.map((entry) => ({ index: entry.index, term: entry.term, crc: crc32(entry.encoded) })),
      stateHash: this.#stateHash,
    };
  }

  #diffLog(
    first: LogIndex,
    last: LogIndex,
  ): { readonly truncatedAfter: LogIndex | undefined; readonly appended: readonly Entry[] } {
    const previousLastIndex = this.#firstIndex + this.#entries.length - 1;
    if (first > this.#firstIndex) {
      this.#entries.splice(0, first - this.#firstIndex);
      this.#firstIndex = first;
    }

    const lastCommonIndex = Math.min(last, this.#firstIndex + this.#entries.length - 1);
    const lastUnchangedIndex = this.#findLastUnchanged(first, last, lastCommonIndex);
    if (lastUnchangedIndex === last && last === previousLastIndex) return NO_LOG_CHANGES;

    const appended = last > lastUnchangedIndex ? this.#node.getLogTail(last - lastUnchangedIndex) : [];
    this.#entries.length = Math.max(0, lastUnchangedIndex - this.#firstIndex + 1);
    for (const entry of appended) this.#entries.push(entry);

    const wasTruncated = lastUnchangedIndex < previousLastIndex && first <= previousLastIndex + 1;
    return { truncatedAfter: wasTruncated ? lastUnchangedIndex : undefined, appended };
  }

  /**
   * Finds the last index up to which the log is unchanged. Entries are compared by their location in memory, which
   * changes only when the Raft core replaces the entry. The search runs backwards, because the core only ever replaces
   * a suffix of the log.
   */
  #findLastUnchanged(first: LogIndex, last: LogIndex, lastSharedIndex: LogIndex): LogIndex {
    let lastUnchangedIndex = lastSharedIndex;
    let step = 1;
    while (lastUnchangedIndex >= first) {
      const from = Math.max(first, lastUnchangedIndex - step + 1);
      const tail = this.#node.getLogTail(last - from + 1);
      while (
        lastUnchangedIndex >= from &&
        !isSameEntry(at(tail, lastUnchangedIndex - from), at(this.#entries, lastUnchangedIndex - this.#firstIndex))
      ) {
        lastUnchangedIndex -= 1;
      }
      if (lastUnchangedIndex >= from) return lastUnchangedIndex;
      step *= 4;
    }
    return first - 1;
  }
}

function isSameEntry(a: Entry, b: Entry): boolean {
  return a.chunk === b.chunk && a.start === b.start;
}
