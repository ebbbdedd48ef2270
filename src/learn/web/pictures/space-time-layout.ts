/**
 * Computes the layout of the space-time diagram for a `DiagramContent`, which holds the steps, messages and entries
 * that explain a run. Each server has a lane along the time axis. The axis preserves only the order of events: each
 * event gets the space that its label needs, regardless of how much time has passed. Lengths are in SVG units.
 */

import { at } from '../../../lib/assert.ts';
import type { Frame, LogEntry } from '../../../sim/trace/trace.ts';
import type { DiagramContent } from '../../lessons/diagram-content.ts';
import type { Step } from '../../lessons/diagram-steps.ts';
import { type Delivery, isBeingRemoved, isLeading, listEvents } from '../../lessons/run-history.ts';

/**
 * A section of a server's lane during which the server keeps its role and term. Consecutive terms that have no message
 * or step in the diagram share one band, from `firstTerm` to `lastTerm`.
 */
export interface Band {
  readonly kind: 'follower' | 'leader' | 'crashed' | 'removed';
  readonly firstTerm: number;
  lastTerm: number;
}

/**
 * What is drawn on one server's lane for one frame of the trace. `start` and `end` are positions on the time axis: the
 * band begins at `start`, and the last entry box is at `end`.
 */
interface LaneEvent {
  readonly frameIndex: number;
  readonly serverId: number;
  band?: Band;
  /**
   * The peers that this server is cut off from, starting at this frame. It is set only in frames in which the list
   * changes.
   */
  cutPeers?: readonly number[];
  /**
   * The entries that the server appends in this frame. Each is drawn as a small box whose centre is at `position` on
   * the time axis.
   */
  readonly entryBoxes: { readonly entry: LogEntry; position: number }[];
  start: number;
  end: number;
}

export interface Layout {
  readonly length: number;
  /** The ids of the servers, in the order of their lanes. */
  readonly serverIds: readonly number[];
  /** The events of all lanes, in time order. */
  readonly laneEvents: readonly LaneEvent[];
  readonly arrows: readonly (Delivery & { readonly from: LaneEvent; readonly to: LaneEvent })[];
  /**
   * A callout shows the letter and the label of a step. It is drawn outside the lanes: `side` is -1 for a callout
   * before the first lane, and 1 for a callout after the last lane.
   */
  readonly callouts: readonly (Step & { readonly laneEvent: LaneEvent; readonly side: number })[];
}

/** Shortens a command so that it fits into the box of an entry. It keeps the end of the command, where the value is. */
export function shortenCommand(command: string, isNarrow = false): string {
  const lengthMax = isNarrow ? 7 : 9;
  return command.length > lengthMax ? `…${command.slice(2 - lengthMax)}` : command;
}

/** Estimates the width of a box around a command. */
export function measureCommand(command: string): number {
  return shortenCommand(command).length * 7.6 + 12;
}

/** Formats the terms of a band, as in `3` or `3–9`. */
export function formatTerms({ firstTerm, lastTerm }: Band): string {
  return firstTerm === lastTerm ? `${firstTerm}` : `${firstTerm}–${lastTerm}`;
}

/**
 * Returns the peers whose cut links are drawn on the lane of server `id`. A cut link is drawn for only one of its two
 * servers: the server that has more cut links or, in a tie, the server with the lower id.
 */
function listCuts({ links }: Frame, id: number): readonly number[] {
  const cuts = links.filter(({ fault }) => fault === 'cut');
  const listPeers = (serverId: number): readonly number[] => {
    const ownCuts = cuts.filter(({ from, to }) => from === serverId || to === serverId);
    return [...new Set(ownCuts.map(({ from, to }) => (from === serverId ? to : from)))];
  };
  return listPeers(id).filter((peer, _, { length }) => (length - listPeers(peer).length || peer - id) > 0);
}

/** Collects everything that is to be drawn. `placeLaneEvents` assigns the positions afterwards. */
function collectLaneEvents(
  { history, startFrame, steps, entries }: DiagramContent,
  deliveries: readonly Delivery[],
): Omit<Layout, 'length'> {
  const laneEvents = new Map<string, LaneEvent>();
  const getOrCreateEvent = (frameIndex: number, serverId: number): LaneEvent => {
    const laneEvent = laneEvents.get(`${frameIndex} ${serverId}`) ?? {
      frameIndex,
      serverId,
      entryBoxes: [],
      start: 0,
      end: 0,
    };
    laneEvents.set(`${frameIndex} ${serverId}`, laneEvent);
    return laneEvent;
  };

  // The arrows come first, so that a sender precedes its receiver within a frame.
  const arrows = deliveries.map((each) => ({
    ...each,
    from: getOrCreateEvent(each.sentFrame, each.message.from),
    to: getOrCreateEvent(each.receivedFrame, each.message.to),
  }));

  const termsWithActivity = new Set([
    ...deliveries.map(({ message }) => message.term),
    ...steps.map(({ server }) => server.currentTerm),
  ]);
  const bands = new Map<number, Band>();
  const cuts = new Map<number, string>();
  for (const [frameIndex, frame] of [...history.trace.entries()].slice(Math.max(0, startFrame - 1))) {
    for (const server of frame.servers) {
      const { id, currentTerm: firstTerm } = server;
      const cutPeers = listCuts(frame, id);
      if (cutPeers.join() !== (cuts.get(id) ?? '')) getOrCreateEvent(frameIndex, id).cutPeers = cutPeers;
      cuts.set(id, cutPeers.join());

      const kindIfUp = isLeading(server) ? 'leader' : 'follower';
      const kindIfKept = server.status === 'crashed' ? 'crashed' : kindIfUp;
      const kind = isBeingRemoved(history.trace, frameIndex, id) ? 'removed' : kindIfKept;
      const band = bands.get(id);
      if (band?.kind === kind && (kind === 'crashed' || band.lastTerm === firstTerm)) continue;
      const canExtendBand =
        band?.kind === 'follower' && !termsWithActivity.has(firstTerm) && !termsWithActivity.has(band.lastTerm);
      if (canExtendBand && kind === 'follower' && firstTerm > band.lastTerm) {
        band.lastTerm = firstTerm;
      } else {
        const newBand: Band = { kind, firstTerm, lastTerm: firstTerm };
        getOrCreateEvent(frameIndex, id).band = newBand;
        bands.set(id, newBand);
      }
    }
  }

  for (const entry of entries) {
    for (const { frameIndex, server } of listEvents(history, 'appended', entry)) {
      if (frameIndex >= startFrame) getOrCreateEvent(frameIndex, server.id).entryBoxes.push({ entry, position: 0 });
    }
  }

  const serverIds = [...bands.keys()].toSorted((a, b) => a - b);
  const callouts = steps.map((step, i) => ({
    ...step,
    laneEvent: getOrCreateEvent(step.frameIndex, step.server.id),
    side: chooseCalloutSide(steps, i, serverIds),
  }));

  return {
    serverIds,
    arrows,
    callouts,
    laneEvents: [...laneEvents.values()].toSorted((a, b) => a.frameIndex - b.frameIndex),
  };
}

