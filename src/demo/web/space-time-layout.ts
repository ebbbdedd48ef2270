/**
 * Places a story on the time axis of the space-time diagram. Only the order of events is kept: each gets the room that its
 * label needs, however much or little time has passed. Lengths are in units of the SVG.
 */
import type { LogEntry, ServerState } from '../../sim/time-travel/trace.ts';
import { type Delivery, findServer, isLeading, isSameEntry } from '../lessons/run-history.ts';
import type { Story } from '../lessons/story.ts';

/** A stretch of a lane in which a server keeps its role. Terms in which nothing else happens share one band. */
export interface Band {
  readonly serverId: number;
  readonly at: number;
  readonly kind: 'follower' | 'leader' | 'crashed';
  readonly term: number;
  readonly lastTerm: number;
}

/** A position on the time axis. */
export type Placed<T> = T & { readonly time: number };

/** The bands of all lanes in the order of time, and where everything else lies. */
export interface Layout {
  readonly length: number;
  readonly bands: readonly Placed<Band>[];
  readonly chips: readonly Placed<{ readonly serverId: number; readonly entry: LogEntry }>[];
  readonly arrows: readonly { readonly delivery: Delivery; readonly from: number; readonly to: number }[];
  /** The time of each step of the story. */
  readonly pins: readonly number[];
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

function classify(server: ServerState): Band['kind'] {
  if (server.status === 'crashed') return 'crashed';
  return isLeading(server) ? 'leader' : 'follower';
}

function listBands(
  { history: { trace }, startAt, steps }: Story,
  deliveries: readonly Delivery[],
): readonly Band[] {
  const busyTerms = new Set([
    ...deliveries.map(({ message }) => message.term),
    ...steps.map(({ at, serverId }) => findServer(trace, at, serverId)?.currentTerm),
  ]);
  const bands: Band[] = [];
  const latest = new Map<number, number>();
  for (let at = Math.max(0, startAt - 1); at < trace.length; at++) {
    for (const server of trace[at]?.servers ?? []) {
      const [kind, term, position] = [classify(server), server.currentTerm, latest.get(server.id) ?? -1];
      const band = bands[position];
      if (band?.kind === kind && (kind === 'crashed' || band.lastTerm === term)) continue;
      const isIdle = kind === 'follower' && !busyTerms.has(term) && !busyTerms.has(band?.lastTerm);
      if (isIdle && band?.kind === kind && term > band.lastTerm)
        bands[position] = { ...band, lastTerm: term };
      else latest.set(server.id, bands.push({ serverId: server.id, at, kind, term, lastTerm: term }) - 1);
    }
  }
  return bands;
}

/** What happens to one server in one frame. */
interface Moment {
  readonly at: number;
  readonly serverId: number;
  band?: Band;
  isStep?: true;
  readonly entries: LogEntry[];
  /** The moments at which the messages that arrive here were sent. */
  readonly senders: Moment[];
}

function toKey(at: number, serverId: number): string {
  return `${at} ${serverId}`;
}

/** Returns the moments that are drawn, oldest first. Within a frame, senders come before receivers. */
function listMoments(story: Story, deliveries: readonly Delivery[]): readonly Moment[] {
  const moments = new Map<string, Moment>();
  const obtain = (at: number, serverId: number): Moment => {
    const moment = moments.get(toKey(at, serverId)) ?? { at, serverId, entries: [], senders: [] };
    moments.set(toKey(at, serverId), moment);
    return moment;
  };
  for (const { message, sentAt, receivedAt } of deliveries) {
    const sender = obtain(sentAt, message.from);
    obtain(receivedAt, message.to).senders.push(sender);
  }
  for (const band of listBands(story, deliveries)) obtain(band.at, band.serverId).band = band;
  for (const { at, serverId } of story.steps) obtain(at, serverId).isStep = true;
  for (const { kind, at, server, entry } of story.history.events) {
    const shown =
      kind === 'appended' && at >= story.startAt
        ? story.entries.find((each) => isSameEntry(each, entry))
        : undefined;
    if (shown !== undefined) obtain(at, server.id).entries.push(shown);
  }
  return [...moments.values()].toSorted((a, b) => a.at - b.at);
}

function measureBandLabel(band: Band, isVertical: boolean): number {
  if (band.kind === 'crashed') return 24;
  if (isVertical) return band.kind === 'leader' ? 36 : 22;
  return formatTerms(band).length * 8 + (band.kind === 'leader' ? 32 : 12);
}

/** Places each moment as early as its labels and messages allow, with `gap` to spare. */
function placeMoments(
  moments: readonly Moment[],
  { steps }: Story,
  deliveries: readonly Delivery[],
  gap: number,
  isVertical: boolean,
): Layout {
  // A moment begins with its band and ends with its last entry.
  const [starts, ends] = [new Map<string, number>(), new Map<string, number>()];
  const findEnd = (at: number, serverId: number): number => ends.get(toKey(at, serverId)) ?? 0;
  const free = new Map<number, number>();
  const bands: Placed<Band>[] = [];
  const chips: Layout['chips'][number][] = [];
  let [now, pinned] = [0, -Infinity];
  for (const { at, serverId, band, isStep, entries, senders } of moments) {
    const arrivals = senders.map((sender) => findEnd(sender.at, sender.serverId) + 6 + gap * 2);
    const earliest = [now + gap / 2, isStep ? pinned + 26 : 0, band ? (free.get(serverId) ?? 0) : 0];
    const start = Math.max(0, ...arrivals, ...(at === moments[0]?.at ? [] : earliest));
    let end = start;
    if (band !== undefined) {
      bands.push({ ...band, time: start });
      free.set(serverId, start + measureBandLabel(band, isVertical) + gap);
    }
    for (const entry of entries) {
      const half = isVertical ? 12 : measureCommand(entry.command) / 2 + 2;
      end = Math.max(end, (free.get(serverId) ?? 0) + half);
      chips.push({ serverId, entry, time: end });
      free.set(serverId, end + half + 2);
    }
    starts.set(toKey(at, serverId), start);
    ends.set(toKey(at, serverId), end);
    now = Math.max(now, end);
    if (isStep) pinned = end;
  }
  const arrows = deliveries.map((delivery) => {
    const { message, sentAt, receivedAt } = delivery;
    const to = (message.entries.length > 0 ? ends : starts).get(toKey(receivedAt, message.to)) ?? now;
    return { delivery, from: findEnd(sentAt, message.from), to };
  });
  const pins = steps.map(({ at, serverId }) => findEnd(at, serverId));
  return { bands, chips, arrows, pins, length: Math.max(now + 30, ...free.values()) };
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
  const moments = listMoments(story, deliveries);
  const place = (gap: number): Layout => placeMoments(moments, story, deliveries, gap, isVertical);
  // A binary search finds the widest gap that fits.
  let gap = 2;
  for (let step = 32; step >= 0.25; step /= 2) if (place(gap + step).length <= length) gap += step;
  const layout = place(gap);
  return { ...layout, length: Math.max(length, layout.length) };
}

/** The letter of a step stands before the first lane (rail -1) or after the last (1). Its label is on the left (side -1), right (1), or left out (0). */
export interface Callout {
  readonly rail: number;
  readonly side: number;
  /** The stretch of the rail that it takes. */
  readonly from: number;
  readonly to: number;
  readonly cost: number;
}

/**
 * Chooses rails and sides so that nothing overlaps, few labels are left out, and few lanes are crossed.
 *
 * @param pins `offset` is the number of lanes by which the step lies after the middle of the diagram
 */
export function placeCallouts(
  pins: readonly { readonly time: number; readonly width: number; readonly offset: number }[],
  length: number,
): readonly Callout[] {
  let plans: (readonly Callout[])[] = [[]];
  for (const { time, width, offset } of pins) {
    const choices = [-1, 1]
      .flatMap((rail) =>
        [1, -1, 0].map((side) => {
          const [from, to] = [time - 12 - (side < 0 ? width : 0), time + 12 + (side > 0 ? width : 0)];
          return { rail, side, from, to, cost: (side === 0 ? 10 : 0) - rail * offset };
        }),
      )
      // The second rail goes on below the logs.
      .filter(({ rail, from, to }) => from > -50 && to < length + (rail < 0 ? 20 : 90));
    plans = plans.flatMap((plan) =>
      choices
        .filter(({ rail, from, to }) =>
          plan.every((other) => other.rail !== rail || other.to < from || other.from > to),
        )
        .map((choice) => [...plan, choice]),
    );
  }
  const sumCosts = (plan: readonly Callout[]): number => plan.reduce((sum, { cost }) => sum + cost, 0);
  return plans.toSorted((a, b) => sumCosts(a) - sumCosts(b))[0] ?? [];
}
