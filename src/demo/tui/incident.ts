/**
 * Derives the outcome of a fault or a repair from consecutive observations of a cluster. Like the tour, it never learns which
 * command was given. The state is immutable, so a simulated run can continue from an earlier one.
 */
import type { ClusterView } from '../../cluster/view.ts';
import { countUpVoters, type NodeSummary } from './dashboard-state.ts';
import type { EventText } from './event-text.ts';
import { isVoter } from './queries.ts';
import { wrap } from './text.ts';

/** Nothing is concluded this soon after a change, because the nodes have not felt it yet, and more changes may belong to it. */
const SETTLE_MS = 500;
/** An outcome must fit in two rows of this width. If it does not, its cause is abridged, because its end matters most. */
const SMALL_SCREEN_COLUMNS = 77;
/** How each fault begins and ends. The faults of disks, clocks and links are worded by {@link describeFault}. */
const VERBS: Readonly<Record<string, readonly [begins: string, ends: string]>> = {
  crashed: ['crashed', 'restarted'],
  stopped: ['stopped', 'restarted'],
  'disk failed': ['stopped', 'restarted'],
  frozen: ['froze', 'thawed'],
  'cut off': ['was cut off', 'was reconnected'],
};
/** These states are consequences of a fault or of a repair, not new ones. */
const CONSEQUENCES: ReadonlySet<string> = new Set(['starting', 'no contact', 'no member']);
const LIST_FORMAT = new Intl.ListFormat('en-GB');

export interface Outcome extends EventText {
  /** A `stalled` outcome says why the cluster does not work. It is replaced if the cluster recovers by itself. */
  readonly stage: 'waiting' | 'stalled' | 'final';
}

export interface Observation extends Pick<ClusterView, 'atMs' | 'leader' | 'term' | 'quorum' | 'links'> {
  readonly nodes: readonly NodeSummary[];
  /** The nodes whose storage works. */
  readonly writableNodes: readonly NodeSummary[];
  /** Whether the nodes report that a majority follows the leader. They may not have noticed a partition yet. */
  readonly hasWorkingLeader: boolean;
  /** After this time, a leader without a majority has stepped down, and a majority has elected a leader. */
  readonly patienceMs: number;
}

/** The changes that share one outcome, such as the five crashes of a power cut. */
interface Incident {
  /** The leader before the first change, or 0. */
  readonly oldLeader: number;
  /** The time of the first change of the old leader, or else of the first change at all. An election is timed from it. */
  readonly startMs: number;
  readonly lastChangeMs: number;
  /** What has happened to each node, in order. */
  readonly verbsById: ReadonlyMap<number, readonly string[]>;
}

export interface IncidentState {
  readonly last: Observation;
  /** The latest leadership. It lasts while its node is frozen. */
  readonly leadership: { readonly id: number; readonly term: number; readonly sinceMs: number } | undefined;
  /** The latest time at which something changed or a node was starting. Patience counts from it, so a slow machine is no stall. */
  readonly busyMs: number;
  readonly incident: Incident | undefined;
  readonly outcome: Outcome | undefined;
}

/** Returns the sentences that follow the one about a working leader, or undefined while they are not known yet. */
type Conclude = (state: IncidentState, isNewLeader: boolean) => EventText | undefined;

