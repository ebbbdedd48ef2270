/** The rules that must hold on every frame of the dashboard, whether or not the cluster has settled. */

import { stripVTControlCharacters } from 'node:util';
import { renderToString } from 'ink';
import { createElement } from 'react';
import { Header } from '../../../src/dashboard/components/header.tsx';
import type { DashboardState } from '../../../src/dashboard/state/dashboard-state.ts';

const RAFT_ROLES: ReadonlySet<string> = new Set(['leader', 'candidate', 'preCandidate', 'follower', 'learner']);

/** The first line of the header, as the user reads it. */
export interface HeaderLine {
  readonly health: string;
  /** The id of the leader, or 0 if the header names none. */
  readonly leader: number;
  readonly term: number;
  /** There is one count, or those of C-old and C-new. */
  readonly counts: readonly { readonly upCount: number; readonly voterCount: number }[];
  /** A joint configuration has no number for it, and this is then the smaller of its majorities. */
  readonly quorum: number;
}

export interface Frame extends DashboardState {
  readonly header: HeaderLine;
}

/** Drawing is expensive, so a header is drawn only once for the same data. */
const headerCache = new Map<string, HeaderLine>();

export function readFrame(dashboard: DashboardState): Frame {
  const { health, leader, term, voterCounts } = dashboard.summary;
  const key = JSON.stringify([health, leader, term, voterCounts]);
  const header = headerCache.get(key) ?? readHeader(dashboard);
  headerCache.set(key, header);
  return { ...dashboard, header };
}

/** Draws the header of a frame, and parses the text. */
function readHeader(dashboard: DashboardState): HeaderLine {
  const element = createElement(Header, { dashboard, width: 119, hasChart: true });
  const text = stripVTControlCharacters(renderToString(element, { columns: 120 }));
  const match =
    /oxide-kv +([A-Z ]+?) +leader (?:n(\d+)|\S+) +term (\d+) +(?:up|usable) (?:\d+\/\d+ +quorum (\d+)|C-old \d+\/\d+ +C-new \d+\/\d+)/.exec(
      text,
    );
  if (match === null) throw new Error(`Cannot parse the header:\n${text}`);
  const [line, health = '', leader = 0, term, quorum] = match;
  const counts = Array.from(line.matchAll(/(\d+)\/(\d+)/g), ([, up, all]) => ({
    upCount: Number(up),
    voterCount: Number(all),
  }));
  const smallestMajority = Math.min(...counts.map(({ voterCount }) => Math.floor(voterCount / 2) + 1));
  return { health, leader: Number(leader), term: Number(term), counts, quorum: Number(quorum ?? smallestMajority) };
}

/** Checks the frames of one cluster, in the order in which they are published. */
export class FrameRules {
  /** The thread that was shown as the leader of each term. */
  readonly #leaderThreadIds = new Map<number, number | undefined>();
  #hasLostData = false;

  /** Call this when a node is wiped. If it was the only member, terms start again and acknowledged writes are lost. */
  noteWipedLastMember(): void {
    this.#hasLostData = true;
  }

  listViolations(frame: Frame): readonly string[] {
    const { header, nodes, summary, selectedNodeId } = frame;
    const violations: string[] = [];
    const check = (isMet: boolean, violation: string): unknown => isMet || violations.push(violation);
    for (const { id, role, state, threadId, term, lastApplied, commitIndex, firstIndex, lastIndex } of nodes) {
      const isUp = state === 'running' || state === 'frozen';
      check(isUp || !RAFT_ROLES.has(role), `n${id} is ${state}, but has the role ${role}`);
      check(!isUp || role !== 'down', `n${id} is ${state}, but is drawn as down`);
      check((lastApplied ?? NaN) <= commitIndex, `n${id} has applied entries that are not committed`);
      check(commitIndex <= lastIndex, `n${id} has committed entries that it does not have`);
      check(firstIndex <= lastIndex + 1, `the log of n${id} ends before it begins`);
      if (role !== 'leader' || this.#hasLostData) continue;
      // A term has one leader (Election Safety, Raft §5.2), and a node restarts as a follower.
      const firstThreadId = this.#leaderThreadIds.get(term) ?? threadId;
      this.#leaderThreadIds.set(term, firstThreadId);
      check(
        threadId === firstThreadId,
        `n${id} leads term ${term} in thread ${threadId}, after thread ${firstThreadId}`,
      );
    }
    const leader = nodes.find(({ id }) => id === header.leader);
    check((header.health === 'NO LEADER') === (header.leader === 0), 'the health contradicts the leader');
    if (header.leader !== 0) {
      check(leader?.role === 'leader' && leader.state === 'running', "the header's leader is not a running leader");
      check(leader?.term === header.term, "the header's term is not that of its leader");
    }
    check(
      header.counts.every(({ upCount, voterCount }) => upCount <= voterCount),
      'more members are up than there are',
    );
    const lacksMajority =
      header.leader !== 0 && header.counts.some(({ upCount, voterCount }) => 2 * upCount <= voterCount);
    check((header.health === 'NO MAJORITY') === lacksMajority, 'the health contradicts the count of the voters');
    check(summary.verdict.tone !== 'bad' || this.#hasLostData, 'the history is said not to be linearizable');
    check(
      nodes.some(({ id }) => id === selectedNodeId),
      'the selected node is not shown',
    );
    return violations;
  }
}
