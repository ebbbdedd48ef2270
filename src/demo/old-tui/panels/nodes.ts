/** The nodes: as cards if there is room, otherwise as a table. */
import type { NodeStatus, NodeView } from '../../../cluster/view.ts';
import { box, lineWidth, packed, type Line, type Styled } from '../look.ts';
import { fit, wrap } from '../text.ts';
import {
  bytes,
  duration,
  marksOf,
  nodeIn,
  nodeMark,
  nodeName,
  roleOf,
  shareBar,
  type Area,
} from './format.ts';

type Peers = NodeStatus['raft']['peers'];

const MODES: Readonly<Record<Peers[number]['mode'], string>> = {
  probe: 'probe',
  replicate: 'repl',
  snapshot: 'snap',
};

/** Lines above a leader's followers. */
const FACT_ROWS = 6;
/** `running 12.4s`. */
const LIFE_CELLS = 13;

/** The card of `node` with `rows` lines: six facts, then a leader's followers, or the reason why the node is down. */
export function cardLines(node: NodeView, { state, view, cells }: Area, rows: number): readonly Line[] {
  const inner = cells - 2;
  const { status } = node;
  const life = packed([...marksOf(node, nodeIn(view, view.leader)), lifePart(node)], inner, ', ');
  const facts = status === undefined ? [] : factLines(node, status, inner);
  // Unusual facts may take a second line from the others.
  const above = [...facts.slice(0, FACT_ROWS - life.length), ...life];
  const below =
    node.state === 'running' && status?.raft.role === 'leader'
      ? peerLines(status.raft.peers, inner)
      : detailLines(node, inner, rows - 2 - above.length);
  const title = [`n${node.id} `, roleOf(node)];
  const note: Line =
    status === undefined ? [] : [[`T${status.raft.term}`, { term: status.raft.term }], ` ${node.group}`];
  return box({ title, note, isFocused: node.id === state.selected }, [...above, ...below], cells, rows);
}

function factLines(node: NodeView, status: Required<NodeStatus>, cells: number): readonly Line[] {
  const { vote, leader, first, last, commit, applied } = status.raft;
  return [
    [`vote ${nodeName(vote).padEnd(4)} lead ${nodeName(leader)}`],
    [`log ${last.index < first ? 'empty' : `${first}-${last.index}`}`],
    [`commit ${commit} apply ${applied}`],
    timerLine(node, status, cells),
    [`wal ${bytes(status.walBytes)}`],
  ];
}

function timerLine(node: NodeView, status: Required<NodeStatus>, cells: number): Line {
  if (node.state !== 'running' || status.storage === 'failed') return [['timer stopped', 'dim']];
  if (neverStands(node)) return [['is not a voter', 'dim']];
  const label = status.raft.role === 'leader' ? 'hb ' : 'tmo';
  return [`${label} ${timerText(status.local, Math.max(4, Math.min(20, cells - 11)))}`];
}

/** The time until the timer fires, after a bar that is full when the timer is set. */
function timerText({ timerMs, timerTotalMs }: Required<NodeStatus>['local'], barCells: number): string {
  return `${shareBar(timerMs / timerTotalMs, barCells)} ${duration(timerMs).padStart(6)}`;
}

/** Only voters become candidates: the timer of any other node has no effect (thesis §4.2.1). */
function neverStands({ standing, status }: NodeView): boolean {
  return status?.raft.role === 'follower' && ['learner', 'promoting', 'none'].includes(standing);
}

/** `running 12.4s`. */
function lifePart(node: NodeView): Styled {
  const [, style] = roleOf(node);
  const isUnusual = style === 'bad' || style === 'warn';
  return [`${node.state} ${duration(node.stateMs)}`, isUnusual ? style : 'dim'];
}

/** A line for each follower, with the words `match` and `next` if they fit. */
function peerLines(peers: Peers, cells: number): readonly Line[] {
  const lines = (textOf: (peer: Peers[number]) => string): readonly Line[] =>
    peers.map((peer) => [textOf(peer), [MODES[peer.mode], peer.mode === 'replicate' ? 'dim' : 'warn']]);
  const long = lines(({ id, match, next }) => `n${id} match ${match} next ${next} `);
  const fits = long.every((line) => lineWidth(line) <= cells);
  return fits ? long : lines(({ id, match, next }) => `n${id} ${match}→${next} `);
}

