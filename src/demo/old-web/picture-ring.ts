/** The nodes on a ring: their roles, leaders and votes, the faults of links, and the newest request of a client. */
import type { LinkView, NodeView } from '../../cluster/view.ts';
import type { ClientResult, ScreenView } from '../old-tui/model.ts';
import { marksOf, nodeIn, roleOf } from '../old-tui/panels/format.ts';
import { nodeSentence, nodeText } from '../old-tui/spoken.ts';
import { clip, width } from '../old-tui/text.ts';
import { hueOf, type Positions, type Shape, piecesOf, sideOf } from './picture-shape.ts';
import { type Box, type Point, attribute, line, n, rectangle, spoken, text, textIn } from './svg.ts';

/** A reply is shown beside its node for this long, in the cluster's time. */
const ANSWER_MS = 60;
const REQUEST_CELLS_MAX = 18;
/** The position of a fault's label, as a share of the link. The way back may have a label of its own. */
const FAULT_AT = 0.1;
/** A request may shrink to this share of its size. */
const SMALLER = 0.7;
/** Up to so many nodes, labels have enough room above and below them. */
const NODES_APART = 5;
/** The width of a vote, as a multiple of the text's height. */
const VOTE_WIDTH = 1.15;

/** The area below the nodes, divided where links are cut. */
export function groundOf(view: ScreenView, shape: Shape): string {
  const { ring, node } = shape;
  const [rx, ry] = [ring.rx + node * 0.5, ring.ry + node * 0.5];
  return piecesOf(view, shape)
    .map(({ from, to, away }) => {
      const [x, y] = [ring.x + away.x, ring.y + away.y];
      if (to - from > 6.28)
        return `<ellipse class="ground" cx="${n(x)}" cy="${n(y)}" rx="${n(rx)}" ry="${n(ry)}"/>`;
      const end = (angle: number): string => `${n(x + rx * Math.cos(angle))} ${n(y + ry * Math.sin(angle))}`;
      const isLarge = to - from > Math.PI ? 1 : 0;
      return `<path class="ground" d="M${n(x)} ${n(y)}L${end(from)}A${n(rx)} ${n(ry)} 0 ${isLarge} 1 ${end(to)}Z"/>`;
    })
    .join('');
}

/** A line to the node's leader; dotted to the candidate that it has voted for. */
export function bondOf(node: NodeView, view: ScreenView, positions: Positions): string {
  const raft = node.status?.raft;
  if (node.state !== 'running' || raft === undefined || raft.role === 'leader') return '';
  const other = nodeIn(view, raft.leader === 0 ? raft.vote : raft.leader);
  const [from, to] = [positions.get(node.id), positions.get(other?.id ?? 0)];
  if (other === undefined || other.id === node.id || from === undefined || to === undefined) return '';
  // A vote counts in its own term only.
  if (raft.leader === 0 && other.status?.raft.term !== raft.term) return '';
  const isCut = sideOf(node) !== sideOf(other);
  return line(from, to, `bond${raft.leader === 0 ? ' voted' : ''}${isCut ? ' cut' : ''}`);
}

/** A link with a fault, and its label. */
export function faultOf(
  { from, to, blocked, loss, delayMs }: LinkView,
  view: ScreenView,
  positions: Positions,
  shape: Shape,
): string {
  const [one, other] = [nodeIn(view, from), nodeIn(view, to)];
  const [a, b] = [positions.get(from), positions.get(to)];
  // A partition is shown by the divided ring.
  if (one === undefined || other === undefined || a === undefined || b === undefined) return '';
  if (sideOf(one) !== sideOf(other)) return '';
  const what = blocked ? '✕' : loss > 0 ? `${Math.round(100 * loss)} % loss` : `+${delayMs} ms`;
  // On the side of the replies, but further out.
  const box = { width: width(what) * shape.text * 0.6, height: shape.text };
  const position = between(b, a, shape, FAULT_AT, box, shape.node * 0.45);
  const label = text({ ...position, y: position.y + shape.text * 0.36 }, shape.text, what, 'label');
  return spoken(`From n${from} to n${to}: ${blocked ? 'cut' : what}`, line(a, b, 'harm') + label);
}

