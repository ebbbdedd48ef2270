/**
 * Computes the layout of the space-time diagram for a `Story`, which holds the steps, messages and entries that explain a run.
 * Each server has a lane along the time axis. The axis preserves only the order of events: each event gets the space that its
 * label needs, regardless of how much time has passed. Lengths are in SVG units.
 */
import type { Frame, LogEntry } from '../../sim/time-travel/trace.ts';
import { type Delivery, isLeading, listEvents } from '../lessons/run-history.ts';
import type { Step } from '../lessons/story-steps.ts';
import type { Story } from '../lessons/story.ts';

/**
 * A section of a server's lane during which the server keeps its role and term. Consecutive terms that have no message or step in
 * the diagram share one band, from `term` to `lastTerm`.
 */
export interface Band {
  readonly kind: 'follower' | 'leader' | 'crashed';
  readonly term: number;
  lastTerm: number;
}

/** What is drawn for one server in one frame. On the time axis, its band begins at `start`, and its last entry lies at `end`. */
export interface Mark {
  readonly frameIndex: number;
  readonly serverId: number;
  band?: Band;
  /** The peers that this server is cut off from, starting at this frame. It is set only in frames in which the list changes. */
  cutPeers?: readonly number[];
  /** The entries that the server appends in this frame. Each is drawn as a small box whose centre is at `time` on the axis. */
  readonly entryBoxes: { readonly entry: LogEntry; time: number }[];
  start: number;
  end: number;
}

