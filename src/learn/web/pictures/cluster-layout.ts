/**
 * The geometry of the cluster picture. Servers are placed on a ring, and messages at free positions along their links.
 */

import type { PendingMessage } from '../../../sim/trace/trace.ts';
import type { Point } from '../common/glyphs.tsx';

export interface Ring {
  readonly width: number;
  readonly height: number;
  /** The radius of one server. */
  readonly radius: number;
  /** The centre of each server, by its id. */
  readonly centers: ReadonlyMap<number, Point>;
  /** Whether a label is beside its server if there is room, instead of above or below it. */
  readonly hasSideLabels: boolean;
}

/** The rectangle that a label covers. Messages are not placed inside it. */
export interface Area {
  readonly center: Point;
  readonly halfWidth: number;
  readonly halfHeight: number;
}

export interface PlacedMessage extends PendingMessage {
  readonly point: Point;
  /** The direction towards the receiver. */
  readonly degrees: number;
  /** The positions of the entries that are drawn behind the message, relative to the message. */
  readonly entryOffsets: readonly Point[];
  /** The ids of the other messages on a crowded link, which are hidden and represented by this message. */
  readonly hiddenIds: readonly number[];
  /** The position of the label that counts the hidden messages. */
  readonly hiddenCountPoint: Point;
}

/** The distance between a message and its entries, which is also the minimum distance between two messages. */
export const MESSAGE_SPACING = 22;
export const LINE_HEIGHT = 15;
const MESSAGES_PER_LINK_MAX = 4;
/** The room that a label needs beside its server. It fits every role of Figure 4, so that those labels keep their side. */
const SIDE_LABEL_WIDTH = 90;

/** The alternative positions of a message, nearest first, as offsets along its link and to the right of it. */
const ALTERNATIVE_OFFSETS: readonly Point[] = [0, 11, 22, 33, 44, 55, 66, 77, -22, -44, -66]
  .flatMap((sidewaysOffset) => Array.from({ length: 81 }, (_, i): Point => [(i - 40) * 4, sidewaysOffset]))
  .toSorted((a, b) => Math.abs(a[0]) + 4 * Math.abs(a[1]) - Math.abs(b[0]) - 4 * Math.abs(b[1]));

/** Places the servers clockwise, with the first one at the top. */
export function layOutRing(ids: readonly number[], isPhone: boolean): Ring {
  const isCrowded = ids.length > 6;
  let phoneRy = 88;
  if (isCrowded) phoneRy = 160;
  else if (ids.length > 5) phoneRy = 120;
  const [width, rx, ry] = isPhone ? [390, 155, phoneRy] : [480, 186, 196];
  const wideRadius = isCrowded ? 31 : 35;
  const radius = isPhone ? 27 : wideRadius;

  const height = isPhone ? 2 * ry + ([3, 5].includes(ids.length) ? 110 : 130) : 540;
  // On a phone, a crowded ring leaves room for the client above it.
  const top = isPhone && isCrowded ? 20 : 0;
  const centers = placeServers(ids, [width / 2, top + height / 2], rx, ry);
  return { width, height: top + height, radius, centers, hasSideLabels: false };
}

/** Lays out up to five servers for a projector. The ring has fewer units, so its text is drawn half as large again. */
export function layOutProjectedRing(ids: readonly number[]): Ring {
  if (ids.length > 5) return layOutRing(ids, false);
  const centers = placeServers(ids, [170, 218], 130, 96);
  return { width: 340, height: 384, radius: 27, centers, hasSideLabels: false };
}

/** Lays out the ring of a figure. It is flat, because height is scarce and the size of the text depends on it. */
export function layOutFigureRing(ids: readonly number[], isWide: boolean): Ring {
  const { width, height, rx, ry, radius } = isWide
    ? { width: 700, height: 264, rx: 225, ry: 102, radius: 30 }
    : { width: 440, height: 256, rx: 162, ry: 98, radius: 27 };
  const centers = placeServers(ids, [width / 2, height / 2], rx, ry);
  return { width, height, radius, centers, hasSideLabels: true };
}

