/** The recent past of a cluster, in bounded memory: its events, and how many writes it has committed in each second. */

import type { ClusterView } from '../../cluster/view.ts';
import { makePrintable } from '../terminal/text.ts';
import type { DashboardState, EventLine } from './dashboard-state.ts';

const EVENTS_MAX = 500;
const SECONDS_MAX = 300;
/**
 * If the timeline is full and has more routine events than this, one of them is discarded instead of the oldest event.
 */
const ROUTINE_EVENTS_MAX = 100;
/** A plain event is an echo if another one had the same text within this time. */
const ECHO_MS = 2000;

/**
 * Returns the number of events up to the bottom of the page of events. The event at the bottom may have been discarded.
 */
export function countEventsToBottom({ events, uiState: { bottomEvent } }: DashboardState): number {
  if (bottomEvent === undefined) return events.length;
  return events.indexOf(bottomEvent) + 1 || events.filter(({ atMs }) => atMs <= bottomEvent.atMs).length;
}

export class Timeline {
  #events: readonly EventLine[] = [];
  /**
   * The revision of the store at the end of each second. Throughput is computed from revisions so that it includes the
   * writes of clients other than the dashboard.
   */
  readonly #revisionBySecond = new Map<number, number>();

  addEvent(event: EventLine): void {
    const text = makePrintable(event.text);
    const isEcho = this.#events.some((other) => other.text === text && Math.abs(event.atMs - other.atMs) < ECHO_MS);
    const isRoutine = event.isRoutine === true || (isEcho && event.tone === 'plain');
    // Nodes report their events with a delay, so events can arrive out of order.
    const events = [...this.#events, { ...event, text, isRoutine }].toSorted((a, b) => a.atMs - b.atMs);
    const routineEvents = events.filter((each) => each.isRoutine === true);
    const [oldest] = routineEvents.length > ROUTINE_EVENTS_MAX ? routineEvents : events;
    this.#events = events.length > EVENTS_MAX ? events.filter((each) => each !== oldest) : events;
  }

  addView({ atMs, nodes }: ClusterView): void {
    const revisions = nodes.flatMap(({ status }) => status?.revision ?? []);
    if (revisions.length > 0) this.addRevision(atMs, Math.max(...revisions));
  }

  /** Records the number of writes that have been committed so far. */
  addRevision(atMs: number, revision: number): void {
    const second = Math.floor(atMs / 1000);
    this.#revisionBySecond.set(second, revision);
    for (const recordedSecond of this.#revisionBySecond.keys()) {
      if (recordedSecond >= second - SECONDS_MAX) break;
      this.#revisionBySecond.delete(recordedSecond);
    }
  }

  /** Begins the measurement of throughput anew, because writes may have been committed unseen. */
  clearRevisions(): void {
    this.#revisionBySecond.clear();
  }

  listEvents(untilMs: number): readonly EventLine[] {
    return this.#events.filter(({ atMs }) => atMs <= untilMs);
  }

  /**
   * Returns the number of writes in each complete second. If some seconds have no sample, the writes are spread evenly
   * over them.
   */
  listThroughput(untilMs: number): readonly number[] {
    const samples = [...this.#revisionBySecond].filter(([second]) => second < Math.floor(untilMs / 1000));
    return samples.flatMap(([second, revision], position) => {
      const [secondBefore, revisionBefore] = samples[position - 1] ?? [second, revision];
      const gapSeconds = second - secondBefore;
      return Array.from({ length: gapSeconds }, () =>
        Math.max(0, Math.round((revision - revisionBefore) / gapSeconds)),
      );
    });
  }
}
