/**
 * The geometry of a figure of logs. The links are to the left of the rows, which begin at x = 0. log-figure.css sizes
 * the table in the same units.
 *
 * Each link of a server has a vertical lane of its own. A message keeps out of the row of the server that has sent the
 * request, where those links meet, so the messages of one round cannot cover each other.
 */

import { at } from '../../../lib/assert.ts';
import type { Point } from '../common/glyphs.tsx';
import type { Flight } from '../pictures/causes.ts';

export const HEIGHT = 232;
export const CLIENT_WIDTH = 28;
/** The size of a message. One that carries several entries has this height for each. */
export const MESSAGE_WIDTH = 24;
export const MESSAGE_HEIGHT = 16;
const HEADING_HEIGHT = 32;
const ROW_HEIGHT = 40;
const LANE_WIDTH = 25;
const CLIENT_LANE_X = 15;
const CLIENT_LABEL_HEIGHT = 17;
const CORNER_RADIUS = 10;
const CORNER_SEGMENTS = 6;

/** A line through points, from a sender to a receiver. */
export type Route = readonly Point[];

/** Returns the room for the lanes of all links, and for a message on the outermost one. */
export function measureLinks(serverCount: number): number {
  return LANE_WIDTH * (serverCount - 1) + MESSAGE_WIDTH / 2;
}

function findRowCenter(server: number): number {
  return HEADING_HEIGHT + (server - 0.5) * ROW_HEIGHT;
}

function findLaneX(a: number, b: number): number {
  return -LANE_WIDTH * Math.abs(a - b);
}

/** Returns the way out of one row, along the lane of the link, and into the other row. */
export function routeLink(from: number, to: number): Route {
  const x = findLaneX(from, to);
  const startY = findRowCenter(from);
  const endY = findRowCenter(to);
  const sign = Math.sign(to - from);
  const corner = Array.from({ length: CORNER_SEGMENTS + 1 }, (_, i): Point => {
    const angle = (Math.PI / 2) * (i / CORNER_SEGMENTS);
    return [x + CORNER_RADIUS * (1 - Math.sin(angle)), sign * CORNER_RADIUS * (1 - Math.cos(angle))];
  });
  const firstCorner = corner.map(([cornerX, offset]): Point => [cornerX, startY + offset]);
  const secondCorner = corner.toReversed().map(([cornerX, offset]): Point => [cornerX, endY - offset]);
  return [[0, startY], ...firstCorner, ...secondCorner, [0, endY]];
}

/** Returns the way from the client, down the right margin, to the end of a row, which is at x = 0. */
export function routeClient(server: number): Route {
  const y = findRowCenter(server);
  return [
    [CLIENT_LANE_X, CLIENT_LABEL_HEIGHT],
    [CLIENT_LANE_X, y - 6],
    [CLIENT_LANE_X - 0.8, y - 3],
    [CLIENT_LANE_X - 3, y - 0.8],
    [CLIENT_LANE_X - 6, y],
    [0, y],
  ];
}

/** Returns the centre of a client's message, which is below the client's label at 0, and beside the row at 1. */
export function placeClientMessage(server: number, progress: number): Point {
  const startY = CLIENT_LABEL_HEIGHT + MESSAGE_HEIGHT / 2 + 1;
  return [CLIENT_LANE_X, startY + (findRowCenter(server) - startY) * progress];
}

/** Returns the centre of the mark of a faulty link, which is in front of the server that the link does not reach. */
export function placeFault(to: number): Point {
  return [-15, findRowCenter(to)];
}

/** Returns the centre and the height of a message on its way. */
export function placeMessage({ message, progress }: Flight): { center: Point; height: number } {
  const { from, to, kind, entries } = message;
  const isRequest = kind === 'request';
  const route = isRequest ? routeLink(from, to) : routeLink(to, from);
  const height = MESSAGE_HEIGHT * Math.max(1, entries.length);

  // A reply travels the same stretch backwards. The stretch ends before the arrowhead.
  const start = -findLaneX(from, to) + height / 2 + 3;
  const end = measureRoute(route) - MESSAGE_WIDTH / 2 - 8;
  const distance = start + (end - start) * (isRequest ? progress : 1 - progress);
  return { center: followRoute(route, distance).point, height };
}

function measureSegments(route: Route): readonly number[] {
  return route.slice(1).map(([x, y], i) => Math.hypot(x - at(route, i)[0], y - at(route, i)[1]));
}

export function measureRoute(route: Route): number {
  return measureSegments(route).reduce((sum, length) => sum + length, 0);
}

/**
 * Returns the point at a distance from the start of a route, and the direction there. The end segments extend forever.
 */
export function followRoute(route: Route, distance: number): { point: Point; degrees: number } {
  const lengths = measureSegments(route);
  let index = 0;
  let rest = distance;
  while (index < lengths.length - 1 && rest > at(lengths, index)) {
    rest -= at(lengths, index);
    index++;
  }

  const [x, y] = at(route, index);
  const [nextX, nextY] = at(route, index + 1);
  const angle = Math.atan2(nextY - y, nextX - x);
  return { point: [x + rest * Math.cos(angle), y + rest * Math.sin(angle)], degrees: (angle * 180) / Math.PI };
}

export function formatPath(route: Route): string {
  return `M${route.map(([x, y]) => `${x.toFixed(1)} ${y.toFixed(1)}`).join('L')}`;
}
