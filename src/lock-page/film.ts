/** Describes how a write got lost: in a sentence, and line by line. Pure. */
import type { Access, LostWrite } from './lost-write.ts';
import { type LoggedEvent, textOf } from '../sim/harness/event-log.ts';

/** A pause of a server. */
export interface Pause {
  readonly process: string;
  /** The step before which it is paused, from 1. */
  readonly step: number;
  readonly ms: number;
  /** The time from the start of the pause until the other server retries, if that server has written nothing by then. */
  readonly againMs: number;
}

/** A side effect outside of the store, which must happen only once. */
export interface SideEffect {
  readonly who: string;
  readonly what: string;
}

/** A request of a server with its answer, a side effect, or a fault. */
export interface FilmLine {
  /** On the clock of the run. */
  readonly atMs: number;
  readonly who: string;
  readonly text: string;
  /** How often in a row. */
  readonly times: number;
  readonly kind: 'plain' | 'paused' | 'resumed' | 'lost' | 'loses';
}

interface Failure {
  readonly lost: LostWrite | undefined;
  readonly twice: SideEffect | undefined;
  readonly fault: Pause | undefined;
}

const LINES_MAX = 300;
/** The longest loop, in lines, that is shown once. */
const LOOP_LINES_MAX = 2;

/** Keeps the order of what happens at one moment. */
const JUST_MS = 1e-6;

/** The text of a side effect in the log of events. */
export function textOfEffect(what: string): string {
  return `does "${what}"`;
}

/** The run up to its failure, in the order of the store's answers: a process may get them much later. */
export function filmOf(entries: readonly LoggedEvent[], failure: Failure): readonly FilmLine[] {
  const { lost, twice, fault } = failure;
  const isTwice = ({ who, what }: LoggedEvent): boolean =>
    twice?.who === who && what.kind === 'text' && what.text === textOfEffect(twice.what);
  const last = lost ? [lost.write.at, lost.lost.at] : twice ? [entries.findLastIndex(isTwice)] : [];
  const times = timesOf(entries);
  const order = [...entries.keys()].toSorted((a, b) => (times[a] ?? 0) - (times[b] ?? 0) || a - b);
  const end = last.length === 0 ? order.length : Math.max(...last.map((at) => order.indexOf(at))) + 1;
  const endMs = times[order[end - 1] ?? 0] ?? 0;
  const lines: FilmLine[] = [];
  for (const i of order.slice(0, end)) {
    const entry = entries[i];
    const text = entry === undefined ? '' : short(textOf(entry.what));
    if (entry === undefined || entry.who === 'test' || text === '') continue;
    const line = { atMs: times[i] ?? 0, who: entry.who, text, times: 1, kind: 'plain' } as const;
    if (line.who === 'fault' && fault !== undefined) lines.push(...pauseOf(fault, line.atMs));
    else if (lost !== undefined && i === lost.write.at)
      lines.push({ ...line, kind: 'loses', text: `${text}: what ${lost.lost.who} wrote is lost` });
    else if (i === lost?.lost.at) lines.push({ ...line, kind: 'lost' });
    else if (last.includes(i)) lines.push({ ...line, kind: 'loses' });
    else addLine(lines, line);
  }
  // The end of a pause was added with its beginning.
  return lines
    .filter(({ atMs }) => atMs <= endMs)
    .toSorted((a, b) => a.atMs - b.atMs)
    .slice(-LINES_MAX);
}

/**
 * The time of each event. An answer counts from its arrival, but never after one for a later entry of the log: answers overtake each other
 * on the way.
 */
function timesOf(entries: readonly LoggedEvent[]): readonly number[] {
  const times = entries.map(({ atMs, what }) => (what.kind === 'step' ? (what.answeredMs ?? atMs) : atMs));
  const answers = entries.flatMap(({ what }, at) => {
    const reply = what.kind === 'step' ? what.reply : undefined;
    // A read sees all writes up to its index.
    if (reply?.kind === 'read') return [{ at, place: reply.index + 0.5 }];
    return reply?.kind === 'done' ? [{ at, place: reply.index }] : [];
  });
  let laterMs = Infinity;
  for (const { at } of answers.toSorted(
    (a, b) => b.place - a.place || (times[b.at] ?? 0) - (times[a.at] ?? 0),
  )) {
    laterMs = Math.min(laterMs, times[at] ?? 0) - JUST_MS;
    times[at] = laterMs;
  }
  return times;
}

function pauseOf({ process, ms }: Pause, atMs: number): readonly FilmLine[] {
  const line = { who: process, times: 1 };
  return [
    { ...line, atMs, text: `is paused for ${ms / 1000} s`, kind: 'paused' },
    { ...line, atMs: atMs + ms, text: 'continues', kind: 'resumed' },
  ];
}

/** Adds a line, or counts it with an equal one of the same loop. */
function addLine(lines: FilmLine[], line: FilmLine): void {
  const near = lines.slice(-LOOP_LINES_MAX);
  const same = near.findLastIndex(
    ({ who, text, kind }) => who === line.who && text === line.text && kind === line.kind,
  );
  const place = lines.length - near.length + same;
  const before = same < 0 ? undefined : lines[place];
  if (before === undefined) lines.push(line);
  else lines[place] = { ...line, atMs: before.atMs, times: before.times + 1 };
}

/** The loss of a write, in the order of the store. */
export function sentenceOf(
  { lost, read, write }: LostWrite,
  entries: readonly LoggedEvent[],
  fault?: Pause,
): string {
  const [one, other] = [write.who, lost.who];
  const found =
    read.value === 'nothing' ? `finds no ${read.key}` : `reads ${read.key} = ${short(read.value)}`;
  const does = `${didOf(write)}${write.value === lost.value ? ', too' : ''}`;
  const end = `what ${other} wrote is lost.`;
  if (fault === undefined)
    return `Server ${one} ${found}. Then ${other} ${didOf(lost)}, and ${one} ${does}: ${end} No pause was needed.`;
  const pauses = `is paused for ${fault.ms / 1000} s`;
  const fromMs = entries.find(({ who }) => who === 'fault')?.atMs ?? 0;
  const lostMs = (entries[lost.at]?.atMs ?? 0) - fromMs;
  if (fault.process === one && lostMs > 0 && lostMs < fault.ms)
    return `Server ${one} ${found}, and ${pauses}. Meanwhile ${other} ${didOf(lost)}. Then ${one} continues and ${does}: ${end}`;
  return `Server ${fault.process} ${pauses}. Server ${one} ${found}, ${other} ${didOf(lost)}, and then ${one} ${does}: ${end}`;
}

/** A side effect that happened twice. */
export function sentenceOfTwo(
  { who, what }: SideEffect,
  effects: readonly SideEffect[],
  fault?: Pause,
): string {
  const first = effects.find((each) => each.what === what)?.who ?? who;
  const both =
    first === who ? `Server ${who} does "${what}" twice` : `Servers ${first} and ${who} both do "${what}"`;
  const cause =
    fault === undefined ? '' : ` It happens when server ${fault.process} is paused for ${fault.ms / 1000} s.`;
  return `${both}, and it must happen once.${cause}`;
}

function didOf({ key, value }: Access): string {
  return value === undefined ? `deletes ${key}` : `writes ${key} = ${short(value)}`;
}

/** Shortens random ids. */
function short(text = ''): string {
  return text.replaceAll(/([0-9a-f]{8})[0-9a-f-]{12,}/g, '$1…');
}