function placeServers(ids: readonly number[], [x, y]: Point, rx: number, ry: number): Ring['centers'] {
  const step = (2 * Math.PI) / ids.length;
  // A ring with an odd number of servers has no server at the bottom, so the ring is moved down to look centred.
  const shift = (1 + Math.cos(Math.floor(ids.length / 2) * step)) / 2;
  return new Map(ids.map((id, i) => [id, [x + rx * Math.sin(i * step), y + ry * (shift - Math.cos(i * step))]]));
}

/** Measures the line from one server to another. */
export function measureLink(ring: Ring, from: number, to: number): { center: Point; length: number; degrees: number } {
  const [x, y] = ring.centers.get(from) ?? [0, 0];
  const [u, v] = ring.centers.get(to) ?? [0, 0];
  const degrees = (Math.atan2(v - y, u - x) * 180) / Math.PI;
  return { center: [(x + u) / 2, (y + v) / 2], length: Math.hypot(u - x, v - y), degrees };
}

/** Places the label of a server on the outer side of the ring, as far as the picture allows. */
export function placeLabel(ring: Ring, id: number, halfWidth: number, lineCount: number): Area {
  const [x, y] = ring.centers.get(id) ?? [0, 0];
  const halfHeight = (lineCount * LINE_HEIGHT) / 2;
  const hasRoomBeside = Math.min(x, ring.width - x) >= ring.radius + Math.max(SIDE_LABEL_WIDTH, 2 * halfWidth);
  if (ring.hasSideLabels && hasRoomBeside) {
    const side = x < ring.width / 2 ? -1 : 1;
    // The label of the server at the top stays above the links that leave it.
    const lift = x === ring.width / 2 ? 18 : 0;
    return { center: [x + side * (ring.radius + 14 + halfWidth), y - lift], halfWidth, halfHeight };
  }

  const outwardShift = ring.centers.size > 6 ? (x - ring.width / 2) / 6 : 0;
  const center: Point = [
    Math.max(halfWidth, Math.min(ring.width - halfWidth, x + outwardShift)),
    y + (y > ring.height * 0.56 ? 1 : -1) * (ring.radius + 14 + halfHeight),
  ];
  return { center, halfWidth, halfHeight };
}

/**
 * Places each message where it is at `nowMs`, or at the nearest free position. If `nowMs` is undefined, messages are
 * drawn in the middle of their links.
 */
