/** The layout of the picture: the ring, divided where links are cut, and the columns of the logs. */
import type { NodeView } from '../../cluster/view.ts';
import { at } from '../../lib/assert.ts';
import type { ScreenView } from '../old-tui/model.ts';
import type { Point } from './svg.ts';

/** The dimensions of a picture. */
export interface Shape {
  readonly width: number;
  readonly height: number;
  readonly ring: Point & { readonly rx: number; readonly ry: number };
  /** The radius of a node. */
  readonly node: number;
  /** The height of texts at nodes and messages. */
  readonly text: number;
  readonly logs: Logs;
}

interface Logs extends Point {
  /** The width before the first column. */
  readonly lead: number;
  readonly cell: number;
  readonly columns: number;
  readonly row: number;
  readonly text: number;
}

/** The logs are beside the ring, or below it. */
const SHAPES = {
  wide: {
    width: 1280,
    height: 450,
    ring: { x: 298, y: 215, rx: 212, ry: 128 },
    node: 47,
    text: 21,
    logs: { x: 654, y: 14, lead: 92, cell: 132, columns: 4, row: 72, text: 24 },
  },
  square: {
    width: 580,
    height: 446,
    ring: { x: 290, y: 132, rx: 206, ry: 76 },
    node: 33,
    text: 15,
    logs: { x: 6, y: 272, lead: 56, cell: 128, columns: 4, row: 29, text: 16 },
  },
  tall: {
    width: 400,
    height: 522,
    ring: { x: 200, y: 150, rx: 146, ry: 94 },
    node: 31,
    text: 14,
    logs: { x: 6, y: 322, lead: 52, cell: 112, columns: 3, row: 33, text: 16 },
  },
} as const satisfies Readonly<Record<string, Shape>>;

/** The name of a layout. */
export type Form = keyof typeof SHAPES;

/** All layouts. */
export const FORMS: readonly Form[] = ['wide', 'square', 'tall'];

/** The layout that gives the largest text in the available space. */
export function formFor(room: { readonly width: number; readonly height: number }): Form {
  const textIn = (form: Form): number => {
    const { width, height, text } = SHAPES[form];
    return text * Math.min(room.width / width, room.height / height);
  };
  return FORMS.reduce((best, form) => (textIn(form) > textIn(best) ? form : best));
}

/** With more nodes, each is smaller. */
const NODES_IN_FULL = 5.6;
/** The gap between the pieces of a divided ring, as a share of its height. */
const APART = 0.22;

/** The dimensions for this number of nodes. */
export function shapeFor(form: Form, nodeCount: number): Shape {
  const shape = SHAPES[form];
  const { logs, height } = shape;
  // One more row is for the replies to clients.
  const row = Math.min(logs.row, (height - logs.y) / (nodeCount + 1));
  const scale = Math.min(1, NODES_IN_FULL / nodeCount);
  return {
    ...shape,
    node: shape.node * scale,
    text: shape.text * Math.max(0.7, scale),
    logs: { ...logs, row, text: Math.min(logs.text, row * 0.5) },
  };
}

/** A piece of the ring: neighbours that reach each other. */
export interface Piece {
  readonly nodes: readonly number[];
  /** Its ends, in radians, clockwise from the right. */
  readonly from: number;
  readonly to: number;
  /** Its distance from the middle of the ring. */
  readonly away: Point;
}

/** The name of the node's group. Nodes of one group reach each other. */
export function sideOf({ id, cut, group }: Pick<NodeView, 'id' | 'cut' | 'group'>): string {
  return cut ? `n${id}` : group;
}

/** The pieces of the ring, which is divided where links are cut. */
export function piecesOf({ nodes }: Pick<ScreenView, 'nodes'>, { ring }: Shape): readonly Piece[] {
  const neighbour = (index: number): NodeView => at(nodes, (index + nodes.length) % nodes.length);
  const isBreak = (index: number): boolean => sideOf(neighbour(index - 1)) !== sideOf(neighbour(index));
  const first = nodes.findIndex((_, index) => isBreak(index));
  const all = nodes.map(({ id }) => id);
  if (first === -1) return [{ nodes: all, from: 0, to: 2 * Math.PI, away: { x: 0, y: 0 } }];
  const pieces: Piece[] = [];
  for (let index = first; index < first + nodes.length;) {
    let end = index + 1;
    while (end < first + nodes.length && !isBreak(end)) end += 1;
    const [from, to] = [angleOf(index - 0.5, nodes.length), angleOf(end - 0.5, nodes.length)];
    // Smaller pieces move further.
    const far = ring.ry * APART * (1 - (end - index) / nodes.length);
    const middle = (from + to) / 2;
    const away = { x: far * Math.cos(middle), y: far * Math.sin(middle) };
    pieces.push({
      nodes: Array.from({ length: end - index }, (_, i) => neighbour(index + i).id),
      from,
      to,
      away,
    });
    index = end;
  }
  return pieces;
}

/** The centre of each node. */
export type Positions = ReadonlyMap<number, Point>;

/** The position of each node. */
export function positionsOf(view: Pick<ScreenView, 'nodes'>, shape: Shape): Positions {
  const { ring } = shape;
  const pieces = piecesOf(view, shape);
  return new Map(
    view.nodes.map(({ id }, index) => {
      const angle = angleOf(index, view.nodes.length);
      const { x, y } = pieces.find(({ nodes }) => nodes.includes(id))?.away ?? { x: 0, y: 0 };
      return [id, { x: ring.x + ring.rx * Math.cos(angle) + x, y: ring.y + ring.ry * Math.sin(angle) + y }];
    }),
  );
}

/** The first node is at the top. */
function angleOf(index: number, nodeCount: number): number {
  return (index * 2 * Math.PI) / nodeCount - Math.PI / 2;
}

/** The class of a term's colour: seven in a fixed order, as in the terminal; `t0` before the first term. */
export function hueOf(term: number): string {
  return `t${term === 0 ? 0 : ((term - 1) % 7) + 1}`;
}