/** A node, filled if it leads. A label beside it shows its faults, and its role unless it is a follower. */
export function nodeOf(
  node: NodeView,
  view: ScreenView,
  shape: Shape,
  position: Point,
  mark: 'chosen' | 'apart' | '',
): string {
  const { id, state, status } = node;
  const r = shape.node;
  const { role = 'follower', term = 0 } = status?.raft ?? {};
  const isDown = state === 'crashed' || state === 'stopped' || state === 'starting';
  const isCandidate = state === 'running' && (role === 'candidate' || role === 'preCandidate');
  // A screen reader must be able to tell whose timer fires first.
  const said = view.time?.isRunning === false ? nodeSentence(node) : nodeText(node);
  const kind = isDown ? 'down' : role === 'leader' ? 'leader' : isCandidate ? 'candidate' : '';
  const parts = [
    `<g class="node ${kind}${mark === '' ? '' : ` ${mark}`}"${attribute('data-node', id)} transform="translate(${n(position.x)} ${n(position.y)})">`,
    `<circle class="halo" r="${n(r + 10)}"/><circle class="body ${isDown ? '' : hueOf(term)}" r="${n(r)}"/>`,
    kind === 'leader' ? '' : `<circle class="inside" r="${n(r * 0.86)}"/>`,
    text({ x: 0, y: r * 0.16 }, r * 0.72, `n${id}`, 'name'),
    text({ x: 0, y: r * 0.56 }, r * 0.34, `term ${term}`),
    labelOf(node, view, shape, position),
    '</g>',
  ];
  return spoken(said, parts.join(''));
}

/**
 * The label outside of the ring: the role of the node unless it is a follower, and its faults. A candidate has a circle for each vote of
 * the cluster, with the number of the voter once it has that vote.
 */
function labelOf(node: NodeView, view: ScreenView, shape: Shape, position: Point): string {
  const { ring, node: r, text: size } = shape;
  const { state, standing, status } = node;
  const role = status?.raft.role;
  const isPlain = state === 'running' && role === 'follower' && standing === 'voter';
  // The nodes of one group may not be neighbours.
  const isScattered = piecesOf(view, shape).length > new Set(view.nodes.map(sideOf)).size;
  const marks = marksOf(node, nodeIn(view, view.leader)).map(([mark]) => mark);
  const words = [
    ...(isPlain ? [] : [roleOf(node)[0]]),
    ...(isScattered && !node.cut ? [`group ${node.group}`] : []),
    ...marks.filter((mark) => mark !== 'lease'),
  ].slice(0, 2);
  const isCandidate = state === 'running' && (role === 'candidate' || role === 'preCandidate');
  const lineHeight = size * 1.15;
  const height = (words.length + (isCandidate ? 1 : 0)) * lineHeight;
  // The highest node has no room above or below it.
  const isBeside = Math.abs(position.x - ring.x) < r && position.y < ring.y;
  const isAbove = position.y < ring.y + ring.ry * 0.1;
  const voters = view.nodes.filter((each) => each.standing !== 'learner').length;
  const votesWidth = isCandidate ? voters * size * VOTE_WIDTH : 0;
  const half = Math.max(votesWidth, ...words.map((said) => width(said) * size * 0.6)) / 2;
  // With many nodes, the label moves away from the neighbours as far as there is room.
  const aside = view.nodes.length > NODES_APART ? (half * (position.x - ring.x)) / ring.rx : 0;
  const edge = (shape.logs.x > ring.x ? shape.logs.x : shape.width) - 4;
  const x = isBeside
    ? -r - 20 - half
    : Math.max(half + 4, Math.min(edge - half, position.x + aside)) - position.x;
  const floor = (shape.logs.x > ring.x ? shape.height : shape.logs.y) - position.y;
  const top = isBeside ? -r * 1.1 : isAbove ? -r - 14 - height : Math.min(r + 14, floor - height);
  const lines = words.map((said, i) => text({ x, y: top + (i + 0.8) * lineHeight }, size, said, 'label'));
  const votes = isCandidate
    ? votesOf(status?.raft.votes ?? [], voters, { x, y: top + height - size * 0.5 }, size)
    : '';
  return lines.join('') + votes;
}

function votesOf(votes: readonly number[], count: number, { x, y }: Point, size: number): string {
  return Array.from({ length: count }, (_, i) => {
    const middle = x + (i - (count - 1) / 2) * size * VOTE_WIDTH;
    const voter = votes[i];
    const circle = `<circle class="${voter === undefined ? 'vote' : 'vote given'}" cx="${n(middle)}" cy="${n(y)}" r="${n(size * 0.48)}"/>`;
    return circle + text({ x: middle, y: y + size * 0.27 }, size * 0.75, String(voter ?? ''));
  }).join('');
}