export function placeMessages(
  pending: readonly PendingMessage[],
  ring: Ring,
  labels: readonly Area[],
  nowMs: number | undefined,
  selectedId: number | undefined,
): readonly PlacedMessage[] {
  const occupiedPoints: Point[] = [];
  const servers = [...ring.centers.values()];
  const isFree = ([x, y]: Point): boolean =>
    servers.every(([u, v]) => Math.hypot(x - u, y - v) > ring.radius + 8) &&
    labels.every(
      ({ center: [u, v], halfWidth, halfHeight }) =>
        Math.abs(x - u) > halfWidth + 6 || Math.abs(y - v) > halfHeight + 9,
    ) &&
    occupiedPoints.every(([u, v]) => (x - u) ** 2 + (y - v) ** 2 >= MESSAGE_SPACING ** 2);

  return limitMessagesPerLink(pending, selectedId).flatMap((each) => {
    const from = ring.centers.get(each.message.from);
    const to = ring.centers.get(each.message.to);
    if (from === undefined || to === undefined || from === to) return [];
    const { length, degrees } = measureLink(ring, each.message.from, each.message.to);
    const dx = (to[0] - from[0]) / length;
    const dy = (to[1] - from[1]) / length;

    const clearance = ring.radius + 17;
    const entryCapacity = Math.max(0, Math.floor((length - 2 * clearance) / MESSAGE_SPACING) - 1);
    const drawnEntryCount = Math.min(each.message.entries.length, 3, entryCapacity);
    const maxDistance = length - clearance - 4;
    const minDistance = Math.min(maxDistance, clearance + drawnEntryCount * MESSAGE_SPACING);
    const preferredDistance = minDistance + measureProgress(each, nowMs) * (maxDistance - minDistance);
    const locate = ([forwardOffset, sidewaysOffset]: Point, slot = 0): Point => {
      const along = preferredDistance + forwardOffset - slot * MESSAGE_SPACING;
      const right = 8 + sidewaysOffset;
      return [from[0] + dx * along - dy * right, from[1] + dy * along + dx * right];
    };

    // A slot is a distance behind the message, in units of `MESSAGE_SPACING`. All slots must be free. The first slot is
    // for the arrowhead, and the others are for the message, its entries and its "+N" label.
    const slots = [
      -0.45,
      ...Array.from({ length: drawnEntryCount + (each.hiddenIds.length > 0 ? 2 : 1) }, (_, slot) => slot),
    ];
    const fits = (offset: Point): boolean =>
      preferredDistance + offset[0] >= minDistance &&
      preferredDistance + offset[0] <= maxDistance &&
      slots.every((slot) => isFree(locate(offset, slot)));
    const offset = ALTERNATIVE_OFFSETS.find(fits) ?? [0, 0];
    occupiedPoints.push(...slots.map((slot) => locate(offset, slot)));

    const entryOffsets = slots
      .slice(2, 2 + drawnEntryCount)
      .map((slot): Point => [-dx * slot * MESSAGE_SPACING, -dy * slot * MESSAGE_SPACING]);
    return [
      {
        ...each,
        point: locate(offset),
        degrees,
        entryOffsets,
        hiddenCountPoint: locate(offset, drawnEntryCount + 1),
      },
    ];
  });
}

/** Returns the fraction of its link that a message has travelled, from 0 to 1. A lost message gets only halfway. */
function measureProgress({ message, status }: PendingMessage, nowMs: number | undefined): number {
  const { sentMs, dueMs } = message;
  if (status === 'held' || nowMs === undefined || dueMs === undefined || dueMs <= sentMs) return 0.5;
  return Math.max(0, Math.min(status === 'lost' ? 0.5 : 1, (nowMs - sentMs) / (dueMs - sentMs)));
}

/**
 * Limits the number of messages that are drawn on each link, and hides heartbeats before other messages. The last
 * visible message on a link represents the hidden ones. If the selected message would be hidden, it becomes that
 * representative.
 *
 * Held messages come first in the result, so they are placed first and moving messages do not displace them.
 */
function limitMessagesPerLink(
  pending: readonly PendingMessage[],
  selectedId: number | undefined,
): readonly (PendingMessage & Pick<PlacedMessage, 'hiddenIds'>)[] {
  const links = new Map<string, PendingMessage[]>();
  for (const each of pending.toSorted((a, b) => rankMessage(a) - rankMessage(b))) {
    const key = `${each.message.from}>${each.message.to}`;
    links.set(key, [...(links.get(key) ?? []), each]);
  }

  const keptMessages = [...links.values()].flatMap((linkMessages) => {
    const overflowMessages = linkMessages.slice(MESSAGES_PER_LINK_MAX - 1);
    const ids = overflowMessages.map(({ message }) => message.id);
    const shownIndex = Math.max(0, ids.indexOf(selectedId ?? -1));
    const hiddenIds = [...ids.slice(shownIndex + 1), ...ids.slice(0, shownIndex)];
    return [
      ...linkMessages.slice(0, MESSAGES_PER_LINK_MAX - 1).map((each) => ({ ...each, hiddenIds: [] })),
      ...overflowMessages.slice(shownIndex, shownIndex + 1).map((each) => ({ ...each, hiddenIds })),
    ];
  });

  return keptMessages.toSorted(
    (a, b) => Number(b.status === 'held') - Number(a.status === 'held') || a.message.id - b.message.id,
  );
}

/** Returns the sort key of a message on a crowded link. Messages with a higher rank are hidden first. */
function rankMessage({ message, status }: PendingMessage): number {
  return Number(message.rpc === 'heartbeat') + 2 * Number(status === 'lost');
}
