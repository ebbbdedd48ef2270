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

const COMMAND_CHARACTERS_MAX = 7;

/** Shortens a command to what fits into an entry. It keeps the end, where the value is. */
export function shortenCommand(command: string): string {
  return command.length > COMMAND_CHARACTERS_MAX ? `…${command.slice(2 - COMMAND_CHARACTERS_MAX)}` : command;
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

/**
 * Lays a story out on an axis of at least `length`, or on a longer one if its labels would overlap otherwise.
 *
 * @param isVertical whether time runs downwards, so that a label takes its height instead of its width
 */
export function layOut(
  story: Story,
  deliveries: readonly Delivery[],
  length: number,
  isVertical: boolean,
): Layout {
  const { history, steps, entries, startAt } = story;
  const bands = listBands(story, deliveries);
  const appends = history.events.flatMap(({ kind, at, server, entry }) =>
    kind === 'appended' &&
    at >= startAt &&
    entry !== undefined &&
    entries.some((each) => isSameEntry(each, entry))
      ? [{ at, serverId: server.id, entry }]
      : [],
  );
  const sends = deliveries.map(({ message, sentAt }) => ({ at: sentAt, serverId: message.from }));
  const receipts = deliveries.map(({ message, receivedAt, sentAt }) => ({
    at: receivedAt,
    serverId: message.to,
    sender: `${sentAt} ${message.from}`,
  }));
  const toKey = ({ at, serverId }: { readonly at: number; readonly serverId: number }): string =>
    `${at} ${serverId}`;
  // Within one frame, senders come before receivers.
  const moments = [
    ...new Map(
      [...sends, ...bands, ...appends, ...steps, ...receipts].map((each) => [toKey(each), each]),
    ).values(),
  ].toSorted((a, b) => a.at - b.at);

  const place = (gap: number): Layout => {
    const times = new Map<string, { readonly start: number; readonly end: number }>();
    const free = new Map<number, number>();
    const placed = { bands: [] as Layout['bands'][number][], chips: [] as Layout['chips'][number][] };
    let [now, pinned] = [0, -Infinity];
    for (const moment of moments) {
      const { serverId } = moment;
      const isHere = (other: typeof moment | Band): boolean =>
        other.at === moment.at && other.serverId === serverId;
      const [band, isStep] = [bands.find(isHere), steps.some(isHere)];
      const arrivals = receipts
        .filter(isHere)
        .map(({ sender }) => (times.get(sender)?.end ?? 0) + 6 + gap * 2);
      const isFirst = moment.at === moments[0]?.at;
      const start = isFirst
        ? 0
        : Math.max(
            now + gap / 2,
            ...arrivals,
            isStep ? pinned + 26 : 0,
            band ? (free.get(serverId) ?? 0) : 0,
          );
      let end = start;
      if (band !== undefined) {
        placed.bands.push({ ...band, time: start });
        const labelWidth =
          band.kind === 'follower' ? formatTerms(band).length * 8 + 12 : band.kind === 'leader' ? 40 : 24;
        free.set(serverId, start + (isVertical ? (band.kind === 'leader' ? 36 : 22) : labelWidth) + gap);
      }
      for (const { entry } of appends.filter(isHere)) {
        const half = isVertical ? 12 : measureCommand(entry.command) / 2 + 2;
        end = Math.max(end, (free.get(serverId) ?? 0) + half);
        placed.chips.push({ serverId, entry, time: end });
        free.set(serverId, end + half + 2);
      }
      times.set(toKey(moment), { start, end });
      if (!isFirst || end > start) now = Math.max(now, end);
      if (isStep) pinned = end;
    }
    const findTimes = (at: number, serverId: number): { readonly start: number; readonly end: number } =>
      times.get(toKey({ at, serverId })) ?? { start: now, end: now };
    const arrows = deliveries.map((delivery) => {
      const { message, sentAt, receivedAt } = delivery;
      const { start, end } = findTimes(receivedAt, message.to);
      return {
        delivery,
        from: findTimes(sentAt, message.from).end,
        to: message.entries.length > 0 ? end : start,
      };
    });
    const pins = steps.map(({ at, serverId }) => findTimes(at, serverId).end);
    return { ...placed, arrows, pins, length: Math.max(now + 30, ...free.values()) };
  };

  let layout = place(2);
  for (let gap = 3; gap < 90; gap *= 1.12) {
    const wider = place(gap);
    if (wider.length > length) break;
    layout = wider;
  }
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
