/** Looks for two kinds of trouble that no single moment shows: a node that stays behind, and needless elections. */

import type { LiveNode } from './live-node.ts';
import type { Step } from './mailbox.ts';
import type { LiveView } from './protocol.ts';

/** While the cluster runs, a node may take this long to get an entry that is committed. */
export const CATCH_UP_MS_MAX = 2000;
/** The first election after a start or a repair is needed, and a vote may split once or twice. */
const ELECTIONS_MAX = 3;
/** Elections that are further apart do not follow each other. */
const ELECTION_GAP_MS_MAX = 10_000;
/** A series of elections has ended after twice its usual gap, but not before this time. */
const CALM_MS_MIN = 2000;

export class HealthWatch {
  readonly #nodes: readonly LiveNode[];
  /** The last entry of each recent commit, oldest first. Only one of them is older than `CATCH_UP_MS_MAX`. */
  readonly #commits: { readonly atMs: number; readonly index: number; readonly term: number }[] = [];
  #elections: { readonly count: number; readonly firstMs: number; readonly lastMs: number } | undefined;

  constructor(nodes: readonly LiveNode[]) {
    this.#nodes = nodes;
  }

  /** An action of the user explains the elections around it. */
  forgetElections(): void {
    this.#elections = undefined;
  }

  observe({ task, atMs, before, after }: Step, hasFaultyLinks: boolean): void {
    const index = Math.min(after.commitIndex, after.log.length);
    if (index > (this.#commits.at(-1)?.index ?? 0)) {
      this.#commits.push({ atMs, index, term: after.log[index - 1]?.term ?? 0 });
      while ((this.#commits[1]?.atMs ?? atMs) < atMs - CATCH_UP_MS_MAX) this.#commits.shift();
    }

    if (after.currentTerm <= before.currentTerm) return;
    if (this.#nodes.some(({ id, state }) => id !== task.node && state.currentTerm >= after.currentTerm)) return;
    if (hasFaultyLinks || this.#nodes.some(({ status }) => status !== 'running')) return this.forgetElections();
    const series = atMs - (this.#elections?.lastMs ?? 0) <= ELECTION_GAP_MS_MAX ? this.#elections : undefined;
    this.#elections = { count: (series?.count ?? 0) + 1, firstMs: series?.firstMs ?? atMs, lastMs: atMs };
  }

  read(nowMs: number, isPaused: boolean): Pick<LiveView, 'behindIds' | 'needlessElectionCount'> {
    const due = this.#commits.findLast(({ atMs }) => isPaused || atMs <= nowMs - CATCH_UP_MS_MAX);
    const lacksEntry = ({ state: { log, snapshot } }: LiveNode): boolean =>
      due !== undefined && (snapshot?.index ?? 0) < due.index && log[due.index - 1]?.term !== due.term;

    const { count = 0, firstMs = 0, lastMs = 0 } = this.#elections ?? {};
    const goesOn = count > ELECTIONS_MAX && nowMs - lastMs < Math.max(CALM_MS_MIN, (2 * (lastMs - firstMs)) / count);
    return { behindIds: this.#nodes.filter(lacksEntry).map(({ id }) => id), needlessElectionCount: goesOn ? count : 0 };
  }
}
