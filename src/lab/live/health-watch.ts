/**
 * Looks for trouble that no single moment shows: a node that stays behind, needless elections, and a leader that
 * ignores commands. It also tells when the load must wait, and when the clock may rest.
 */

import type { LinkView } from '../../cluster/view.ts';
import { isLinkCut } from '../../dashboard/majorities.ts';
import { findLeader, type LiveNode } from './live-node.ts';
import type { Step, Task } from './mailbox.ts';
import type { LiveView } from './protocol.ts';
import { areInAgreement } from './traffic.ts';

/** A node may take this long to get an entry of its leader. Only for a committed entry does a pause end that time. */
export const CATCH_UP_MS_MAX = 2000;
/** A leader may collect commands before it appends them, but hardly for this long. */
const APPEND_MS_MAX = 2000;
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
  /** For each node, the recent ends of its log since it has last changed its role or lost entries, oldest first. */
  readonly #logEnds = new Map<number, Mark[]>();
  /** When a leader with an empty log has got its first command. */
  #firstCommand: { readonly node: number; readonly atMs: number } | undefined;
  /** It shows how long the nodes' timeouts are, even if they count ticks. */
  #firstElectionMs: number | undefined;
  #elections: { readonly count: number; readonly firstMs: number; readonly lastMs: number } | undefined;

  constructor(nodes: readonly LiveNode[]) {
    this.#nodes = nodes;
  }

  /** An action of the user explains the elections and the delays around it. */
  noteAction(): void {
    this.#elections = undefined;
    this.#firstCommand = undefined;
  }

  /** Whether the step's node has ignored a command for long, as one does that has only passed stage 1. */
  ignoresCommands({ task: { node, event }, atMs, after }: Step): boolean {
    if (event.kind === 'command') this.#firstCommand ??= { node, atMs };
    if (this.#firstCommand?.node !== node) return false;
    if (after.role !== 'leader' || after.log.length > 0) this.#firstCommand = undefined;
    return atMs - (this.#firstCommand?.atMs ?? atMs) >= APPEND_MS_MAX;
  }

  observe({ task, atMs, before, after }: Step, hasFaultyLinks: boolean): void {
    addMark(this.#commits, atMs, Math.min(after.commitIndex, after.log.length), after);
    if (after.role !== before.role || after.log.length < before.log.length) this.#logEnds.delete(task.node);
    addMark(this.#logEnds.getOrInsert(task.node, []), atMs, after.log.length, after);

    if (after.currentTerm <= before.currentTerm) return;
    this.#firstElectionMs ??= Math.min(atMs, ELECTION_GAP_MS_MAX);
    if (this.#nodes.some(({ id, state }) => id !== task.node && state.currentTerm >= after.currentTerm)) return;
    const hasFault = hasFaultyLinks || this.#nodes.some(({ status }) => status !== 'running');
    if (hasFault) return void (this.#elections = undefined);
    const series = atMs - (this.#elections?.lastMs ?? 0) <= ELECTION_GAP_MS_MAX ? this.#elections : undefined;
    this.#elections = { count: (series?.count ?? 0) + 1, firstMs: series?.firstMs ?? atMs, lastMs: atMs };
  }

  /**
   * Whether a follower lacks as many entries as it has got in the last second. A correct node may send only one entry
   * with each heartbeat, and the load must not push its followers behind. A follower that a fault holds up, or that is
   * stuck for good, does not count.
   */
  isOverloaded(leader: LiveNode, faultyLinks: readonly LinkView[], nowMs: number): boolean {
    const dueIndex = findIndexAt(this.#logEnds.get(leader.id), nowMs - CATCH_UP_MS_MAX);
    return this.#nodes.some(({ id, status, state: { log } }) => {
      const hasFault = faultyLinks.some(({ from, to }) => [id, leader.id].every((end) => end === from || end === to));
      const countSince = (ms: number): number => log.length - findIndexAt(this.#logEnds.get(id), nowMs - ms);
      const isStuck = log.length < dueIndex && countSince(CATCH_UP_MS_MAX) === 0;
      if (status !== 'running' || hasFault || isStuck) return false;
      return leader.state.log.length - log.length >= Math.max(1, countSince(CATCH_UP_MS_MAX / 2));
    });
  }

  /**
   * Whether a leader reaches all running nodes, they agree with it, and nothing hints at a change. A flood always has a
   * message on its way, and a late election has a timer that nothing has restarted since the cluster became quiet.
   */
  isSettled(faultyLinks: readonly LinkView[], quietSinceMs: number, nowMs: number): boolean {
    const leader = this.#nodes[findLeader(this.#nodes) - 1];
    if (leader?.status !== 'running' || faultyLinks.some(({ loss, delayMs }) => loss > 0 || delayMs > 0)) return false;
    if (nowMs - quietSinceMs < 2 * (this.#firstElectionMs ?? 0)) return false;
    const isLooming = ({ createdAtMs, dueMs }: Task): boolean =>
      createdAtMs <= quietSinceMs && dueMs <= nowMs + ELECTION_GAP_MS_MAX;
    const isSettled = ({ id, state, mailbox: { inbox, timers } }: LiveNode): boolean => {
      const agrees = areInAgreement(leader.state, state) && state.commitIndex >= leader.state.commitIndex;
      const follows = id === leader.id || (agrees && !isLinkCut(faultyLinks, leader.id, id));
      return follows && inbox.length === 0 && !timers.values().some(isLooming);
    };
    const runningNodes = this.#nodes.filter(({ status }) => status === 'running');
    return runningNodes.every(isSettled) && this.read(nowMs, false).needlessElectionCount === 0;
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

function findIndexAt(marks: readonly Mark[] | undefined, timeMs: number): number {
  return marks?.findLast(({ atMs }) => atMs <= timeMs)?.index ?? 0;
}

function addMark(marks: Mark[], atMs: number, index: number, { log }: Step['after']): void {
  if (index <= (marks.at(-1)?.index ?? 0)) return;
  marks.push({ atMs, index, term: log[index - 1]?.term ?? 0 });
  while ((marks[1]?.atMs ?? atMs) < atMs - CATCH_UP_MS_MAX) marks.shift();
}
