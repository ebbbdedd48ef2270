/**
 * Keeps a restarted node from going back in time. The commit index on disk is only a lower bound, because it is written
 * with the next entries. So the node may have applied any entry of its log before the restart, and must wait until a
 * leader has decided about all of them. It needs no message of its own for that.
 *
 * There is one exception. A node that cannot write applies committed entries that are only in its memory, and a restart
 * loses those.
 */

import type { LogIndex } from '../../raft/entry.ts';
import type { LogPosition } from '../../raft/messages.ts';
import type { Raft } from '../../raft/raft.ts';

export class CatchUp {
  /** Whether the state is at least as new as any that this node has shown before. A confirmed read proves that too. */
  isDone = false;
  /**
   * The end of a log that has every entry that the node may have applied. It is unknown while the log is empty or
   * incomplete.
   */
  #target: LogPosition | undefined;

  /** Must be called at the start, and after entries were applied. */
  update({ log, isAbstaining }: Pick<Raft, 'log' | 'isAbstaining'>, appliedIndex: LogIndex): void {
    if (this.isDone || isAbstaining || log.last.index === 0) return;
    this.#target ??= log.last;
    // Entries of the target's term can no longer be committed after an entry of a later term, since terms never
    // decrease in a log.
    this.isDone = appliedIndex >= this.#target.index || (log.term(appliedIndex) ?? 0) > this.#target.term;
  }
}
