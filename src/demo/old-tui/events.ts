/** The events on the screen: which are kept, which are merged, and which are shown. Pure. */
import type { ClusterEvent } from '../../cluster/view.ts';
import { at } from '../../lib/assert.ts';
import { undoText } from '../../sim/time-travel/time-news.ts';
import { screenEvent, type ClientResult, type ScreenEvent } from './model.ts';
import type { State } from './state.ts';
import { marksOf } from './tape.ts';

/** Events kept for scrolling back. */
export const EVENTS_MAX = 1000;
const ECHO_MS = 500;
/** Commits closer than this are those of a load, and share a line. */
const LOAD_MS = 1000;
/** Several nodes report the same news within this time. */
const TOGETHER_MS = 100;
/** Events of level 0 that say more than the user's own act. */
const OUTCOMES: ReadonlySet<string> = new Set([
  'add',
  'replace',
  'removed',
  'ports',
  'fork',
  'undo',
  'begin',
]);

/**
 * `state` with new events of the cluster. When a run begins or is rewound, drops the events that are no longer part
 * of it.
 */
export function withEvents(state: State, news: readonly ClusterEvent[]): State {
  const fresh = news.filter((event) => !isEcho(event, state.userAtMs));
  const start = fresh.findLastIndex(({ kind }) => kind === 'begin');
  if (start !== -1) {
    const empty = { events: [], forgotten: [], results: [], isAnswerNew: false };
    return withEvents({ ...state, ...empty }, fresh.slice(start + 1));
  }
  const index = fresh.findLastIndex(({ kind }) => kind === 'fork' || kind === 'undo');
  const fork = fresh[index];
  if (fork === undefined) return addClusterEvents(state, fresh);
  // The run goes on from an earlier moment: later events have not happened.
  const undone = state.events.findLastIndex(
    ({ kind, text, atMs }) => kind === 'user' && atMs === fork.atMs && undoText(text) === fork.text,
  );
  const events = state.events
    .slice(0, undone === -1 ? undefined : undone)
    .filter(({ atMs }) => atMs <= fork.atMs);
  const forgotten = state.forgotten.filter(({ atMs }) => atMs <= fork.atMs);
  const results = state.results.filter((result) => isOlder(result, fork.atMs) || isStillSent(result, events));
  // An act in the past is shown at once, before the event of the fork that it causes.
  const last = events.at(-1);
  const isAct = fork.kind === 'fork' && last?.kind === 'user' && last.atMs === fork.atMs;
  const since = isAct ? [fork, last, ...fresh.slice(index + 1)] : fresh.slice(index);
  const before = isAct ? events.slice(0, -1) : events;
  return addClusterEvents({ ...state, events: before, forgotten, results, isAnswerNew: false }, since);
}

/** Whether an unanswered request is still part of the run: its client has given up, but the logs show what becomes of it. */
function isStillSent({ verdict, askedAtMs, request }: ClientResult, events: readonly ScreenEvent[]): boolean {
  const isAsk = ({ kind, atMs, text }: ScreenEvent): boolean =>
    kind === 'user' && atMs === askedAtMs && text === request;
  return verdict === 'unknown' && events.some(isAsk);
}

/** Whether there was an answer before the run went back. A request that was pending then was ended as unknown at that moment. */
function isOlder({ verdict, askedAtMs, tookMs }: ClientResult, forkMs: number): boolean {
  const endMs = askedAtMs + tookMs;
  return verdict !== 'waiting' && (endMs < forkMs || (endMs === forkMs && verdict !== 'unknown'));
}

/** `state` with the outcome of an act of the user, as an event. */
export function withLine(state: State, kind: string, text: string): State {
  return addEvents(state, [
    { atMs: state.view?.atMs ?? 0, node: 0, detail: { kind: 'notice' }, level: 0, kind, text },
  ]);
}

/** `state` with an act of the user, as an event. */
export function withUserEvent(state: State, text: string): State {
  const atMs = state.view?.atMs ?? 0;
  return addEvents({ ...state, userAtMs: atMs, isAnswerNew: false }, [
    { atMs, node: 0, detail: { kind: 'notice' }, level: 0, kind: 'user', text },
  ]);
}

/** Whether the cluster reports an act that the screen has shown already: level 0, just after the act, and no outcome. */
function isEcho(event: ClusterEvent, userAtMs: number): boolean {
  return event.level === 0 && !OUTCOMES.has(event.kind) && Math.abs(event.atMs - userAtMs) <= ECHO_MS;
}