function detailLines({ reason, status }: NodeView, cells: number, rows: number): readonly Line[] {
  if (reason !== '') return wrap(reason, cells, Math.max(1, rows)).map((text) => [[text, 'dim']]);
  if (status === undefined) return [];
  const facts = [`keys ${status.keys}`];
  if (status.snapshotIndex > 0) facts.push(`snapshot to ${status.snapshotIndex}`);
  return facts.map((text) => [[text, 'dim']]);
}

/** A column of the table. */
interface Column {
  readonly heading: string;
  /** Includes the gap after it. */
  readonly cells: number;
  readonly part: (node: NodeView) => Styled;
}

/** The columns that are dropped if the state of a node does not fit after them, the least important first. */
const OPTIONAL_COLUMNS = ['timer', 'vote', 'grp', 'commit/last', 'term'];

/** A table: a heading, and a line for each node. A node's labels, such as its faults, are never clipped. */
export function tableLines(area: Area): readonly Line[] {
  const { view, cells } = area;
  const leader = nodeIn(view, view.leader);
  const marks = view.nodes.map((node) => marksOf(node, leader));
  const marksCells = Math.max(...marks.map((parts) => lineWidth(oneLine(parts, Infinity))));
  const columns = columnsFor(area, marksCells);
  const room = cells - cellsOf(columns);
  const heading = columns.map((column) => column.heading.padEnd(column.cells)).join('');
  return [
    [[`${heading}state`, 'dim']],
    ...view.nodes.map((node, i): Line => {
      const reason: Line = node.reason === '' ? [] : [[node.reason, 'dim']];
      const parts = columns.map((column): Styled => {
        const [text, style] = column.part(node);
        return [`${fit(text, column.cells - 1)} `, style];
      });
      return [...parts, ...oneLine([...(marks[i] ?? []), lifePart(node), ...reason], room)];
    }),
  ];
}

/** As many of the parts as fit. */
function oneLine(parts: Line, cells: number): Line {
  return packed(parts, cells, ', ')[0] ?? [];
}

function cellsOf(columns: readonly Column[]): number {
  return columns.reduce((sum, column) => sum + column.cells, 0);
}

function columnsFor({ state, cells }: Area, marksCells: number): readonly Column[] {
  const barCells = cells >= 100 ? 14 : 8;
  let columns: readonly Column[] = [
    { heading: ' node', cells: 6, part: ({ id }) => nodeMark(id, state.selected) },
    { heading: 'role', cells: 12, part: roleOf },
    {
      heading: 'term',
      cells: 6,
      part: ({ status }) =>
        status === undefined ? ['-', 'plain'] : [`T${status.raft.term}`, { term: status.raft.term }],
    },
    { heading: 'vote', cells: 5, part: ({ status }) => [nodeName(status?.raft.vote ?? 0), 'plain'] },
    {
      heading: 'commit/last',
      cells: 13,
      part: ({ status }) => [
        status === undefined ? '-' : `${status.raft.commit}/${status.raft.last.index}`,
        'plain',
      ],
    },
    { heading: 'timer', cells: barCells + 8, part: (node) => [tableTimer(node, barCells), 'plain'] },
    { heading: 'grp', cells: 4, part: ({ group }) => [group, 'plain'] },
  ];
  for (const least of OPTIONAL_COLUMNS) {
    const wanted = least === 'timer' ? Math.max(LIFE_CELLS, marksCells) : marksCells;
    if (cells - cellsOf(columns) >= wanted) break;
    columns = columns.filter(({ heading }) => heading !== least);
  }
  return columns;
}

function tableTimer(node: NodeView, barCells: number): string {
  const { state, status } = node;
  const isStill = status === undefined || status.storage === 'failed' || state !== 'running';
  return isStill || neverStands(node) ? '' : timerText(status.local, barCells);
}
