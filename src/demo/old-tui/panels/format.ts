/** Shared by the panels: formats for numbers, and nodes and their roles in a few words. */
import type { ClusterEvent, NodeStanding, NodeState, NodeStatus, NodeView } from '../../../cluster/view.ts';
import type { Line, Styled } from '../look.ts';
import type { ScreenView } from '../model.ts';
import type { State } from '../state.ts';
import { isLearner } from '../../../net/protocol.ts';

/** The state that a panel shows, and the width of its lines. */
export interface Area {
  readonly state: State;
  /** `state.view`, which is defined here. */
  readonly view: ScreenView;
  readonly cells: number;
}

/** The content of a panel. The caller decides how many of the lines are visible. */
export interface Panel {
  readonly title: string;
  readonly note: Line;
  readonly lines: readonly Line[];
}

/** `12.480`: seconds with milliseconds, as on every event line. */
export function seconds(ms: number): string {
  return (ms / 1000).toFixed(3);
}

/** `85ms`, `1.9s`, `2m05s`, `3h07m`: a duration in at most six characters. */
export function duration(ms: number): string {
  const safe = Number.isFinite(ms) ? Math.max(0, ms) : 0;
  if (safe < 1000) return `${Math.round(safe)}ms`;
  const total = safe / 1000;
  if (total < 100) return `${(Math.floor(total * 10) / 10).toFixed(1)}s`;
  const minutes = Math.floor(total / 60);
  return minutes < 100
    ? `${minutes}m${two(total % 60)}s`
    : `${Math.floor(minutes / 60)}h${two(minutes % 60)}m`;
}

function two(n: number): string {
  return String(Math.floor(n)).padStart(2, '0');
}

