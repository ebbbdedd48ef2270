/** Finds what has happened to each node between two observations of a cluster, and words it for the outcome line. */

import type { ClusterView, LinkView } from '../../cluster/view.ts';
import { isLinkCut } from '../majorities.ts';
import { isVoter } from '../queries.ts';
import type { NodeFault, NodeSummary } from '../state/dashboard-state.ts';

const LIST_FORMAT = new Intl.ListFormat('en-GB');
/** The outcome line has room for this many changes of each node. */
const NODE_CHANGES_MAX = 2;
const NAMED_NODES_MAX = 3;

/** The singular and the plural of each change. The verb of a link is followed by the nodes at its other end. */
const VERBS = {
  crashed: ['crashed', 'crashed'],
  stopped: ['stopped', 'stopped'],
  conflict: ['stopped because of a conflict', 'stopped because of a conflict'],
  restarted: ['restarted', 'restarted'],
  wiped: ['was wiped', 'were wiped'],
  frozen: ['froze', 'froze'],
  thawed: ['thawed', 'thawed'],
  cutOff: ['was cut off', 'were cut off'],
  reconnected: ['was reconnected', 'were reconnected'],
  diskSlow: ['got a slow disk', 'got slow disks'],
  diskFast: ['has a fast disk again', 'have fast disks again'],
  diskFull: ['ran out of disk space', 'ran out of disk space'],
  diskFreed: ['has disk space again', 'have disk space again'],
  diskFailing: ['got a failing disk', 'got failing disks'],
  diskExhausted: ['became unable to write', 'became unable to write'],
  diskWorking: ['has a working disk again', 'have working disks again'],
  clockFast: ['got a fast clock', 'got fast clocks'],
  clockSlow: ['got a slow clock', 'got slow clocks'],
  clockGaining: ['got a clock that gains time', 'got clocks that gain time'],
  clockLosing: ['got a clock that loses time', 'got clocks that lose time'],
  clockNormal: ['has a normal clock again', 'have normal clocks again'],
  linkCut: ['lost the link to', 'lost the links to'],
  linkLossy: ['got a lossy link to', 'got lossy links to'],
  linkSlow: ['got a slow link to', 'got slow links to'],
  linkHealed: ['regained a healthy link to', 'regained healthy links to'],
  removed: ['was removed', 'were removed'],
  becameVoter: ['became a voter', 'became voters'],
  becameLearner: ['joined as a learner', 'joined as learners'],
  lostVote: ['is a learner again', 'are learners again'],
} as const;

type ChangeKind = keyof typeof VERBS;
const MEMBER_CHANGES: ReadonlySet<ChangeKind> = new Set(['removed', 'becameVoter', 'becameLearner', 'lostVote']);
type FaultChanges = Readonly<Record<'begins' | 'ends', ChangeKind>>;

/**
 * How each fault begins and ends. A `consequence` follows from another fault or from a repair. A `link` fault stands
 * for any number of links, so its changes are found in the links themselves.
 */
const CHANGES_BY_FAULT: Readonly<Record<NodeFault, FaultChanges | 'consequence' | 'link'>> = {
  crashed: { begins: 'crashed', ends: 'restarted' },
  stopped: { begins: 'stopped', ends: 'restarted' },
  conflict: { begins: 'conflict', ends: 'restarted' },
  frozen: { begins: 'frozen', ends: 'thawed' },
  isolated: { begins: 'cutOff', ends: 'reconnected' },
  minority: { begins: 'cutOff', ends: 'reconnected' },
  'lacks C-old': { begins: 'cutOff', ends: 'reconnected' },
  'lacks C-new': { begins: 'cutOff', ends: 'reconnected' },
  'disk slow': { begins: 'diskSlow', ends: 'diskFast' },
  'disk full': { begins: 'diskFull', ends: 'diskFreed' },
  'disk failing': { begins: 'diskFailing', ends: 'diskWorking' },
  'disk failed': { begins: 'stopped', ends: 'restarted' },
  'disk exhausted': { begins: 'diskExhausted', ends: 'diskWorking' },
  'clock fast': { begins: 'clockFast', ends: 'clockNormal' },
  'clock slow': { begins: 'clockSlow', ends: 'clockNormal' },
  'clock gaining': { begins: 'clockGaining', ends: 'clockNormal' },
  'clock losing': { begins: 'clockLosing', ends: 'clockNormal' },
  'link cut': 'link',
  'lossy link': 'link',
  'slow link': 'link',
  starting: 'consequence',
  'no contact': 'consequence',
  'no member': 'consequence',
  'no answer': 'consequence',
  full: 'consequence',
  disputed: 'consequence',
};

