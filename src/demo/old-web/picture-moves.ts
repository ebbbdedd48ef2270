/** The moving parts of the picture: the election timers of the nodes, and the messages in flight. */
import { at } from '../../lib/assert.ts';
import type { ScreenView } from '../old-tui/model.ts';
import { nodeIn } from '../old-tui/panels/format.ts';
import { WAIT_MS_MAX } from '../old-tui/panels/large.ts';
import { width } from '../old-tui/text.ts';
import type { MessageView } from '../../sim/time-travel/view.ts';
import { entryOf } from './picture-logs.ts';
import { between } from './picture-ring.ts';
import { type Positions, type Shape, sideOf } from './picture-shape.ts';
import { type Box, attribute, n, rectangle, textIn } from './svg.ts';

/** Messages start at this share of their way. */
const START = 0.3;
/** At higher speeds, as multiples of real time, messages would only flicker. */
const SPEED_MAX = 0.05;
/** A node with a heartbeat within this time has a full timer. */
const CALM_MS = 120;
/** Real time between two heartbeats that are drawn at high speed: slow enough for photosensitive people. */
const BEAT_MS = 800;
/** The gap between two messages, and the number of rounds in which they are moved apart. With many, some may stay covered. */
const GAP = 3;
const ROUNDS = 12;

type Message = Omit<MessageView, 'selector'> & Partial<Pick<MessageView, 'selector'>>;

/** The time until the election timeout of each node, as a shrinking arc. */
export function waitsOf(
  view: ScreenView,
  nowMs: number,
  positions: Positions,
  { node: radius }: Shape,
): string {
  const r = radius + 10;
  const waits = view.nodes.map(({ id, state, standing, status }) => {
    const position = positions.get(id);
    const isWaiting = state === 'running' && standing !== 'learner' && status?.raft.role !== 'leader';
    if (!isWaiting || status === undefined || position === undefined) return '';
    const { x, y } = position;
    const { timerTotalMs, timerMs } = status.local;
    const leftMs = timerMs - (nowMs - view.atMs);
    // Heartbeats since this view are unknown, but they do arrive.
    if (isFast(view) && status.raft.leader !== 0 && timerTotalMs - timerMs < CALM_MS)
      return `<circle class="wait calm" cx="${n(x)}" cy="${n(y)}" r="${n(r)}"/>`;
    const share = Math.min(0.9999, leftMs / WAIT_MS_MAX);
    if (share <= 0) return '';
    const angle = 2 * Math.PI * share - Math.PI / 2;
    const end = `${n(x + r * Math.cos(angle))} ${n(y + r * Math.sin(angle))}`;
    return `<path class="wait" d="M${n(x)} ${n(y - r)}A${n(r)} ${n(r)} 0 ${share > 0.5 ? 1 : 0} 1 ${end}"/>`;
  });
  return waits.join('');
}

/** Whether time runs too fast to see single messages. */
function isFast({ time }: ScreenView): boolean {
  return time === undefined || (time.isRunning && time.speed > SPEED_MAX);
}

/** All messages at their positions at `nowMs`. */
export function messagesOf(view: ScreenView, nowMs: number, positions: Positions, shape: Shape): string {
  if (isFast(view) || view.time === undefined) return beatsOf(view, nowMs, positions, shape);
  const messages: readonly Message[] = [...view.time.lost, ...view.time.messages];
  // A heartbeat beside another message on the same link is left out.
  const busy = new Set(messages.filter((message) => !isBeat(message)).map(wayOf));
  // A thawed node sends many equal answers at once: one of them is drawn.
  const alike = new Map(
    messages.map((message) => [`${wayOf(message)} ${message.what} ${message.sentMs}`, message]),
  );
  const placed = [...alike.values()]
    .filter((message) => !isBeat(message) || !busy.has(wayOf(message)))
    .flatMap((message) => {
      const isLost = message.selector === undefined || !reaches(message, view);
      return placedOf(message, { positions, shape, nowMs, isLost }) ?? [];
    });
  const boxes = apart(placed.map(({ box }) => box));
  return placed
    .map(({ message, opacity }, i) => drawMessage(message, at(boxes, i), shape.text, opacity))
    .join('');
}