/** Returns the state after an observation. `previous` is undefined for the first one. */
export function observeIncident(
  previous: IncidentState | undefined,
  now: Observation,
  conclude: Conclude,
): IncidentState {
  const { atMs, leader, term, nodes } = now;
  const last = previous?.last ?? now;
  let { leadership, incident, outcome, busyMs = atMs } = previous ?? {};
  if (nodes.some(({ id, role }) => id === leadership?.id && role !== 'leader')) leadership = undefined;
  const isElected = leader !== 0 && (leader !== leadership?.id || term !== leadership.term);
  if (isElected) leadership = { id: leader, term, sinceMs: atMs };
  if (isElected || nodes.some(({ state }) => state === 'starting')) busyMs = atMs;
  const isOpen = outcome !== undefined && outcome.stage !== 'final';
  const changes = listChanges(last, now);
  // A final outcome names the leader, so it must not outlast that leadership.
  if (changes.size > 0 || (!isOpen && last.leader !== 0 && (leader !== last.leader || term !== last.term))) {
    // A fault of a leader that has only just taken over begins a new incident, so that two elections are not timed as one.
    const hitsNewLeader = changes.has(last.leader) && (previous?.leadership?.sinceMs ?? 0) > (incident?.startMs ?? 0);
    const earlier = outcome?.stage === 'waiting' && !hitsNewLeader ? incident : undefined;
    incident = addChanges(earlier, changes, last.leader, atMs);
    [busyMs, outcome] = [atMs, undefined];
  }
  const state = { last: now, leadership, busyMs, incident, outcome };
  if (incident === undefined || outcome?.stage === 'final') return state;
  const { text, ...rest } = describeEffect(state, incident, conclude);
  const fullText = `${describeCause(incident, nodes.length)}. ${text}`.trim();
  const shortText = `Several changes hit ${incident.verbsById.size} nodes. ${text}`.trim();
  const isTooLong = incident.verbsById.size > 1 && wrap(fullText, SMALL_SCREEN_COLUMNS, 3).length > 2;
  return { ...state, outcome: { ...rest, text: isTooLong ? shortText : fullText } };
}

function addChanges(
  earlier: Incident | undefined,
  changes: ReadonlyMap<number, string>,
  leader: number,
  atMs: number,
): Incident {
  const oldLeader = earlier?.oldLeader ?? leader;
  const verbsById = new Map(earlier?.verbsById);
  const isFirstOfLeader = changes.has(oldLeader) && !verbsById.has(oldLeader) && leader === oldLeader;
  // There is room for only the last two changes of each node.
  for (const [id, verb] of changes) verbsById.set(id, [...(verbsById.get(id) ?? []), verb].slice(-2));
  return { oldLeader, startMs: isFirstOfLeader ? atMs : (earlier?.startMs ?? atMs), lastChangeMs: atMs, verbsById };
}

/** Returns a verb for each node that has changed. */
function listChanges(before: Observation, after: Observation): ReadonlyMap<number, string> {
  const changes = new Map<number, string>();
  // In term 0 no configuration is known, and every node counts as a voter.
  const hasMembers = before.term > 0 && after.term > 0;
  for (const id of new Set([...before.nodes, ...after.nodes].map((node) => node.id))) {
    const [old, node] = [before, after].map(({ nodes }) => nodes.find((each) => each.id === id));
    const membershipVerb = describeMembership(node);
    if (hasMembers && membershipVerb !== describeMembership(old)) changes.set(id, membershipVerb);
    const verb = old && node && node.memberRole !== 'none' ? describeNodeChange(old, node) : undefined;
    if (verb !== undefined) changes.set(id, verb);
  }
  return changes;
}

/** Returns the verb for a node that has just got its present role in the configuration. */
function describeMembership(node: NodeSummary | undefined): string {
  if (node === undefined || node.memberRole === 'none') return 'was removed';
  return isVoter(node) && node.memberRole !== 'joining' ? 'became a voter' : 'joined as a learner';
}

function describeNodeChange(old: NodeSummary, node: NodeSummary): string | undefined {
  if (node.role === 'down' && node.term === 0 && old.term > 0) return 'was wiped';
  const [oldFaults, faults] = [listFaults(old), listFaults(node)];
  const begun = faults.find((fault) => !oldFaults.includes(fault));
  if (begun !== undefined) return VERBS[begun]?.[0] ?? `got ${describeFault(begun)}`;
  const ended = oldFaults.find((fault) => !faults.includes(fault));
  if (ended !== undefined) return VERBS[ended]?.[1] ?? `got rid of ${describeFault(ended)}`;
  // A node may go down and come back between two observations.
  return old.threadId !== undefined && node.threadId !== undefined && old.threadId !== node.threadId
    ? 'restarted'
    : undefined;
}