interface Change {
  readonly kind: ChangeKind;
  /** The nodes to which the changed links lead. It is empty for a change of the node itself. */
  readonly peerIds: readonly number[];
}

/** What has happened to each node that has changed, in order. */
export type ChangesById = ReadonlyMap<number, readonly Change[]>;

interface Situation extends Pick<ClusterView, 'term' | 'links'> {
  readonly nodes: readonly NodeSummary[];
}

export function listChanges(before: Situation, after: Situation): ChangesById {
  const ids = [...new Set([...before.nodes, ...after.nodes].map((node) => node.id))];
  const changesById = new Map<number, readonly Change[]>();
  for (const id of ids) {
    const changes = ids.flatMap((peerId): readonly Change[] => {
      const kind = findLinkChange(before, after, id, peerId);
      return kind === undefined ? [] : [{ kind, peerIds: [peerId] }];
    });
    const kind = findNodeChange(before, after, id);
    if (kind !== undefined) changes.push({ kind, peerIds: [] });
    if (changes.length > 0) changesById.set(id, changes);
  }
  return changesById;
}

/** Appends later changes to earlier ones. Only the last changes of each node are kept. */
export function mergeChanges(earlier: ChangesById | undefined, later: ChangesById): ChangesById {
  const merged = new Map(earlier);
  for (const [id, changes] of later) {
    for (const change of changes) merged.set(id, appendChange(merged.get(id) ?? [], change));
  }
  return merged;
}

function appendChange(changes: readonly Change[], change: Change): readonly Change[] {
  const last = changes.at(-1);
  const includesLast = last?.kind === change.kind || (last?.kind === 'crashed' && change.kind === 'wiped');
  if (last === undefined || !includesLast) return [...changes, change].slice(-NODE_CHANGES_MAX);

  const peerIds = [...new Set([...last.peerIds, ...change.peerIds])].toSorted((a, b) => a - b);
  return [...changes.slice(0, -1), { kind: change.kind, peerIds }];
}

function findNodeChange(before: Situation, after: Situation, id: number): ChangeKind | undefined {
  const old = before.nodes.find((each) => each.id === id);
  const node = findMember(after, id);
  const faultChange = old && node && findFaultChange(old, node);
  // A new configuration can give one side of a partition its majority, or take it away, while no link changes.
  const isOfPartition = faultChange === 'cutOff' || faultChange === 'reconnected';
  const isOnlyByConfig =
    isOfPartition &&
    node?.faults.includes('isolated') === old?.faults.includes('isolated') &&
    hasSameCuts(before, after, id);
  if (faultChange !== undefined && !isOnlyByConfig) return faultChange;

  // In term 0 no configuration is known, and every node counts as a voter.
  const hasMembers = before.term > 0 && after.term > 0;
  const [oldMembership, membership] = [classifyMembership(old), classifyMembership(node)];
  if (!hasMembers || membership === oldMembership) return undefined;
  // The next leader has overwritten C-old,new.
  return oldMembership === 'becameVoter' && membership === 'becameLearner' ? 'lostVote' : membership;
}

function hasSameCuts(before: Situation, after: Situation, id: number): boolean {
  const peers = after.nodes.filter((peer) => findMember(before, peer.id) !== undefined);
  return peers.every((peer) => isLinkCut(before.links, id, peer.id) === isLinkCut(after.links, id, peer.id));
}

/** Returns the change by which a node gets its present role in the configuration. */
function classifyMembership(node: NodeSummary | undefined): ChangeKind {
  if (node === undefined || node.memberRole === 'none') return 'removed';
  return isVoter(node) ? 'becameVoter' : 'becameLearner';
}

function findFaultChange(old: NodeSummary, node: NodeSummary): ChangeKind | undefined {
  if (node.role === 'down' && node.term === 0 && old.term > 0) return 'wiped';

  const begun = listOwnFaults(node).find(({ begins }) => !hasFault(old, begins));
  if (begun !== undefined) return begun.begins;
  const ended = listOwnFaults(old).find(({ begins }) => !hasFault(node, begins));
  if (ended !== undefined) return ended.ends;

  // A node may go down and come back between two observations.
  const hasNewThread = old.threadId !== undefined && node.threadId !== undefined && old.threadId !== node.threadId;
  return hasNewThread ? 'restarted' : undefined;
}

