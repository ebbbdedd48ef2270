/** Merges the events of all threads in time order. An event is held back until no thread can report an earlier one. */

import { NOTICE } from '../node/events.ts';
import type { PostedArrivals, RequestNote, TrafficItem } from './arrivals.ts';
import { Listeners } from './listeners.ts';
import type { SharedClock } from './shared-clock.ts';
import type { ClusterEvent, EventDetail } from './view.ts';

/**
 * After this many checks without a report, a thread counts as stalled and no longer delays the events of other threads.
 * The limit is a number of checks rather than a duration: if the supervisor's own thread was busy, the reports may have
 * been sent on time but not read yet.
 */
const STALL_CHECKS_MAX = 10;
/** The number of events that are kept for listeners that subscribe later. */
const HISTORY_MAX = 200;
/** This is enough for the first seconds of nine nodes. */
const FIRST_TRAFFIC_MAX = 500;
/** The kinds of events that a node emits over and over while it cannot reach a majority. */
const REPEATING_KINDS: ReadonlySet<string> = new Set(['vote', 'noQuorum']);
/** The maximum number of texts whose repetitions are counted. When it is reached, all counts restart. */
const COUNTED_TEXTS_MAX = 1000;

/** An event as it is added to the stream. `epochMs` is the time at which it happened. */
export interface PendingEvent extends Pick<ClusterEvent, 'level' | 'kind' | 'text'> {
  readonly epochMs: number;
  /** The time on the demo's shared clock, if the event has not happened just now. */
  readonly sharedClockMs?: number | undefined;
  /** The default is `NOTICE`, which carries no structured data. */
  readonly detail?: EventDetail;
}

/** A thread that reports events. */
export interface EventReporter {
  /** The epoch time up to which all events of the thread were reported. It is Infinity while no thread runs. */
  readonly eventWatermarkMs: number;
}

export class EventStream {
  /** The epoch time at which the clock of the stream reads 0. */
  readonly #startedMs: number;
  readonly #sharedClock: Pick<SharedClock, 'nowMs'> | undefined;
  readonly #listeners: Listeners<ClusterEvent> = new Listeners();
  /**
   * How often each event has occurred, keyed by node and text. An event of the whole cluster is keyed by node 0, so
   * `nodes` lists the nodes that reported it.
   */
  readonly #repetitions: Map<string, { count: number; readonly nodes: Set<number> }> = new Map();
  /** The number of checks since the last report of each reporter. */
  readonly #stallChecks: WeakMap<EventReporter, { readonly lastWatermarkMs: number; readonly checkCount: number }> =
    new WeakMap();
  readonly #trafficListeners: Listeners<TrafficItem> = new Listeners();
  #pendingItems: { readonly epochMs: number; readonly item: TrafficItem }[] = [];
  #history: ClusterEvent[] = [];
  /** The first events and arrivals, which tell of the first election. The dashboard subscribes only after that. */
  readonly #firstTraffic: TrafficItem[] = [];

  /** @param sharedClock if given, events show the time on this clock, which does not count pauses */
  constructor(startedMs: number, sharedClock?: Pick<SharedClock, 'nowMs'>) {
    this.#startedMs = startedMs;
    this.#sharedClock = sharedClock;
  }

  /** Adds an event of a node. Node 0 stands for the user or the whole cluster. */
  add(node: number, { epochMs, sharedClockMs, level, kind, text, detail = NOTICE }: PendingEvent): void {
    // The shared clock counts whole microseconds. Rounding to them gives all events of a pause exactly the same time.
    const sharedMs = sharedClockMs === undefined ? this.#sharedClock?.nowMs() : Math.round(sharedClockMs * 1000) / 1000;
    const atMs = sharedMs ?? epochMs - this.#startedMs;
    this.#pendingItems.push({ epochMs, item: { atMs, node, level, kind, text, detail } });
  }

  /** Adds an item that only the diagram of messages shows. */
  addTraffic(epochMs: number, item: PostedArrivals | RequestNote): void {
    this.#pendingItems.push({ epochMs, item });
  }

