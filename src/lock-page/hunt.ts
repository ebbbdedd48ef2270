/**
 * Looks for a lost write. The pasted text runs on two simulated servers: first without faults, then once for each place where a
 * server waits, with that server paused there.
 */
import { messageOf } from '../lib/errors.ts';
import { singleFaults } from '../sim/harness/faults.ts';
import { type SideEffect, type FilmLine, type Pause, filmOf, sentenceOf, sentenceOfTwo } from './film.ts';
import { simulateGlobals } from '../sim/harness/globals.ts';
import { accessesIn, locksIn, lostWriteIn } from './lost-write.ts';
import { NotSimulated } from './not-simulated.ts';
import { isForNodeRedis } from './pasted.ts';
import { type Harm, repairsOf } from './repair.ts';
import { NODES, NODES_UNHARMED, type RunResult, play } from '../sim/harness/run.ts';
import { limitMsFor, serve } from './servers.ts';
import { type ProcessEvent, EventLog, TIMER } from '../sim/harness/event-log.ts';
import { type SoundRun, soundRunOf, unjudged, verdictOn } from './verdict.ts';

/** The result for a text. `unjudged`: its lock was not tested, or cannot be. */
export interface Finding {
  readonly kind: 'broken' | 'holds' | 'unjudged';
  /** The verdict, in a few sentences. */
  readonly verdict: string;
  readonly runs: number;
  /** The hash of the last run. */
  readonly hash: string;
  /** The events that led to a failure. */
  readonly film: readonly FilmLine[];
  /** The run of the store, for `oxide-kv replay`. */
  readonly replay: string;
  /** The fault that caused the failure, if any. */
  readonly fault: Pause | undefined;
  /** The damage, if it is broken. */
  readonly harm?: Harm;
}

/** A repaired text that passed all runs. */
export interface Repair {
  readonly text: string;
  readonly runs: number;
}

/** By how much a pause outlasts the server's locks, so that the other one can take them and do its work. */
const LONGER_MS = 4000;
/** How many times longer a pause is when no lock was taken. */
const LONGER_TIMES = 3;
/** The shortest latency of an answer. */
const ANSWER_MS_MIN = 2;

/** A run, with the side effects that it reported through `once()`. */
interface Trial {
  readonly result: RunResult;
  readonly effects: readonly SideEffect[];
  readonly fault: Pause | undefined;
}

/**
 * Runs the text until it fails, or every fault was tried. Meanwhile the globals of this program give simulated code its own timers, clock
 * and random numbers.
 *
 * @param first a known fault to begin with, as from a link
 * @param onRun called before each run with the number of runs so far
 */
export async function hunt(
  text: string,
  first?: Pause,
  onRun: (runs: number) => void = () => undefined,
): Promise<Finding> {
  const leave = simulateGlobals(globalThis);
  const sound: SoundRun[] = [];
  let last: RunResult | undefined;
  const attempt = async (fault?: Pause): Promise<Finding | RunResult> => {
    onRun(sound.length);
    const trial = await tryOnce(text, fault, NODES_UNHARMED);
    const { result, effects } = trial;
    const runs = sound.length + 1;
    const failure = await failureOf(trial, runs);
    if (failure?.kind === 'broken') {
      // The page shows the failure on a store with several nodes.
      const shown = await failureOf(await tryOnce(text, fault, NODES), runs);
      return shown?.kind === 'broken' ? shown : failure;
    }
    if (failure !== undefined) return failure;
    sound.push(soundRunOf(result, effects));
    last = result;
    return result;
  };
  try {
    const same = first && (await attempt(first));
    if (same !== undefined && 'verdict' in same) return same;
    const calm = await attempt();
    if ('verdict' in calm) return calm;
    // Without anything that can get lost, no fault can show a failure.
    const isWatched = sound.some(({ watched, effects }) => watched.length > 0 || effects.length > 0);
    const faults = isWatched ? [...faultsFor(calm)] : [];
    for (const fault of faults) {
      const found = await attempt(fault);
      if ('verdict' in found) return found;
      if (fault.ms >= fault.againMs + LONGER_MS) faults.push(...shorterFaults(fault, found));
    }
    // A server that retries rarely may not have taken any lock before its holder continued.
    const isTested = sound.some(({ takeovers }) => takeovers.length > 0);
    for (const fault of isTested ? [] : faultsOfHolders(faults)) {
      const found = await attempt({ ...fault, ms: LONGER_TIMES * fault.ms });
      if ('verdict' in found) return found;
    }
    const verdict = verdictOn(sound);
    return {
      ...verdict,
      runs: sound.length,
      hash: last?.log.hash ?? '',
      film: [],
      replay: '',
      fault: undefined,
    };
  } finally {
    leave();
  }
}

