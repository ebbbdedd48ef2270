/** Finds the steps of Figure 8 of the paper in a run of the level "Figure 8". Only the trace is read. */

import { majority } from '../../raft/quorum.ts';
import type { LogEntry, ServerState, Trace } from '../../sim/trace/trace.ts';
import { formatInlineCode } from './diagram-steps.ts';
import { findEntry, hasEntry, isLeading } from './run-history.ts';

export const FIGURE_8_NAME = 'figure-8';
/** The index at which the entries of two leaders compete. */
const CONTESTED_INDEX = 2;

/** The servers at one step of the figure. */
export interface FigureStep {
  /** The letter that the step has in the paper. */
  readonly letter: 'a' | 'b' | 'c' | 'd' | 'e';
  readonly caption: string;
  readonly servers: readonly ServerState[];
  /** The entries that have overwritten those of the previous step, by the id of their server. */
  readonly overwritingEntries?: ReadonlyMap<number, readonly LogEntry[]>;
}

/** The servers in one frame of the trace, and a leader among them. */
interface Moment {
  readonly leader: ServerState;
  readonly servers: readonly ServerState[];
}

/** Returns the steps that the run has reached. Steps (d) and (e) are the two possible sequels of (c). */
export function listFigureSteps(trace: Trace): readonly FigureStep[] {
  const moments = trace.flatMap(({ servers }) => servers.filter(isLeading).map((leader) => ({ leader, servers })));
  const a = moments.find((moment) => countCopies(moment, findContested(moment)) > 1);
  const oldEntry = findContested(a);
  if (a === undefined || oldEntry === undefined) return [];
  const command = formatInlineCode(oldEntry.command);
  const steps = [createStep('a', a, `has ${command} on ${countCopies(a, oldEntry)} servers.`)];

  const b = moments.find((moment) => (findContested(moment)?.term ?? 0) > oldEntry.term);
  const rivalEntry = findContested(b);
  if (b === undefined || rivalEntry === undefined) return steps;
  steps.push(createStep('b', b, `appends ${formatInlineCode(rivalEntry.command)} at the same index.`));

  const isOnMajority = (moment: Moment, entry: LogEntry | undefined): boolean =>
    countCopies(moment, entry) >= majority(moment.servers.length);
  const replicatedMoments = moments
    .filter(({ leader }) => leader.currentTerm > rivalEntry.term && hasEntry(leader, oldEntry))
    .filter((moment) => isOnMajority(moment, oldEntry));
  const isSafe = (moment: Moment): boolean =>
    moment.leader.log.some((entry) => entry.term > rivalEntry.term && isOnMajority(moment, entry));
  const c = replicatedMoments.findLast((moment) => !isSafe(moment));
  if (c !== undefined) {
    const verdict = c.leader.commitIndex >= oldEntry.index ? 'and has **committed** it' : 'still uncommitted';
    steps.push(createStep('c', c, `has ${command} on ${countCopies(c, oldEntry)} servers, ${verdict}.`));
  }

  const d = moments.findLast(({ leader }) => leader.currentTerm > rivalEntry.term && hasEntry(leader, rivalEntry));
  const overwritten = c?.servers.filter((each, i) => hasEntry(each, oldEntry) && hasEntry(d?.servers[i], rivalEntry));
  if (d !== undefined && overwritten !== undefined && overwritten.length > 0) {
    const overwritingEntries = new Map(overwritten.map(({ id }) => [id, [rivalEntry]]));
    steps.push({ ...createStep('d', d, `**overwrites** ${command}.`), overwritingEntries });
  }

  const e = replicatedMoments.findLast(isSafe);
  if (e !== undefined) steps.push(createStep('e', e, `secures ${command} with a newer entry.`));
  return steps;
}

/** Returns the entry that the leader has at the contested index. */
function findContested(moment: Moment | undefined): LogEntry | undefined {
  return findEntry(moment?.leader, CONTESTED_INDEX);
}

function countCopies({ servers }: Moment, entry: LogEntry | undefined): number {
  return servers.filter((server) => entry !== undefined && hasEntry(server, entry)).length;
}

function createStep(letter: FigureStep['letter'], { leader, servers }: Moment, predicate: string): FigureStep {
  return { letter, servers, caption: `In term ${leader.currentTerm}, n${leader.id} ${predicate}` };
}