  /** Detects stalled threads. It must be called at regular intervals if there is more than one thread. */
  checkStalls(reporters: readonly EventReporter[]): void {
    for (const reporter of reporters) {
      const watermarkMs = reporter.eventWatermarkMs;
      const previous = this.#stallChecks.get(reporter);
      const checkCount = previous?.lastWatermarkMs === watermarkMs ? previous.checkCount + 1 : 0;
      this.#stallChecks.set(reporter, { lastWatermarkMs: watermarkMs, checkCount });
    }
  }

  /** Emits the events that precede any event that the reporters may still send. */
  emit(reporters: readonly EventReporter[], nowMs: number): void {
    const reportedTimesMs = reporters
      .filter((reporter) => !this.#isStalled(reporter))
      .map(({ eventWatermarkMs }) => eventWatermarkMs);
    this.#emitUntil(Math.min(nowMs, ...reportedTimesMs));
  }

  /** Emits all remaining events, once no thread can report any more. */
  end(): void {
    this.#emitUntil(Infinity);
  }

  /** Drops all past events, because a simulated cluster begins another run. */
  clear(): void {
    this.#history = [];
    this.#repetitions.clear();
  }

  /** Calls `listener` with the recent events and then with each new one. Returns a function that unsubscribes. */
  listen(listener: (event: ClusterEvent) => void): () => void {
    return this.#listeners.add('onEvent()', listener, this.#history);
  }

  /** Works like {@link listen}, but also passes on the arrivals, each in its place among the events. */
  listenToTraffic(listener: (item: TrafficItem) => void): () => void {
    return this.#trafficListeners.add('onTraffic()', listener, this.#firstTraffic);
  }

  #isStalled(reporter: EventReporter): boolean {
    const stallCheck = this.#stallChecks.get(reporter);
    return stallCheck?.lastWatermarkMs === reporter.eventWatermarkMs && stallCheck.checkCount >= STALL_CHECKS_MAX;
  }

  #emitUntil(untilMs: number): void {
    const dueItems = this.#pendingItems.filter(({ epochMs }) => epochMs <= untilMs);
    if (dueItems.length === 0) return;
    this.#pendingItems = this.#pendingItems.filter(({ epochMs }) => epochMs > untilMs);

    const items = dueItems.toSorted((a, b) => a.epochMs - b.epochMs).map(({ item }) => item);
    for (const item of items.map((each) => ('detail' in each ? this.#countRepetition(each) : each))) {
      if (this.#firstTraffic.length < FIRST_TRAFFIC_MAX) this.#firstTraffic.push(item);
      this.#trafficListeners.notify(item);
      if (!('detail' in item)) continue;

      this.#history.push(item);
      this.#listeners.notify(item);
    }
    if (this.#history.length > HISTORY_MAX) this.#history = this.#history.slice(-HISTORY_MAX);
  }

  /**
   * Sets `times` on an event that repeats an earlier one. The counts of a node restart when its role changes, unless it
   * only begins a pre-vote, which changes nothing yet.
   */
  #countRepetition(event: ClusterEvent): ClusterEvent {
    const { node, kind, text, detail } = event;
    const beginsPreVote = detail.kind === 'role' && detail.to === 'preCandidate';
    if (kind === 'role' && !beginsPreVote) {
      for (const [key, { nodes }] of this.#repetitions) if (nodes.has(node)) this.#repetitions.delete(key);
    }
    if (!REPEATING_KINDS.has(kind)) return event;

    // The nodes of a minority partition take turns reporting `noQuorum`, so the event is attributed to the whole
    // cluster (node 0) and has a single count.
    const attributedEvent = kind === 'noQuorum' ? { ...event, node: 0 } : event;
    const key = `${attributedEvent.node} ${text}`;
    const repetition = this.#repetitions.get(key);
    if (repetition === undefined) {
      if (this.#repetitions.size >= COUNTED_TEXTS_MAX) this.#repetitions.clear();
      this.#repetitions.set(key, { count: 1, nodes: new Set([node]) });
      return attributedEvent;
    }

    repetition.count += 1;
    repetition.nodes.add(node);
    return { ...attributedEvent, times: repetition.count };
  }
}

/** Returns whether to print an event. A repeated event is printed only the 1st, 10th, 100th time, and so on. */
export function shouldPrintEvent({ times = 1 }: Pick<ClusterEvent, 'times'>): boolean {
  return /^10*$/.test(String(times));
}