/** Finds code that passes all runs of {@link hunt}, as close to the broken text as possible. */
export async function repairOf(text: string, { harm }: Finding): Promise<Repair | undefined> {
  if (harm === undefined) return undefined;
  for (const proposal of repairsOf(text, harm, isForNodeRedis(text))) {
    const { kind, runs } = await hunt(proposal);
    if (kind === 'holds') return { text: proposal, runs };
  }
  return undefined;
}

/** Pauses of one server after the other: first within its own work, which is easier to explain, then where it waits for the store. */
function faultsFor({ log, processes }: RunResult): readonly Pause[] {
  // Before its first step it has done nothing.
  const isOwn = ({ process, step }: Pause): boolean =>
    step > 1 && log.placesOf(process)[step - 1]?.endsWith(TIMER) === true;
  return singleFaults(log, processes)
    .filter(({ fault }) => fault === 'freeze')
    .map(({ process, step, ms }) => ({ process, step, ms: ms + LONGER_MS, againMs: ms }))
    .toSorted((a, b) => a.process.localeCompare(b.process) || Number(isOwn(b)) - Number(isOwn(a)));
}

/** After a takeover, a pause that ends just when the new holder of the lock has read something. */
function shorterFaults(fault: Pause, { log, takeovers }: RunResult): readonly Pause[] {
  const [taken] = takeovers;
  const beginMs = log.entries.find(({ who }) => who === 'fault')?.atMs;
  const read = log.entries.find(
    ({ who, what, atMs }) => taken !== undefined && who === taken.to && atMs > taken.atMs && isRead(what),
  );
  if (beginMs === undefined || read === undefined) return [];
  const ms = Math.round(read.atMs - ANSWER_MS_MIN - beginMs);
  return ms > 0 && ms < fault.ms ? [{ ...fault, ms }] : [];
}

/** The pauses at places where a server holds a lock: they are longer than the others. */
function faultsOfHolders(faults: readonly Pause[]): readonly Pause[] {
  const leastMs = Math.min(...faults.map(({ againMs }) => againMs));
  return faults.filter(({ againMs }) => againMs > leastMs);
}

function isRead(what: ProcessEvent): boolean {
  return what.kind === 'step' && what.request?.kind === 'query' && what.request.query.kind === 'row';
}

async function tryOnce(text: string, fault: Pause | undefined, nodes: number): Promise<Trial> {
  const effects: SideEffect[] = [];
  const log = new EventLog();
  const faults =
    fault === undefined
      ? { kind: 'none' as const }
      : { kind: 'single' as const, single: { ...fault, fault: 'freeze' as const } };
  const choice = { seed: 1, nodes, faults, limitMs: 2 * limitMsFor(fault), log, isLogged: true };
  const result = await play(choice, (simulation) => serve({ text, log, effects, fault }, simulation));
  return { result, effects, fault };
}

async function failureOf({ result, effects, fault }: Trial, runs: number): Promise<Finding | undefined> {
  const { log, isFailed, error, text } = result;
  const { entries } = log;
  const accesses = accessesIn(entries);
  // The failure may come from something that is not simulated.
  const isUnfit = error instanceof NotSimulated;
  const twice = isUnfit
    ? undefined
    : effects.find(({ what }, i) => effects.findIndex((each) => each.what === what) < i);
  const lost = isUnfit || twice !== undefined ? undefined : lostWriteIn(accesses);
  if (lost === undefined && twice === undefined && !isFailed) return undefined;
  const verdict = lost
    ? sentenceOf(lost, entries, fault)
    : twice
      ? sentenceOfTwo(twice, effects, fault)
      : undefined;
  const film = filmOf(entries, { lost, twice, fault });
  const judged = verdict === undefined ? unjudged(whyUnfit(error)) : { kind: 'broken' as const, verdict };
  const finding = { ...judged, runs, hash: log.hash, film, replay: await text(), fault };
  if (judged.kind === 'unjudged') return finding;
  const lock = result.takeovers[0]?.lock ?? locksIn(accesses).find(({ key }) => key !== lost?.write.key)?.key;
  return { ...finding, harm: { key: lost?.write.key, effect: twice?.what, lock } };
}

function whyUnfit(error: unknown): string {
  return error instanceof SyntaxError ? `this is not valid JavaScript: ${error.message}` : messageOf(error);
}
