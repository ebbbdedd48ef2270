/**
 * Builds the report of a simulated run, in the same format for all profiles. The fuzzer, the minimizer in shrink.ts and
 * the printed statistics know a run only through this report.
 */

import { getErrorMessage } from '../../lib/errors.ts';
import type { RunHash } from '../engine/run-hash.ts';
import type { FaultSchedule, InjectedFault } from './fault-schedule.ts';
import { InvariantViolation } from './violation.ts';

/**
 * The kinds of runs:
 *
 * - `core` runs only the Raft state machine (the core) of each node, on a model of a disk.
 * - `log` runs the cores with the real write-ahead log.
 * - `full` runs complete nodes.
 * - `membership`, `disk`, `lease` and `damage` run complete nodes, with a focus on membership changes, disk faults,
 *   lease reads and log corruption.
 * - `paper-core` (cores) and `paper` (complete nodes) run Raft as in the paper and the lessons, without pre-vote,
 *   check-quorum and leader stickiness.
 * - `steady` runs complete nodes with their default settings and without failures, and checks that they stay available.
 */
export const PROFILES = [
  'core',
  'log',
  'full',
  'membership',
  'disk',
  'lease',
  'damage',
  'paper-core',
  'paper',
  'steady',
] as const;

export type ProfileName = (typeof PROFILES)[number];
export type CoreProfile = 'core' | 'log' | 'paper-core';
/** The profiles that run complete nodes. */
export type NodeProfile = Exclude<ProfileName, CoreProfile>;

export interface RunOptions {
  readonly seed: number;
  /**
   * The name of a mutant, which is a variant of the code with one safety rule disabled. Lessons and mutation tests use
   * mutants.
   */
  readonly mutantName?: string;
  /**
   * The sequence numbers of the faults to omit. A failing run is shrunk by omitting faults. Each fault has its own
   * random number generator, so omitting one does not change the others.
   */
  readonly omittedFaults?: ReadonlySet<number>;
  /** Called with a line of text for each event. */
  readonly trace?: (line: string) => void;
}

/** The statistics of a run. */
interface RunReport {
  readonly profile: ProfileName;
  readonly seed: number;
  readonly simulatedMs: number;
  readonly events: number;
  /** A hash of all events and their outcomes. Equal runs have equal hashes. */
  readonly hash: string;
  readonly operations: { readonly ok: number; readonly failed: number; readonly unknown: number };
  /** The number of reads that paused because their share of a turn was used up. */
  readonly pausedReadCount: number;
  /** How often each kind of fault happened. */
  readonly faults: Readonly<Record<string, number>>;
  /** The code paths that the run has covered. See {@link PathCoverage}. */
  readonly paths: readonly string[];
  /**
   * Whether the run proves nothing, because too few operations succeeded, because the linearizability check could not
   * reach a verdict, or because a run of `steady` met too little adversity.
   */
  readonly isVacuous: boolean;
}

/**
 * Records which code paths a run has covered, so that a report shows whether rare paths were tested. A path is
 * identified by the text of an event, without its numbers.
 */
export class PathCoverage {
  readonly #texts: Set<string> = new Set();
  /**
   * The hashes of the texts that were already recorded. Most texts are repeats, and a hash detects them cheaply. It
   * ignores digits, spaces and the letter `n`, so that texts that differ only in numbers and node names have the same
   * hash.
   */
  readonly #hashes: Set<number> = new Set();

  get sortedPaths(): readonly string[] {
    return [...this.#texts].toSorted();
  }

  add(text: string): void {
    let hash = 0;
    for (let i = 0; i < text.length; i++) {
      const code = text.charCodeAt(i);
      // Skips whitespace (up to 32), digits (48 to 57) and `n` (110).
      if (code > 57 ? code !== 110 : code > 32 && code < 48) hash = Math.imul(hash ^ code, 0x01000193);
    }
    if (this.#hashes.has(hash)) return;
    this.#hashes.add(hash);
    this.#texts.add(text.replaceAll(/\d+(?: n\d+)*/g, '#'));
  }
}

/** The violation that ended a run. */
export interface RunFailure {
  /** The name of the violated invariant, such as `election safety`. */
  readonly invariant: string;
  /** What was observed, in one sentence. */
  readonly message: string;
  readonly atMs: number;
  /** The number of events that the run had executed when the violation was found. */
  readonly event: number;
  /** All faults that were injected before the violation, in order. */
  readonly script: readonly InjectedFault[];
}

export interface RunResult {
  readonly report: RunReport;
  /** Undefined when all invariants held. */
  readonly failure: RunFailure | undefined;
}

/** A run with fewer successful operations than this proves nothing. */
const SUCCESSFUL_OPERATIONS_MIN = 20;

/**
 * Executes a run, and returns its result.
 *
 * @param run the state of the run, which `execute` updates
 * @param execute executes the run. It throws on a violation, and returns false if its checks reached no verdict.
 */
export function executeRun(
  run: {
    readonly profile: ProfileName;
    readonly seed: number;
    readonly time: { readonly nowMs: number; readonly eventCount: number; readonly hash: RunHash };
    readonly operations: RunReport['operations'];
    readonly reads?: { readonly pausedCount: number };
    readonly faultSchedule: FaultSchedule;
    readonly paths: PathCoverage;
  },
  execute: () => boolean,
): RunResult {
  const { profile, seed, time, faultSchedule, paths } = run;
  let failure: RunFailure | undefined;
  let isHistoryChecked = true;
  try {
    isHistoryChecked = execute();
  } catch (error) {
    const invariant = error instanceof InvariantViolation ? error.invariant : 'assertion';
    const { nowMs: atMs, eventCount: event } = time;
    failure = {
      invariant,
      message: getErrorMessage(error),
      atMs,
      event,
      script: faultSchedule.injectedFaults,
    };
  }

  const { ok, failed, unknown } = run.operations;
  const report: RunReport = {
    profile,
    seed,
    simulatedMs: time.nowMs,
    events: time.eventCount,
    hash: time.hash.toHex(),
    operations: { ok, failed, unknown },
    pausedReadCount: run.reads?.pausedCount ?? 0,
    faults: faultSchedule.counts,
    paths: paths.sortedPaths,
    isVacuous: ok < SUCCESSFUL_OPERATIONS_MIN || !isHistoryChecked,
  };
  return { report, failure };
}