/**
 * A callout goes on the side that is nearest to its lane, -1 or 1. Callouts of the middle lane alternate between the
 * two sides. Callouts that share a frame alternate too, because they could otherwise overlap.
 */
function chooseCalloutSide(steps: DiagramContent['steps'], stepIndex: number, serverIds: readonly number[]): number {
  const step = at(steps, stepIndex);
  const nearestSide = Math.sign(serverIds.indexOf(step.server.id) - (serverIds.length - 1) / 2);
  const sharesFrame = steps.some((other) => other !== step && other.frameIndex === step.frameIndex);
  if (nearestSide !== 0 && !sharesFrame) return nearestSide;
  return ((steps.length - stepIndex) % 2) * 2 - 1;
}

function measureBandLabel(band: Band, isVertical: boolean): number {
  if (band.kind === 'crashed' || band.kind === 'removed') return 24;
  if (isVertical) return band.kind === 'leader' ? 36 : 22;
  return formatTerms(band).length * 8 + (band.kind === 'leader' ? 32 : 12);
}

/**
 * Moves each event to the earliest position that its labels and messages allow, plus a spacing that is proportional to
 * `gap`. Returns the length of the axis.
 */
function placeLaneEvents(
  { laneEvents, arrows, callouts }: Omit<Layout, 'length'>,
  gap: number,
  isVertical: boolean,
): number {
  // For each lane and for each side with callouts, these maps hold the position on the axis at which the free space
  // begins.
  const laneEnds = new Map<number, number>();
  const sideEnds = new Map<number, number>();
  let latestEnd = 0;

  for (const laneEvent of laneEvents) {
    const { frameIndex, serverId, band, entryBoxes } = laneEvent;
    const eventCallouts = callouts.filter((callout) => callout.laneEvent === laneEvent);
    // The label of the last step is placed before its letter, and every other label after its letter.
    const measureLabel = (callout: Layout['callouts'][number], isBefore: boolean): number =>
      14 + (!isVertical && isBefore === (callout === callouts.at(-1)) ? callout.label.length * 9 + 14 : 0);
    laneEvent.start = Math.max(
      frameIndex === laneEvents[0]?.frameIndex ? 0 : latestEnd + gap / 2,
      band === undefined ? 0 : (laneEnds.get(serverId) ?? 0),
      ...arrows.filter(({ to }) => to === laneEvent).map(({ from }) => from.end + 6 + gap * 2),
      ...eventCallouts.map((callout) => (sideEnds.get(callout.side) ?? -50) + measureLabel(callout, true)),
    );

    laneEvent.end = laneEvent.start;
    if (band !== undefined) laneEnds.set(serverId, laneEvent.start + measureBandLabel(band, isVertical) + gap);
    for (const box of entryBoxes) {
      const halfLength = isVertical ? 12 : measureCommand(box.entry.command) / 2 + 2;
      laneEvent.end = Math.max(laneEvent.end, (laneEnds.get(serverId) ?? 0) + halfLength);
      box.position = laneEvent.end;
      laneEnds.set(serverId, laneEvent.end + halfLength + 2);
    }

    for (const callout of eventCallouts) sideEnds.set(callout.side, laneEvent.end + measureLabel(callout, false));
    latestEnd = Math.max(latestEnd, laneEvent.end);
  }
  return Math.max(latestEnd + 30, ...laneEnds.values(), ...sideEnds.values());
}

/**
 * Lays out a diagram on an axis of the given `length`, or on a longer one if its labels would otherwise overlap.
 *
 * @param isVertical whether time runs downwards, so that a label occupies its height on the axis instead of its width
 */
export function layOutDiagram(
  content: DiagramContent,
  deliveries: readonly Delivery[],
  length: number,
  isVertical: boolean,
): Layout {
  const parts = collectLaneEvents(content, deliveries);
  // A binary search finds the widest gap that fits.
  let gap = 2;
  for (let step = 32; step >= 0.25; step /= 2) {
    if (placeLaneEvents(parts, gap + step, isVertical) <= length) gap += step;
  }
  return { ...parts, length: Math.max(length, placeLaneEvents(parts, gap, isVertical)) };
}
