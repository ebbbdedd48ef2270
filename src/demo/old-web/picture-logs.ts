/** Draws the logs, one row per node for comparison, and the replies to clients in a last row. */
import type { LogCell, NodeView } from '../../cluster/view.ts';
import { isLost } from '../../sim/script/safe-write.ts';
import { type Standing, standingOf } from '../../sim/script/write-fate.ts';
import type { ClientResult, ScreenView } from '../old-tui/model.ts';
import { nodeIn } from '../old-tui/panels/format.ts';
import { entriesOf, SIGNS } from '../old-tui/panels/lists.ts';
import { wholeWords } from '../old-tui/panels/log.ts';
import { clip, width } from '../old-tui/text.ts';
import { type Shape, hueOf } from './picture-shape.ts';
import { type Box, attribute, line, n, rectangle, spoken, text, textIn } from './svg.ts';

/** The longest command or value that is readable on a projector. */
const ENTRY_CELLS = 7;

type Write = NonNullable<ClientResult['written']>;

/** Empty until a client has written something. @param results the requests of clients */
export function logsOf(
  view: ScreenView,
  shape: Shape,
  results: readonly ClientResult[],
  selected: number,
): string {
  const { logs } = shape;
  const written = results.flatMap((result) => (result.verdict === 'ok' ? (result.written ?? []) : []));
  const lost = new Map(
    results.flatMap(({ request, fate }) =>
      fate?.lostIndex === undefined ? [] : [[fate.lostIndex, request] as const],
    ),
  );
  const indexes = new Set([...entriesOf(view), ...written.map(({ index }) => index), ...lost.keys()]);
  const columns = [...indexes].toSorted((a, b) => a - b).slice(-logs.columns);
  if (columns.length === 0) return '';
  const boxOf = (column: number, row: number): Box => ({
    x: logs.x + logs.lead + column * logs.cell + 3,
    y: logs.y + (row + 0.13) * logs.row,
    width: logs.cell - 6,
    height: logs.row * 0.7,
  });
  const rows = view.nodes.map((node, row) => {
    const isUp = node.state === 'running' || node.state === 'frozen';
    const entries = columns.map((index, column) => cellOf(index, node, view, boxOf(column, row), logs.text));
    const head = headOf(node, row, shape, node.id === selected);
    const open = `<g class="log${isUp ? '' : ' down'}"${attribute('data-node', node.id)}>`;
    return spoken(logText(node, view), `${open}${head}${entries.join('')}</g>`);
  });
  const replies = columns.map((index, column) => {
    const write = written.find((each) => each.index === index);
    const box = boxOf(column, view.nodes.length);
    return write === undefined
      ? lostOf(lost.get(index), box, logs.text)
      : replyOf(write, view, box, logs.text);
  });
  const { y, height } = boxOf(0, view.nodes.length);
  const client = { x: logs.x + logs.text * 0.4, y: y + height / 2 + logs.text * 0.3 };
  return [
    ...rows,
    replies.every((each) => each === '') ? '' : text(client, logs.text * 0.8, 'client', 'start'),
    ...replies,
  ].join('');
}

function headOf({ id, state, status }: NodeView, row: number, { logs }: Shape, isSelected: boolean): string {
  const y = logs.y + row * logs.row;
  const box = { x: logs.x, y: y + 1, width: logs.lead + logs.columns * logs.cell, height: logs.row - 2 };
  const name = `n${id}${state === 'running' && status?.raft.role === 'leader' ? ' ★' : ''}`;
  const start = { x: logs.x + logs.text * 0.4, y: y + logs.row * 0.5 + logs.text * 0.36 };
  return rectangle(box, 6, isSelected ? 'row chosen' : 'row') + text(start, logs.text, name, 'name start');
}