function findLinkChange(before: Situation, after: Situation, from: number, to: number): ChangeKind | undefined {
  const old = findLink(before, from, to);
  const link = findLink(after, from, to);
  const isSame = old?.blocked === link?.blocked && old?.loss === link?.loss && old?.delayMs === link?.delayMs;
  if (isSame || [from, to].some((id) => explainsLinkChanges(before, after, id))) return undefined;

  if (link === undefined) return 'linkHealed';
  if (link.blocked) return 'linkCut';
  return link.loss > 0 ? 'linkLossy' : 'linkSlow';
}

/** The links of a node that joins, leaves, is cut off or is reconnected need no mention of their own. */
function explainsLinkChanges(before: Situation, after: Situation, id: number): boolean {
  const old = findMember(before, id);
  const node = findMember(after, id);
  return old === undefined || node === undefined || hasFault(old, 'cutOff') !== hasFault(node, 'cutOff');
}

function findLink({ links }: Situation, from: number, to: number): LinkView | undefined {
  return links.find((link) => link.from === from && link.to === to);
}

function findMember({ nodes }: Situation, id: number): NodeSummary | undefined {
  return nodes.find((node) => node.id === id && node.memberRole !== 'none');
}

function listOwnFaults({ faults }: NodeSummary): readonly FaultChanges[] {
  return faults.map((fault) => CHANGES_BY_FAULT[fault]).filter((changes) => typeof changes !== 'string');
}

function hasFault(node: NodeSummary, beginning: ChangeKind): boolean {
  return listOwnFaults(node).some(({ begins }) => begins === beginning);
}

/** Lists the members without a fault that have changed, or to which a link was healed. They should catch up. */
export function listRepairedIds(changesById: ChangesById, nodes: readonly NodeSummary[]): readonly number[] {
  const healedLinks = [...changesById.values()].flat().filter(({ kind }) => kind === 'linkHealed');
  const affectedIds = new Set([...changesById.keys(), ...healedLinks.flatMap(({ peerIds }) => peerIds)]);
  return nodes
    .filter(({ id, memberRole }) => affectedIds.has(id) && memberRole !== 'none')
    .filter(({ faults }) => faults.every((fault) => CHANGES_BY_FAULT[fault] === 'consequence'))
    .map(({ id }) => id);
}

export function isChangeOfMembers(changesById: ChangesById): boolean {
  return changesById.size > 0 && [...changesById.values()].flat().every(({ kind }) => MEMBER_CHANGES.has(kind));
}

export function hasSeveralChanges(changesById: ChangesById): boolean {
  const changes = [...changesById.values()].flat();
  return changes.length > 1 || changes.some(({ peerIds }) => peerIds.length > 1);
}

/** Returns a text such as `Leader n1 and n2 crashed; n3 was cut off`. */
export function describeChanges(changesById: ChangesById, leader: number, nodeCount: number): string {
  // Nodes with the same changes share a clause, and the leader comes first.
  const clauses = new Map<string, { readonly ids: readonly number[]; readonly changes: readonly Change[] }>();
  const rank = (id: number): number => (id === leader ? 0 : id);
  for (const [id, changes] of [...changesById].toSorted(([a], [b]) => rank(a) - rank(b))) {
    const key = JSON.stringify(changes);
    clauses.set(key, { ids: [...(clauses.get(key)?.ids ?? []), id], changes });
  }

  return Array.from(clauses.values(), ({ ids, changes }) => {
    const names = `${ids[0] === leader ? 'Leader ' : ''}${formatNodeList(ids)}`;
    const subject = ids.length > 1 && ids.length === nodeCount ? `All ${nodeCount} nodes` : names;
    return `${subject} ${changes.map((change) => formatVerb(change, ids.length)).join(' and ')}`;
  }).join('; ');
}

function formatVerb({ kind, peerIds }: Change, subjectCount: number): string {
  const [singular, plural] = VERBS[kind];
  const verb = subjectCount > 1 || peerIds.length > 1 ? plural : singular;
  return peerIds.length === 0 ? verb : `${verb} ${nameOrCountNodes(peerIds)}`;
}

/** Returns a text such as `n1, n2 and n3`, or `4 nodes`. */
export function nameOrCountNodes(ids: readonly number[]): string {
  return ids.length > NAMED_NODES_MAX ? `${ids.length} nodes` : formatNodeList(ids);
}

function formatNodeList(ids: readonly number[]): string {
  return LIST_FORMAT.format(ids.map((id) => `n${id}`));
}
