/**
 * Places a story on the time axis of the space-time diagram. Only the order of events is kept. Each event gets the space that its
 * label needs, regardless of how much time has passed. Lengths are in units of the SVG.
 */
import type { Frame, LogEntry } from '../../sim/time-travel/trace.ts';
import { type Delivery, isLeading, listEvents } from '../lessons/run-history.ts';
import type { Step } from '../lessons/story-steps.ts';
import type { Story } from '../lessons/story.ts';

/** A stretch of a lane in which a server keeps its role. Terms in which nothing else happens share one band. */
export interface Band {
  readonly kind: 'follower' | 'leader' | 'crashed';
  readonly term: number;
  lastTerm: number;
}

/** What is drawn for one server in one frame. It begins at `start` with its band, and its last entry lies at `end`. */
export interface Mark {
  readonly at: number;
  readonly serverId: number;
  band?: Band;
  /** The servers to which this server's links are cut from here on. It is set only when that changes. */
  cutFrom?: readonly number[];
  readonly chips: { readonly entry: LogEntry; time: number }[];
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
  /** The letter of each step is drawn on a rail, which is a line before the first lane (-1) or after the last lane (1). */
  readonly pins: readonly (Step & { readonly mark: Mark; readonly rail: number })[];
}

/** Shortens a command to what fits into an entry. It keeps the end, where the value is. */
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

/** A cut link is drawn on the lane of only one of its servers: the one that has lost more links, or else the first. */
function listCuts({ links }: Frame, id: number): readonly number[] {
  const cuts = links.filter(({ fault }) => fault === 'cut');
  const listPeers = (own: number): readonly number[] => [
    ...new Set(cuts.flatMap(({ from, to }) => (from === own ? [to] : to === own ? [from] : []))),
  ];
  return listPeers(id).filter((peer, _, { length }) => (length - listPeers(peer).length || peer - id) > 0);
}

/** Finds everything that is drawn, without a position yet. */
function collectMarks(
  { history, startAt, steps, entries }: Story,
  deliveries: readonly Delivery[],
): Omit<Layout, 'length'> {
  const marks = new Map<string, Mark>();
  const getOrCreateMark = (at: number, serverId: number): Mark => {
    const mark = marks.get(`${at} ${serverId}`) ?? { at, serverId, chips: [], start: 0, end: 0 };
    marks.set(`${at} ${serverId}`, mark);
    return mark;
  };
  // The arrows come first, so that a sender precedes its receiver within a frame.
  const arrows = deliveries.map((each) => ({
    ...each,
    from: getOrCreateMark(each.sentAt, each.message.from),
    to: getOrCreateMark(each.receivedAt, each.message.to),
  }));
  const busyTerms = new Set([
    ...deliveries.map(({ message }) => message.term),
    ...steps.map(({ server }) => server.currentTerm),
  ]);
  const [bands, cuts] = [new Map<number, Band>(), new Map<number, string>()];
  for (const [at, frame] of [...history.trace.entries()].slice(Math.max(0, startAt - 1))) {
    for (const server of frame.servers) {
      const { id, currentTerm: term } = server;
      const cutFrom = listCuts(frame, id);
      if (cutFrom.join() !== (cuts.get(id) ?? '')) getOrCreateMark(at, id).cutFrom = cutFrom;
      cuts.set(id, cutFrom.join());
      const kind = server.status === 'crashed' ? 'crashed' : isLeading(server) ? 'leader' : 'follower';
      const band = bands.get(id);
      if (band?.kind === kind && (kind === 'crashed' || band.lastTerm === term)) continue;
      const isIdle = band?.kind === 'follower' && !busyTerms.has(term) && !busyTerms.has(band.lastTerm);
      if (isIdle && kind === 'follower' && term > band.lastTerm) band.lastTerm = term;
      else bands.set(id, (getOrCreateMark(at, id).band = { kind, term, lastTerm: term }));
    }
  }
  for (const entry of entries)
    for (const { at, server } of listEvents(history, 'appended', entry))
      if (at >= startAt) getOrCreateMark(at, server.id).chips.push({ entry, time: 0 });
  const ids = [...bands.keys()].toSorted((a, b) => a - b);
  const pins = steps.map((step, i) => {
    const nearestRail = Math.sign(ids.indexOf(step.server.id) - (ids.length - 1) / 2);
    // The steps of the middle lane alternate between the two rails. So do the steps of one frame, which may lie at the same
    // point.
    const alternatesRails =
      nearestRail === 0 || steps.some((other) => other !== step && other.at === step.at);
    return {
      ...step,
      mark: getOrCreateMark(step.at, step.server.id),
      rail: alternatesRails ? ((steps.length - i) % 2) * 2 - 1 : nearestRail,
    };
  });
  return { ids, arrows, pins, marks: [...marks.values()].toSorted((a, b) => a.at - b.at) };
}

function measureBandLabel(band: Band, isVertical: boolean): number {
  if (band.kind === 'crashed') return 24;
  if (isVertical) return band.kind === 'leader' ? 36 : 22;
  return formatTerms(band).length * 8 + (band.kind === 'leader' ? 32 : 12);
}

/** Moves each mark to the earliest position that its labels and messages allow, with `gap` to spare. Returns the length of the axis. */
function placeMarks(
  { marks, arrows, pins }: Omit<Layout, 'length'>,
  gap: number,
  isVertical: boolean,
): number {
  // These are the positions from which each lane and each rail is free.
  const [lanes, rails] = [new Map<number, number>(), new Map<number, number>()];
  let now = 0;
  for (const mark of marks) {
    const { at, serverId, band, chips } = mark;
    const ownPins = pins.filter((pin) => pin.mark === mark);
    // The label of the last step is placed before its letter, and every other label after its letter.
    const measureLabel = (pin: Layout['pins'][number], isBefore: boolean): number =>
      14 + (!isVertical && isBefore === (pin === pins.at(-1)) ? pin.label.length * 9 + 14 : 0);
    mark.start = Math.max(
      at === marks[0]?.at ? 0 : now + gap / 2,
      band === undefined ? 0 : (lanes.get(serverId) ?? 0),
      ...arrows.filter(({ to }) => to === mark).map(({ from }) => from.end + 6 + gap * 2),
      ...ownPins.map((pin) => (rails.get(pin.rail) ?? -50) + measureLabel(pin, true)),
    );
    mark.end = mark.start;
    if (band !== undefined) lanes.set(serverId, mark.start + measureBandLabel(band, isVertical) + gap);
    for (const chip of chips) {
      const half = isVertical ? 12 : measureCommand(chip.entry.command) / 2 + 2;
      chip.time = mark.end = Math.max(mark.end, (lanes.get(serverId) ?? 0) + half);
      lanes.set(serverId, mark.end + half + 2);
    }
    for (const pin of ownPins) rails.set(pin.rail, mark.end + measureLabel(pin, false));
    now = Math.max(now, mark.end);
  }
  return Math.max(now + 30, ...lanes.values(), ...rails.values());
}

/**
 * Lays a story out on an axis of `length`, or on a longer one if its labels would overlap otherwise.
 *
 * @param isVertical whether time runs downwards, so that a label takes its height instead of its width
 */
export function layOut(
  story: Story,
  deliveries: readonly Delivery[],
  length: number,
  isVertical: boolean,
): Layout {
  const parts = collectMarks(story, deliveries);
  // A binary search finds the widest gap that fits.
  let gap = 2;
  for (let step = 32; step >= 0.25; step /= 2)
    if (placeMarks(parts, gap + step, isVertical) <= length) gap += step;
  return { ...parts, length: Math.max(length, placeMarks(parts, gap, isVertical)) };
}