/** An entry in a log. It is underlined if the leader knows that it is durable there. With a majority of those it is committed. */
function cellOf(index: number, { id, status }: NodeView, view: ScreenView, box: Box, size: number): string {
  const cell = status?.local.log.find((each) => each.index === index);
  if (cell === undefined) return '';
  const leader = nodeIn(view, view.leader)?.status;
  const standing = standingOf(cell, view.nodes);
  const other = leader?.local.log.find((each) => each.index === index) ?? cell;
  const isSame = other.term === cell.term;
  const match = leader?.raft.peers.find((peer) => peer.id === id)?.match ?? 0;
  const known = id === view.leader ? (leader?.raft.durable ?? 0) : match;
  const y = box.y + box.height * 1.1;
  return [
    entryOf(cell, box, size, standing),
    // Two committed entries at one index: a rule is broken.
    standing === 'safe' && !isSame ? warningAt(box, size) : '',
    known >= index && isSame ? line({ x: box.x, y }, { x: box.x + box.width, y }, 'known') : '',
  ].join('');
}

function warningAt({ x, y, width: far }: Box, size: number): string {
  const r = size * 0.42;
  return `<circle class="warning" cx="${n(x + far)}" cy="${n(y)}" r="${n(r)}"/>${text({ x: x + far, y: y + r * 0.75 }, r * 2, '!', 'name')}`;
}

/** An entry with its term and command. It looks the same in a log and in a message. */
export function entryOf(
  { term, summary }: LogCell,
  box: Box,
  size: number,
  standing: Standing | 'sent',
): string {
  const { x, y, height } = box;
  const tab = size * 1.15;
  const room = { x: x + tab + 3, y, width: box.width - tab - 6, height };
  const sign = standing === 'sent' ? '' : ` ${SIGNS[standing].sign[0]}`;
  const said = shortly(summary) + sign;
  return (
    `<g class="entry ${standing}">${rectangle(box, 5, 'cell')}` +
    `<path class="tab ${hueOf(term)}" d="M${n(x + tab)} ${n(y)}h${n(5 - tab)}a5 5 0 0 0 -5 5v${n(height - 10)}a5 5 0 0 0 5 5h${n(tab - 5)}z"/>` +
    textIn({ ...box, width: tab }, size * 0.85, String(term), 1, 'number') +
    `${textIn(room, size, said, width(said))}</g>`
  );
}

/** The whole command, or its value, or the beginning of a long value. */
function shortly(summary: string): string {
  const said = wholeWords(summary, ENTRY_CELLS);
  return said === '…' ? clip(summary.replace(/^[^=]*=/s, ''), ENTRY_CELLS) : said;
}

/** The reply for the entry above. After an `ok`, every leader must have the entry. */
function replyOf(write: Write, view: ScreenView, box: Box, size: number): string {
  const value = clip(write.what.replace(/^.*? = /s, ''), ENTRY_CELLS);
  const isBroken = isLost(write, view);
  const said = isBroken ? `${value} lost` : 'ok';
  const parts = rectangle(box, 5, '') + textIn(box, size, said, width(said) + 1);
  const heard = `Client: ${write.what}: ${isBroken ? 'lost, although the client got "ok"' : 'ok'}`;
  return spoken(heard, `<g class="told${isBroken ? ' broken' : ''}">${parts}</g>`);
}

/** An unacknowledged write that is in no log any more, or soon will be in none. */
function lostOf(request: string | undefined, box: Box, size: number): string {
  if (request === undefined) return '';
  const said = `${clip(request.replace(/^write \S+ | via n\d+$/g, ''), ENTRY_CELLS)} ${SIGNS.lost.sign[0]}`;
  return spoken(
    `Client: ${request}: lost`,
    `<g class="told lost">${textIn(box, size, said, width(said) + 1)}</g>`,
  );
}

function logText({ id, status }: NodeView, view: ScreenView): string {
  const indexes = new Set(entriesOf(view));
  const entries = (status?.local.log ?? [])
    .filter(({ index }) => indexes.has(index))
    .map((cell) => `${cell.summary} ${SIGNS[standingOf(cell, view.nodes)].means}`);
  return `Log of n${id}: ${entries.join(', ') || 'empty'}`;
}
