/** The verdict on a text whose runs did not fail. It says "holds" only about the keys and side effects that were tested. Pure. */
import type { SideEffect } from './film.ts';
import type { Takeover } from '../sim/harness/locks.ts';
import { type LockKey, accessesIn, locksIn, refusedKeys, uncheckedKeys, watchedKeys } from './lost-write.ts';
import type { RunResult } from '../sim/harness/run.ts';

/** The evidence of a run without a failure. */
export interface SoundRun {
  /** Keys whose writes could have got lost. */
  readonly watched: readonly string[];
  /** Keys that a server has written without a condition. */
  readonly unchecked: readonly string[];
  /** Keys whose condition did not hold, so that the store refused a write. */
  readonly refused: readonly string[];
  readonly locks: readonly LockKey[];
  /** Locks that expired while their holder was paused, and that the other server took. */
  readonly takeovers: readonly Takeover[];
  readonly effects: readonly string[];
  readonly hasActed: boolean;
}

/** Collects the evidence of a run. */
export function soundRunOf({ log, takeovers }: RunResult, effects: readonly SideEffect[]): SoundRun {
  const entries = log.entries.filter(({ who }) => who !== 'test' && who !== 'fault');
  const accesses = accessesIn(entries);
  return {
    watched: watchedKeys(accesses),
    unchecked: uncheckedKeys(accesses),
    refused: refusedKeys(entries),
    locks: locksIn(accesses),
    takeovers,
    effects: effects.map(({ what }) => what),
    hasActed: entries.some(({ what }) => what.kind === 'text' || what.request !== undefined),
  };
}

export interface Verdict {
  readonly kind: 'holds' | 'unjudged';
  readonly verdict: string;
}

/** The verdict that something cannot be judged, with the reason. */
export function unjudged(why: string): Verdict {
  return { kind: 'unjudged', verdict: `Not judged: ${why}` };
}

/** The verdict names what was tested, and what was watched. @param runs the first had no fault */
export function verdictOn(runs: readonly SoundRun[]): Verdict {
  const all = (list: (run: SoundRun) => readonly string[]): readonly string[] => [
    ...new Set(runs.flatMap(list)),
  ];
  const [keys, effects] = [all(({ watched }) => watched), all((run) => run.effects)];
  if (keys.length === 0 && effects.length === 0) return unjudged(whyUnwatched(runs));
  const watched = [
    ...(keys.length === 0 ? [] : [`no write to ${keys.join(', ')} got lost`]),
    ...effects.map((what) => `"${what}" never happened twice`),
  ].join(', and ');
  const tried = `in ${runs.length} runs ${watched}`;
  const refused = all((run) => run.refused);
  const taken = runs.filter(({ takeovers }) => takeovers.length > 0);
  const lock = taken[0]?.takeovers[0]?.lock;
  const locks = runs.flatMap((run) => run.locks);
  if (lock !== undefined) {
    if (locks.some(({ key, isEndless }) => key === lock && isEndless))
      return unjudged(
        `${tried}, but "${lock}" gets its time to live only after it was taken. If its holder crashes in between, it stays locked for ever. One command does both: SET ${lock} … NX PX 10000`,
      );
    const names = new Set(taken.flatMap(({ takeovers }) => takeovers.map((each) => each.lock)));
    // A server has waited for this lock, which never changed its holder: what it protects was not tested.
    const other = locks.find(({ key, isFreed }) => isFreed && refused.includes(key) && !names.has(key));
    if (other !== undefined) return unjudged(`${tried}, but ${whyUntested([other], refused)}`);
    const how = `In ${taken.length} of them "${lock}" expired while its holder was paused, and the other server took it.`;
    return { kind: 'holds', verdict: `It holds: ${tried}. ${how} Nothing else was watched.` };
  }
  // A claim is a key that only the first server can write, and that stays.
  const isClaimed = refused.some((key) => locks.every((each) => each.key !== key));
  const unchecked = all((run) => run.unchecked);
  const isChecked = keys.every((key) => refused.includes(key) && !unchecked.includes(key));
  if ((effects.length === 0 || isClaimed) && isChecked)
    return {
      kind: 'holds',
      verdict: `It needs no lock: ${tried}. The store refused the writes that came too late. Nothing else was watched.`,
    };
  return unjudged(`${tried}, but ${whyUntested(locks, refused)}`);
}

function whyUnwatched(runs: readonly SoundRun[]): string {
  if (runs.every(({ hasActed }) => !hasActed))
    return 'the text does nothing. If it only defines something, add the line that calls it';
  return "there is nothing to watch, since no server writes a key that it has read. Put the data that the lock protects into the store, or report a side effect: await once('charge the card')";
}

/** Why no lock was tested. */
function whyUntested([lock]: readonly LockKey[], refused: readonly string[]): string {
  if (lock === undefined) return 'there was no lock, and the servers never had a conflict';
  const { key, isEndless } = lock;
  if (isEndless)
    return `"${key}" has no time to live, so it never expired. If its holder crashes, it stays locked for ever`;
  if (!refused.includes(key)) return `no server waited for "${key}", or tried it again`;
  return `"${key}" never expired within a run while its holder was paused`;
}