/** Lists the faults that a node has been given, without their consequences. */
export function listFaults({ faults }: NodeSummary): readonly string[] {
  return faults
    .filter((fault) => !CONSEQUENCES.has(fault))
    .map((fault) => (fault === 'isolated' || fault === 'minority' ? 'cut off' : fault));
}

/** Turns the label `disk slow` into `a slow disk`. */
function describeFault(fault: string): string {
  return `a ${fault.replace(/^(disk|clock|link) (.*)/, '$2 $1')}`;
}

/** Returns a text such as `Leader n1 and n2 crashed`. */
function describeCause({ oldLeader, verbsById }: Incident, nodeCount: number): string {
  if (verbsById.size === 0) return `n${oldLeader} stopped leading`;
  const idsByVerbs = new Map<string, readonly number[]>();
  const rank = (id: number): number => (id === oldLeader ? 0 : id);
  for (const [id, verbs] of [...verbsById].toSorted(([a], [b]) => rank(a) - rank(b))) {
    // A wipe implies a crash, and a second `got` is not repeated.
    const text = [...new Set(verbs)]
      .join(' and ')
      .replace(/^crashed and (?=was wiped)|(?<=^got a .* and )got (?=a )/, '');
    idsByVerbs.set(text, [...(idsByVerbs.get(text) ?? []), id]);
  }
  return Array.from(idsByVerbs, ([verbs, ids]) => {
    const names = `${ids[0] === oldLeader ? 'Leader ' : ''}${formatNodeList(ids)}`;
    if (ids.length === 1) return `${names} ${verbs}`;
    return `${ids.length === nodeCount ? `All ${nodeCount} nodes` : names} ${verbs.replaceAll('was ', 'were ')}`;
  }).join('; ');
}

function describeEffect(state: IncidentState, incident: Incident, conclude: Conclude): Outcome {
  const { atMs, leader, quorum, links, writableNodes, hasWorkingLeader, patienceMs } = state.last;
  const leaderText = leader === 0 ? 'There is no leader' : `n${leader} leads, but has no working majority`;
  if (!hasWorkingLeader || countUpVoters(writableNodes, links, leader) < quorum) {
    // A stall says nothing about the acknowledged writes, because no leader can confirm them.
    const upCount = countUpVoters(writableNodes, links);
    const countText = upCount === 0 ? 'no node works' : `only ${upCount} can take part`;
    const reason = upCount < quorum ? `A majority is ${quorum}, and ${countText}.` : '';
    if (atMs - state.busyMs >= (leader === 0 && upCount < quorum ? SETTLE_MS : patienceMs))
      return { stage: 'stalled', tone: 'warning', text: `${leaderText}. ${reason}` };
    return { stage: 'waiting', tone: 'muted', text: leader === 0 ? 'Waiting for a leader …' : 'Watching …' };
  }
  const electionMs = (state.leadership?.sinceMs ?? 0) - incident.startMs;
  const isNewLeader = electionMs >= 0 && (electionMs > 0 || leader !== incident.oldLeader);
  const verb = incident.oldLeader === 0 || incident.oldLeader === leader ? 'was elected' : 'took over';
  const duration = electionMs < 100 ? 'under 0.1' : (electionMs / 1000).toFixed(1);
  const text = `n${leader} ${isNewLeader ? `${verb} in ${duration} s` : 'still leads'}.`;
  const conclusion = atMs - incident.lastChangeMs >= SETTLE_MS ? conclude(state, isNewLeader) : undefined;
  if (conclusion === undefined)
    return { stage: 'waiting', tone: 'muted', text: isNewLeader ? `${text} …` : 'Watching …' };
  return { stage: 'final', tone: conclusion.tone, text: `${text} ${conclusion.text}` };
}

/** Returns a text such as `n1, n2 and n3`. */
export function formatNodeList(ids: readonly number[]): string {
  return LIST_FORMAT.format(ids.map((id) => `n${id}`));
}