export interface Layout {
  readonly length: number;
  /** The servers of the lanes, in their order. */
  readonly ids: readonly number[];
  /** The marks in time order. */
  readonly marks: readonly Mark[];
  readonly arrows: readonly (Delivery & { readonly from: Mark; readonly to: Mark })[];
  /**
   * A callout shows the letter and the label of a step. It is drawn on a rail, which is a line parallel to the lanes: `rail` is
   * -1 before the first lane, and 1 after the last lane.
   */
  readonly callouts: readonly (Step & { readonly mark: Mark; readonly rail: number })[];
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
export function formatTerms({ term, lastTerm }: Band): string {
  return term === lastTerm ? `${term}` : `${term}–${lastTerm}`;
}

/**
 * Returns the peers whose cut links are drawn on the lane of server `id`. A cut link is drawn for only one of its two servers:
 * the server that has more cut links or, in a tie, the server with the lower id.
 */
function listCuts({ links }: Frame, id: number): readonly number[] {
  const cuts = links.filter(({ fault }) => fault === 'cut');
  const listPeers = (serverId: number): readonly number[] => [
    ...new Set(cuts.flatMap(({ from, to }) => (from === serverId ? [to] : to === serverId ? [from] : []))),
  ];
  return listPeers(id).filter((peer, _, { length }) => (length - listPeers(peer).length || peer - id) > 0);
}

/** Collects everything that is to be drawn. `placeMarks` assigns the positions afterwards. */
function collectMarks(
  { history, startFrame, steps, entries }: Story,
  deliveries: readonly Delivery[],
): Omit<Layout, 'length'> {
  const marks = new Map<string, Mark>();
  const getOrCreateMark = (frameIndex: number, serverId: number): Mark => {
    const mark = marks.get(`${frameIndex} ${serverId}`) ?? {
      frameIndex,
      serverId,
      entryBoxes: [],
      start: 0,
      end: 0,
    };
    marks.set(`${frameIndex} ${serverId}`, mark);
    return mark;
  };
  // The arrows come first, so that a sender precedes its receiver within a frame.
  const arrows = deliveries.map((each) => ({
    ...each,
    from: getOrCreateMark(each.sentFrame, each.message.from),
    to: getOrCreateMark(each.receivedFrame, each.message.to),
  }));
  const busyTerms = new Set([
    ...deliveries.map(({ message }) => message.term),
    ...steps.map(({ server }) => server.currentTerm),
  ]);
  const [bands, cuts] = [new Map<number, Band>(), new Map<number, string>()];
  for (const [frameIndex, frame] of [...history.trace.entries()].slice(Math.max(0, startFrame - 1))) {
    for (const server of frame.servers) {
      const { id, currentTerm: term } = server;
      const cutPeers = listCuts(frame, id);
      if (cutPeers.join() !== (cuts.get(id) ?? '')) getOrCreateMark(frameIndex, id).cutPeers = cutPeers;
      cuts.set(id, cutPeers.join());
      const kind = server.status === 'crashed' ? 'crashed' : isLeading(server) ? 'leader' : 'follower';
      const band = bands.get(id);
      if (band?.kind === kind && (kind === 'crashed' || band.lastTerm === term)) continue;
      const isIdle = band?.kind === 'follower' && !busyTerms.has(term) && !busyTerms.has(band.lastTerm);
      if (isIdle && kind === 'follower' && term > band.lastTerm) band.lastTerm = term;
      else bands.set(id, (getOrCreateMark(frameIndex, id).band = { kind, term, lastTerm: term }));
    }
  }
  for (const entry of entries)
    for (const { frameIndex, server } of listEvents(history, 'appended', entry))
      if (frameIndex >= startFrame) getOrCreateMark(frameIndex, server.id).entryBoxes.push({ entry, time: 0 });
  const ids = [...bands.keys()].toSorted((a, b) => a - b);
  const callouts = steps.map((step, i) => {
    const nearestRail = Math.sign(ids.indexOf(step.server.id) - (ids.length - 1) / 2);
    // A step goes on the rail that is nearest to its lane. Steps of the middle lane alternate between the two rails. Steps that
    // share a frame alternate too, because they could otherwise overlap.
    const shouldAlternate =
      nearestRail === 0 || steps.some((other) => other !== step && other.frameIndex === step.frameIndex);
    return {
      ...step,
      mark: getOrCreateMark(step.frameIndex, step.server.id),
      rail: shouldAlternate ? ((steps.length - i) % 2) * 2 - 1 : nearestRail,
    };
  });
  return { ids, arrows, callouts, marks: [...marks.values()].toSorted((a, b) => a.frameIndex - b.frameIndex) };
}

function measureBandLabel(band: Band, isVertical: boolean): number {
  if (band.kind === 'crashed') return 24;
  if (isVertical) return band.kind === 'leader' ? 36 : 22;
  return formatTerms(band).length * 8 + (band.kind === 'leader' ? 32 : 12);
}

/**
 * Moves each mark to the earliest position that its labels and messages allow, plus a spacing that is proportional to `gap`.
 * Returns the length of the axis.
 */
function placeMarks({ marks, arrows, callouts }: Omit<Layout, 'length'>, gap: number, isVertical: boolean): number {
  // These maps hold the position on the axis from which each lane and each rail is free.
  const [laneEnds, railEnds] = [new Map<number, number>(), new Map<number, number>()];
  let latestEnd = 0;
  for (const mark of marks) {
    const { frameIndex, serverId, band, entryBoxes } = mark;
    const markCallouts = callouts.filter((callout) => callout.mark === mark);
    // The label of the last step is placed before its letter, and every other label after its letter.
    const measureLabel = (callout: Layout['callouts'][number], isBefore: boolean): number =>
      14 + (!isVertical && isBefore === (callout === callouts.at(-1)) ? callout.label.length * 9 + 14 : 0);
    mark.start = Math.max(
      frameIndex === marks[0]?.frameIndex ? 0 : latestEnd + gap / 2,
      band === undefined ? 0 : (laneEnds.get(serverId) ?? 0),
      ...arrows.filter(({ to }) => to === mark).map(({ from }) => from.end + 6 + gap * 2),
      ...markCallouts.map((callout) => (railEnds.get(callout.rail) ?? -50) + measureLabel(callout, true)),
    );
    mark.end = mark.start;
    if (band !== undefined) laneEnds.set(serverId, mark.start + measureBandLabel(band, isVertical) + gap);
    for (const box of entryBoxes) {
      const halfLength = isVertical ? 12 : measureCommand(box.entry.command) / 2 + 2;
      box.time = mark.end = Math.max(mark.end, (laneEnds.get(serverId) ?? 0) + halfLength);
      laneEnds.set(serverId, mark.end + halfLength + 2);
    }
    for (const callout of markCallouts) railEnds.set(callout.rail, mark.end + measureLabel(callout, false));
    latestEnd = Math.max(latestEnd, mark.end);
  }
  return Math.max(latestEnd + 30, ...laneEnds.values(), ...railEnds.values());
}

/**
 * Lays out a story on an axis of the given `length`, or on a longer one if its labels would otherwise overlap.
 *
 * @param isVertical whether time runs downwards, so that a label occupies its height on the axis instead of its width
 */
export function layOutStory(
  story: Story,
  deliveries: readonly Delivery[],
  length: number,
  isVertical: boolean,
): Layout {
  const parts = collectMarks(story, deliveries);
  // A binary search finds the widest gap that fits.
  let gap = 2;
  for (let step = 32; step >= 0.25; step /= 2) if (placeMarks(parts, gap + step, isVertical) <= length) gap += step;
  return { ...parts, length: Math.max(length, placeMarks(parts, gap, isVertical)) };
}
