/**
 * Draws a cluster: nodes on a ring, messages in flight, the logs, and the replies to clients. Pure: makes SVG out of a view, in two layers
 * of the same size. Colour means only the term, whose number is always beside it.
 */
import type { ClientResult, ScreenView } from '../old-tui/model.ts';
import { leaderSentence, messageSentences } from '../old-tui/spoken.ts';
import { logsOf } from './picture-logs.ts';
import { messagesOf, waitsOf } from './picture-moves.ts';
import { requestOf, bondOf, groundOf, faultOf, nodeOf } from './picture-ring.ts';
import { type Form, type Shape, positionsOf, shapeFor } from './picture-shape.ts';
import { attribute, text } from './svg.ts';

/** The content of a picture besides the cluster. */
export interface PictureOptions {
  readonly form: Form;
  /** The requests of clients at the moment of the view, newest first. */
  readonly results: readonly ClientResult[];
  /** The chosen node; 0 for none. */
  readonly selected: number;
  /** Nodes chosen for a partition. Default: none. */
  readonly apart?: readonly number[];
  /** An ASCII drawing, in the place of the logs. */
  readonly sketch?: readonly string[];
}

/**
 * The layer that changes only with events. Nodes and their logs have the attribute `data-node`, the number of the node.
 *
 * @returns an `svg` element with a `viewBox`
 */
export function pictureOf(
  view: ScreenView,
  { form, results, selected, apart = [], sketch = [] }: PictureOptions,
): string {
  const shape = shapeFor(form, view.nodes.length);
  const positions = positionsOf(view, shape);
  // While time runs, messages change too fast for a screen reader.
  const inFlight = view.time?.isRunning === false ? messageSentences(view) : [];
  const said = [leaderSentence(view), ...inFlight].join(' ');
  return layer(shape, `role="group"${attribute('aria-label', said)}`, [
    groundOf(view, shape),
    ...view.links.map((link) => faultOf(link, view, positions, shape)),
    ...view.nodes.map((node) => bondOf(node, view, positions)),
    requestOf(results[0], view, positions, shape),
    ...view.nodes.map((node) => {
      const position = positions.get(node.id);
      const mark = apart.includes(node.id) ? 'apart' : node.id === selected ? 'chosen' : '';
      return position === undefined ? '' : nodeOf(node, view, shape, position, mark);
    }),
    sketch.length === 0 ? logsOf(view, shape, results, selected) : sketchOf(sketch, shape),
  ]);
}

/**
 * The layer above {@link pictureOf} that changes with time: election timers and messages. Messages have the attribute `data-message`,
 * their selector in commands.
 *
 * @param nowMs a moment between this view and the next, in the cluster's time
 */
export function movesOf(view: ScreenView, nowMs: number, { form }: Pick<PictureOptions, 'form'>): string {
  const shape = shapeFor(form, view.nodes.length);
  const positions = positionsOf(view, shape);
  return layer(shape, 'aria-hidden="true"', [
    waitsOf(view, nowMs, positions, shape),
    messagesOf(view, nowMs, positions, shape),
  ]);
}

/** Hidden from screen readers, since the text beside the picture says the same. */
function sketchOf(sketch: readonly string[], { width, logs }: Shape): string {
  const size = (width - logs.x - 12) / (Math.max(...sketch.map((each) => each.length)) * 0.61);
  const lines = sketch.map((each, i) =>
    text({ x: logs.x, y: logs.y + logs.row + i * size * 1.7 }, size, each),
  );
  return `<g class="sketch" aria-hidden="true">${lines.join('')}</g>`;
}

function layer({ width, height }: Shape, attributes: string, parts: readonly string[]): string {
  return `<svg xmlns="http://www.w3.org/2000/svg" class="picture" viewBox="0 0 ${width} ${height}" ${attributes}>${parts.join('')}</svg>`;
}
