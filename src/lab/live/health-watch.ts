/** Looks for two kinds of trouble that no single moment shows: a node that stays behind, and needless elections. */

import { findLeader, type LiveNode } from './live-node.ts';
import type { Step } from './mailbox.ts';
import type { LiveView } from './protocol.ts';

/** A node may take this long to get an entry of its leader. Only for a committed entry does a pause end that time. */
export const CATCH_UP_MS_MAX = 2000;
/** A leader that has committed within this time is at work, however slowly. */
const COMMIT_GAP_MS_MAX = 250;
/** The first election after a start or a repair is needed, and a vote may split once or twice. */
const ELECTIONS_MAX = 3;
/** Elections that are further apart do not follow each other. */
const ELECTION_GAP_MS_MAX = 10_000;
/** A series of elections has ended after twice its usual gap, but not before this time. */
const CALM_MS_MIN = 2000;

/** An entry that was the last of its kind at some time. Of a list of them, only one is older than `CATCH_UP_MS_MAX`. */
interface Mark {
  readonly atMs: number;
  readonly index: number;
  readonly term: number;
}

export class HealthWatch {
  readonly #nodes: readonly LiveNode[];
  /** The last entry of each recent commit, oldest first. */
  readonly #commits: Mark[] = [];
  /** For each leader, the recent ends of its log since it has won, oldest first. */
  readonly #logEnds = new Map<number, Mark[]>();
  #elections: { readonly count: number; readonly firstMs: number; readonly lastMs: number } | undefined;

  constructor(nodes: readonly LiveNode[]) {
    this.#nodes = nodes;
  }

  /** An action of the user explains the elections around it. */
  forgetElections(): void {
    this.#elections = undefined;
  }

  observe({ task, atMs, before, after }: Step, hasFaultyLinks: boolean): void {
    addMark(this.#commits, atMs, Math.min(after.commitIndex, after.log.length), after);
    if (after.role !== 'leader') this.#logEnds.delete(task.node);
    else addMark(this.#logEnds.getOrInsert(task.node, []), atMs, after.log.length, after);

    if (after.currentTerm <= before.currentTerm) return;
    if (this.#nodes.some(({ id, state }) => id !== task.node && state.currentTerm >= after.currentTerm)) return;
    if (hasFaultyLinks || this.#nodes.some(({ status }) => status !== 'running')) return this.forgetElections();
    const series = atMs - (this.#elections?.lastMs ?? 0) <= ELECTION_GAP_MS_MAX ? this.#elections : undefined;
    this.#elections = { count: (series?.count ?? 0) + 1, firstMs: series?.firstMs ?? atMs, lastMs: atMs };
  }

  /**
   * Whether a leader commits steadily, but more slowly than it gets commands. A correct node may send only one entry
   * with each heartbeat, and the load must not push its followers ever further behind.
   */
  isOverloaded(leader: number, nowMs: number): boolean {
    const commit = this.#commits.at(-1);
    if (commit === undefined || nowMs - commit.atMs > COMMIT_GAP_MS_MAX) return false;
    const oldEnd = this.#logEnds.get(leader)?.findLast(({ atMs }) => atMs <= nowMs - CATCH_UP_MS_MAX / 2);
    return (oldEnd?.index ?? 0) > commit.index;
  }

  read(nowMs: number, isPaused: boolean): Pick<LiveView, 'behindIds' | 'unreplicatedIds' | 'needlessElectionCount'> {
    const isDue = ({ atMs }: Mark): boolean => atMs <= nowMs - CATCH_UP_MS_MAX;
    const behindIds = this.#listLacking(this.#commits.findLast((mark) => isPaused || isDue(mark)));
    const leader = findLeader(this.#nodes);
    const lackingIds = this.#listLacking(this.#logEnds.get(leader)?.findLast(isDue));
    // A faulty leader may have deleted the entry again.
    const unreplicatedIds = lackingIds.includes(leader) ? [] : lackingIds;

    const { count = 0, firstMs = 0, lastMs = 0 } = this.#elections ?? {};
    const goesOn = count > ELECTIONS_MAX && nowMs - lastMs < Math.max(CALM_MS_MIN, (2 * (lastMs - firstMs)) / count);
    return { behindIds, unreplicatedIds, needlessElectionCount: goesOn ? count : 0 };
  }

  #listLacking(mark: Mark | undefined): readonly number[] {
    const lacksEntry = ({ state: { log, snapshot } }: LiveNode): boolean =>
      mark !== undefined && (snapshot?.index ?? 0) < mark.index && log[mark.index - 1]?.term !== mark.term;
    return this.#nodes.filter(lacksEntry).map(({ id }) => id);
  }
}

function addMark(marks: Mark[], atMs: number, index: number, { log }: Step['after']): void {
  if (index <= (marks.at(-1)?.index ?? 0)) return;
  marks.push({ atMs, index, term: log[index - 1]?.term ?? 0 });
  while ((marks[1]?.atMs ?? atMs) < atMs - CATCH_UP_MS_MAX) marks.shift();
}
