/**
 * The geometry of a figure of logs. The links are arcs to the left of the rows, which begin at x = 0. log-figure.css
 * sizes the table in the same units.
 */
import { at } from '../../lib/assert.ts';
import type { Point } from './glyphs.tsx';

export const HEIGHT = 232;
export const LINKS_WIDTH = 104;
export const CLIENT_WIDTH = 22;
const HEADING_HEIGHT = 32;
const ROW_HEIGHT = 40;
const ARC_SEGMENTS = 48;

/** A line through points, from a sender to a receiver. */
export type Route = readonly Point[];

function findRowCenter(server: number): number {
  return HEADING_HEIGHT + (server - 0.5) * ROW_HEIGHT;
}

/** Returns half an ellipse. The arcs of one server are nested, so that its messages do not cross. */
export function routeLink(from: number, to: number): Route {
  const distance = Math.abs(to - from);
  const width = 2 + 23.5 * distance;
  const inset = Math.sign(to - from) * (4 - distance) * 2;
  const startY = findRowCenter(from) + inset;
  const endY = findRowCenter(to) - inset;
  return Array.from({ length: ARC_SEGMENTS + 1 }, (_, i) => {
    const angle = (Math.PI * i) / ARC_SEGMENTS;
    return [-width * Math.sin(angle), startY + ((endY - startY) * (1 - Math.cos(angle))) / 2];
  });
}

/** Returns the way from the client, down the right margin, to the end of a row, which is at x = 0. */
export function routeClient(server: number): Route {
  const y = findRowCenter(server);
  return [
    [13, 17],
    [13, y - 6],
    [12.2, y - 3],
    [10, y - 0.8],
    [7, y],
    [0, y],
  ];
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