/** The newest request of a client and its reply: outside of the ring, where no message passes. */
export function requestOf(
  result: ClientResult | undefined,
  view: ScreenView,
  positions: Positions,
  shape: Shape,
): string {
  if (result === undefined) return '';
  const { verdict, askedAtMs, tookMs } = result;
  const { ring, text: size, logs } = shape;
  // Without a leader, it waits in the middle.
  const middleOfRing = result.node === 0 ? ring : undefined;
  const position = positions.get(result.node === 0 ? view.leader : result.node) ?? middleOfRing;
  const isOver = verdict !== 'waiting' && view.atMs - askedAtMs - tookMs > ANSWER_MS;
  if (position === undefined || isOver) return '';
  const said = clip(conversation(result), REQUEST_CELLS_MAX);
  const wanted = { width: (width(said) * 0.6 + 1) * size, height: size * 1.7 };
  const edge = (logs.x > ring.x ? logs.x : shape.width) - 6;
  const box = position === ring ? { ...wanted, ...ring } : besideNode(position, wanted, shape, edge);
  const middle = {
    x: Math.max(4 + box.width / 2, Math.min(edge - box.width / 2, box.x)),
    y: Math.max(box.height / 2 + 2, box.y),
  };
  const placed = { ...box, x: middle.x - box.width / 2, y: middle.y - box.height / 2 };
  const parts =
    line(middle, position, '') + rectangle(placed, 4, '') + textIn(placed, size, said, width(said) + 1);
  const heard = verdict === 'ok' ? `ok, ${result.answer}` : verdict;
  return spoken(`Client: ${result.request}: ${heard}`, `<g class="asked">${parts}</g>`);
}

/**
 * A box of about this size that covers neither a node nor its label; `x` and `y` are its middle. @param edge the right end of the
 * ring's area
 */
function besideNode(
  position: Point,
  { width: wanted, height }: Pick<Box, 'width' | 'height'>,
  { ring, node: r, text: size }: Shape,
  edge: number,
): Box {
  const side = position.x < ring.x - 5 ? -1 : 1;
  // All upper nodes but the first have their labels above them.
  if (position.y <= ring.y && Math.abs(position.x - ring.x) >= r)
    return { x: position.x + side * r * 0.6, y: position.y - r - size * 3.2, width: wanted, height };
  const far = r + 12;
  const room = (side === 1 ? edge - position.x : position.x) - far;
  // Above the node, and away from the messages inside of the ring.
  if (room < wanted * SMALLER)
    return { x: position.x + side * r, y: position.y - far - height / 2, width: wanted, height };
  const given = Math.min(wanted, room);
  return { x: position.x + side * (far + given / 2), y: position.y, width: given, height };
}

/** `red …`, `red: ok`; `color …`, `color: red`. */
function conversation({ request, verdict, answer }: ClientResult): string {
  const [, key = '', value = ''] = /^write (\S+) (.*?)(?: via n\d+)?$/s.exec(request) ?? [];
  const sent = clip(key === '' ? request.replace(/^read | via n\d+$/g, '') : value, REQUEST_CELLS_MAX / 2);
  if (verdict === 'waiting') return `${sent} …`;
  return `${sent}: ${verdict === 'ok' && key === '' ? answer : verdict}`;
}

/** A position between two nodes for a box of this size: right of the line, since replies pass on the other side. */
export function between(
  from: Point,
  to: Point,
  { node }: Shape,
  share: number,
  size: { readonly width: number; readonly height: number } = { width: 0, height: 0 },
  aside: number = node * 0.26,
): Point {
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const [ux, uy] = [(to.x - from.x) / length, (to.y - from.y) / length];
  const half = Math.min(
    size.width / 2 / Math.max(0.01, Math.abs(ux)),
    size.height / 2 / Math.max(0.01, Math.abs(uy)),
  );
  const edge = Math.min(length * 0.45, node + 14 + half);
  const far = edge + (length - 2 * edge) * share;
  return { x: from.x + ux * far - uy * aside, y: from.y + uy * far + ux * aside };
}