/** `812`, `4.1K`, `3.0M`: bytes. */
export function bytes(count: number): string {
  if (count < 1000) return String(count);
  const units = ['K', 'M', 'G', 'T'];
  let value = count / 1024;
  let unit = 0;
  while (value >= 999.5 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${value < 10 ? value.toFixed(1) : Math.round(value)}${units[unit] ?? ''}`;
}

/** `n3`; `-` for 0, which is no node. */
export function nodeName(id: number): string {
  return id === 0 ? '-' : `n${id}`;
}

/** The node with this id; undefined for 0, which is no node. */
export function nodeIn({ nodes }: Pick<ScreenView, 'nodes'>, id: number): NodeView | undefined {
  return nodes.find((node) => node.id === id);
}

/** `›n3` for the selected node, ` n3` for others, in at least `cells`. */
export function nodeMark(id: number, selected: number, cells = 0): Styled {
  return [`${id === selected ? '›' : ' '}n${id}`.padEnd(cells), id === selected ? 'accent' : 'plain'];
}

/** `n1 n2 n4`. */
export function namesOf(ids: readonly number[]): string {
  return ids.map(nodeName).join(' ');
}

/** Events that follow from an act of the user and are not acts themselves. */
const CONSEQUENCES: ReadonlySet<string> = new Set(['ports', 'fork', 'begin']);

/** The subject of an event: a node, the user, or `-` for neither. */
export function subjectOf(event: Pick<ClusterEvent, 'node' | 'level' | 'kind'>): string {
  if (event.node > 0) return `n${event.node}`;
  return event.level === 0 && !CONSEQUENCES.has(event.kind) ? 'user' : '-';
}

/** The role of a node: its state if it does not run, and its standing if it is a follower. */
const ROLES: Readonly<
  Record<
    Exclude<NodeState, 'running'> | Exclude<NodeStatus['raft']['role'], 'follower'> | NodeStanding,
    Styled
  >
> = {
  crashed: ['✕ crashed', 'bad'],
  stopped: ['✕ stopped', 'bad'],
  frozen: ['‖ frozen', 'warn'],
  starting: ['○ starting', 'dim'],
  leader: ['★ LEADER', 'good'],
  candidate: ['◐ candidate', 'warn'],
  preCandidate: ['◇ pre-vote', 'warn'],
  voter: ['○ follower', 'plain'],
  learner: ['☆ learner', 'accent'],
  promoting: ['☆ promoting', 'accent'],
  joining: ['△ joining', 'accent'],
  leaving: ['▽ leaving', 'warn'],
  none: ['□ outside', 'dim'],
};

/** The role as a sign and a word; the state of a node that does not run. */
export function roleOf({ state, standing, status }: NodeView): Styled {
  if (state !== 'running') return ROLES[state];
  if (status === undefined) return ROLES.starting;
  return ROLES[status.raft.role === 'follower' ? standing : status.raft.role];
}

/** The disk as the node reports it. */
const STORAGE_MARKS: Readonly<Record<NodeStatus['storage'], Styled>> = {
  ok: ['', 'plain'],
  full: ['DISK FULL', 'warn'],
  short: ['CANNOT WRITE', 'warn'],
  failed: ['DISK FAILED', 'bad'],
};

/**
 * Short labels for a node: its membership status unless the role shows it, the progress of a learner, faults of
 * links, disk and clock in capitals, and a leader's transfer or lease.
 */
export function marksOf(node: NodeView, leader: NodeView | undefined): readonly Styled[] {
  const { status, hardware, cut } = node;
  const { disk, clock } = hardware;
  const storage = STORAGE_MARKS[status?.storage ?? 'ok'];
  const marks: readonly Styled[] = [
    [standingMark(node), 'warn'],
    [learnsText(node, leader), 'accent'],
    [cut ? 'CUT OFF' : '', 'warn'],
    // A fault that the node has noticed itself says more than the injected one.
    storage[0] === '' && disk !== 'healthy' ? [`DISK ${disk.toUpperCase()}`, 'warn'] : storage,
    [clock === 'right' ? '' : `CLOCK ${clock.toUpperCase()}`, 'warn'],
    leadMark(node),
  ];
  return marks.filter(([text]) => text !== '');
}

/** The target of a leadership transfer, or `lease` if the leader has one. A frozen leader still believes that it leads. */
function leadMark({ state, status }: NodeView): Styled {
  if (state === 'frozen' && status?.raft.role === 'leader') return ['leads', 'warn'];
  if (state !== 'running' || status === undefined) return ['', 'plain'];
  if (status.raft.transferTo !== 0) return [`to ${nodeName(status.raft.transferTo)}`, 'accent'];
  return [status.local.leaseMs > 0 ? 'lease' : '', 'good'];
}

/** Empty for a plain voter. */
function standingMark({ standing, state, status }: NodeView): string {
  const isShown = state === 'running' && status?.raft.role === 'follower';
  // A node that starts may not be added yet.
  const isNew = standing === 'none' && state === 'starting';
  if (standing === 'voter' || isShown || isNew) return '';
  return standing === 'none' ? 'OUTSIDE' : standing.toUpperCase();
}

/** The share of the leader's log that a learner has: `learns 80 %`; empty for other nodes. */
function learnsText(node: NodeView, leader: NodeView | undefined): string {
  if (node.state !== 'running' || !isLearner(node.standing)) return '';
  const peer = leader?.status?.raft.peers.find(({ id }) => id === node.id);
  if (peer === undefined) return '';
  if (peer.mode === 'snapshot') return 'learns by snapshot';
  const last = leader?.status?.raft.last.index ?? 0;
  const percent = last === 0 ? 100 : Math.min(100, Math.floor((100 * peer.match) / last));
  return `learns ${percent} %`;
}

/** A bar of `cells`, filled to `share`, 0 to 1. More than 1 fills it; NaN and Infinity leave it empty. */
export function shareBar(share: number, cells: number): string {
  const full = Number.isFinite(share) ? Math.round(Math.max(0, Math.min(1, share)) * cells) : 0;
  return '▓'.repeat(full) + '░'.repeat(Math.max(0, cells - full));
}