/** At high speed: one heartbeat of each leader for many. */
function beatsOf(view: ScreenView, nowMs: number, positions: Positions, shape: Shape): string {
  const everyMs = BEAT_MS * Math.min(100, view.time?.speed ?? 1);
  const share = (nowMs % everyMs) / everyMs;
  return view.nodes
    .filter(({ state, status }) => state === 'running' && status?.raft.role === 'leader')
    .flatMap((leader) =>
      view.nodes
        .filter((node) => node.id !== leader.id && sideOf(node) === sideOf(leader))
        .map((node) => {
          const [from, to] = [positions.get(leader.id), positions.get(node.id)];
          if (from === undefined || to === undefined) return '';
          const { x, y } = between(from, to, shape, share);
          return `<circle class="beat" cx="${n(x)}" cy="${n(y)}" r="${n(shape.text * 0.4)}"/>`;
        }),
    )
    .join('');
}

function isBeat({ what }: Message): boolean {
  return what === 'heartbeat' || what === 'heard';
}

function wayOf({ from, to }: Message): string {
  return `${from} ${to}`;
}

/** Whether a message arrives: not if its link was cut while it was in flight. */
function reaches({ from, to }: Message, view: ScreenView): boolean {
  const [one, other] = [nodeIn(view, from), nodeIn(view, to)];
  return one === undefined || other === undefined || sideOf(one) === sideOf(other);
}

interface Way {
  readonly positions: Positions;
  readonly shape: Shape;
  readonly nowMs: number;
  readonly isLost: boolean;
}

interface Placed {
  readonly message: Message;
  readonly box: Box;
  readonly opacity: number;
}

/** The position of a message, ignoring others. Undefined if its sender or receiver was removed. */
function placedOf(message: Message, { positions, shape, nowMs, isLost }: Way): Placed | undefined {
  const [from, to] = [positions.get(message.from), positions.get(message.to)];
  if (from === undefined || to === undefined) return undefined;
  const { sentMs = nowMs, atMs, what, entries } = message;
  const share =
    atMs === undefined ? 0 : Math.max(0, Math.min(1, (nowMs - sentMs) / Math.max(0.01, atMs - sentMs)));
  const size = shape.text;
  const wide = isBeat(message) ? 1 : entries.length === 0 ? width(what) * 0.6 + 1 : 5.2;
  const box = { width: wide * size, height: size * (isBeat(message) ? 1 : 1.6) };
  // Messages start at some distance from the sender, so that those to several nodes are apart. Lost ones fade out halfway.
  const far = START + (1 - START) * share;
  const { x, y } = between(from, to, shape, isLost ? Math.min(0.45, far) : far, box);
  return {
    message,
    box: { ...box, x: x - box.width / 2, y: y - box.height / 2 },
    opacity: isLost ? 1 - share : 1,
  };
}

/** Moves overlapping boxes apart. */
function apart(boxes: readonly Box[]): readonly Box[] {
  const moved = boxes.map((box) => ({ ...box }));
  for (let round = 0; round < ROUNDS; round++)
    for (const [i, one] of moved.entries())
      for (const other of moved.slice(i + 1)) {
        const far = { x: other.x + other.width / 2 - one.x - one.width / 2, y: other.y - one.y };
        const x = (one.width + other.width) / 2 + GAP - Math.abs(far.x);
        const y = (one.height + other.height) / 2 + GAP - Math.abs(far.y);
        if (x <= 0 || y <= 0) continue;
        // Each moves by half of the overlap, along the shorter axis.
        const [axis, step] = x < y ? (['x', x] as const) : (['y', y] as const);
        const half = far[axis] < 0 ? -step / 2 : step / 2;
        one[axis] -= half;
        other[axis] += half;
      }
  return moved;
}

function drawMessage(message: Message, box: Box, size: number, opacity: number): string {
  const { what, entries, selector, atMs } = message;
  const newest = entries.at(-1);
  const fading = opacity === 1 ? '' : ` opacity="${n(opacity)}"`;
  const named = selector === undefined ? '' : attribute('data-message', selector);
  const middle = `${n(box.x + box.width / 2)} ${n(box.y + box.height / 2)}`;
  const open = `<g class="message${atMs === undefined ? ' held' : ''}"${named}${fading} transform="translate(${middle})">`;
  const placed = { ...box, x: -box.width / 2, y: -box.height / 2 };
  if (isBeat(message))
    return `${open}<circle class="${what}" r="${n(size * (what === 'heartbeat' ? 0.4 : 0.3))}"/></g>`;
  if (newest === undefined)
    return `${open}${rectangle(placed, size * 0.8, what === 'yes' || what === 'I would' ? 'pill yes' : 'pill')}${textIn(placed, size, what, width(what))}</g>`;
  const others =
    entries.length > 1 ? rectangle({ ...placed, x: placed.x + 5, y: placed.y - 5 }, 5, 'cell') : '';
  return `${open}${others}${entryOf(newest, placed, size, 'sent')}</g>`;
}