function addEvents(state: State, events: readonly ClusterEvent[]): State {
  if (events.length === 0) return state;
  const all = [...state.events];
  let seq = state.nextSeq;
  for (const event of events.slice(-EVENTS_MAX)) {
    const next = screenEvent(event, seq, state.ascii);
    const counted = next.times === undefined ? -1 : all.findLastIndex((each) => isSame(each, next));
    const first = all[counted];
    if (first !== undefined) {
      all[counted] = { ...next, atMs: first.atMs, seq: first.seq };
      continue;
    }
    const last = all.at(-1);
    seq += 1;
    if (last !== undefined && isRepeat(last, next))
      all[all.length - 1] = { ...next, earlierCount: last.earlierCount + 1, sinceMs: last.sinceMs };
    else all.push(next);
  }
  const forgotten = marksOf(state.forgotten, all.slice(0, -EVENTS_MAX));
  return { ...state, events: all.slice(-EVENTS_MAX), forgotten, nextSeq: seq };
}

/** Repeated requests share the line of the first one, which counts them. */
function isSame(first: ScreenEvent, next: ScreenEvent): boolean {
  return first.node === next.node && first.kind === next.kind && first.text === next.text;
}

/** The cluster's events arrive a moment after the screen's own ones, and are merged with them by time. */
function addClusterEvents(state: State, events: readonly ClusterEvent[]): State {
  const atMs = events[0]?.atMs ?? Infinity;
  let from = state.events.length;
  while (isEarly(state.events[from - 1], atMs)) from -= 1;
  const later = state.events.slice(from);
  const before = { events: state.events.slice(0, from), nextSeq: later[0]?.seq ?? state.nextSeq };
  return addEvents(
    { ...state, ...before },
    [...later, ...events].toSorted((a, b) => a.atMs - b.atMs),
  );
}

function isEarly(event: ScreenEvent | undefined, atMs: number): boolean {
  return event !== undefined && event.level === 0 && event.node === 0 && event.atMs > atMs;
}

/**
 * Whether `next` repeats `last` and shares its line. Under load a leader commits twenty times a second, and an isolated node
 * starts one election after the other: separate lines would push out everything else.
 */
function isRepeat(last: ScreenEvent, next: ScreenEvent): boolean {
  if (last.node !== next.node || last.kind !== next.kind || last.level === 0) return false;
  return next.kind === 'commit' ? next.atMs - last.atMs <= LOAD_MS : last.text === next.text;
}

/** The events up to the moment that is shown. */
export function eventsSoFar({ events, view }: Pick<State, 'events' | 'view'>): readonly ScreenEvent[] {
  return view?.time?.isPast === true ? events.filter(({ atMs }) => atMs <= view.atMs) : events;
}

/** An event that several nodes have reported. */
export interface ShownEvent extends ScreenEvent {
  /** The other nodes that reported it just before. */
  readonly others: readonly number[];
}

/** The events of the present level, newest first. If several nodes report the same at about the same time, it is one line. */
export function shownEvents(state: Pick<State, 'events' | 'level' | 'view'>): readonly ShownEvent[] {
  const shown: ShownEvent[] = [];
  for (const event of eventsSoFar(state).toReversed()) {
    if (event.level > state.level) continue;
    const index = indexOfSame(event, shown);
    const later = shown[index];
    if (later === undefined) shown.push({ ...event, others: [] });
    else shown[index] = { ...later, others: [event.node, ...later.others] };
  }
  return shown;
}

/** How many of `shown` are newer than the one that the user has scrolled to. */
export function newerCount({ eventsTop }: Pick<State, 'eventsTop'>, shown: readonly ShownEvent[]): number {
  const index = eventsTop === undefined ? 0 : shown.findIndex(({ seq }) => seq <= eventsTop);
  return Math.max(0, index);
}

/** The index of the same report by another node just after `event`; -1 without one. Each change of a role has its own line. */
function indexOfSame({ atMs, node, kind, text }: ScreenEvent, shown: readonly ShownEvent[]): number {
  if (node === 0 || kind === 'role') return -1;
  for (let index = shown.length - 1; index >= 0; index--) {
    const later = at(shown, index);
    if (later.atMs - atMs > TOGETHER_MS) return -1;
    const isNew = later.node > 0 && later.node !== node && !later.others.includes(node);
    if (isNew && later.kind === kind && later.text === text) return index;
  }
  return -1;
}
