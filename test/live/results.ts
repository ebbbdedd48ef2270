/**
 * Reads and writes the results file, which has one line of JSON for each run of a tool, and computes totals from it.
 * Published torture results are taken from this file.
 */

import { execFileSync } from 'node:child_process';
import { appendFileSync, readFileSync } from 'node:fs';
import { describeMachine } from './report.ts';

/** The result of one run. */
export type ResultLine = Readonly<Record<string, unknown>>;

/** The sums over the runs of one commit. */
export interface CommitTotals {
  readonly commit: string;
  readonly runs: number;
  readonly hours: number;
  readonly kills: number;
  /** The number of processes or threads that were suspended and resumed. */
  readonly suspensions: number;
  readonly partitions: number;
  /** The number of operations that were checked for linearizability. */
  readonly checkedOperations: number;
  /** The number of key groups on which the linearizability checker gave up. */
  readonly undecidedGroups: number;
  readonly violations: number;
}

/** Appends a run to the file, with its date, commit and machine. Throws if the file cannot be written. */
export function appendResult(path: string, toolName: string, fields: ResultLine): void {
  const line = {
    tool: toolName,
    date: new Date().toISOString(),
    commit: getCurrentCommit(),
    machine: describeMachine(),
    ...fields,
  };
  appendFileSync(path, `${JSON.stringify(line)}\n`);
}

/**
 * Returns the current commit, followed by "+" if the sources have uncommitted changes, or "unknown" outside a
 * repository.
 */
export function getCurrentCommit(): string {
  try {
    const isDirty = runGit('status', '--porcelain', '--', 'src', 'workers', 'bin') !== '';
    return runGit('rev-parse', '--short', 'HEAD') + (isDirty ? '+' : '');
  } catch {
    return 'unknown';
  }
}

function runGit(...args: readonly string[]): string {
  return execFileSync('git', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'ignore'] }).trim();
}

/** Reads a results file. Throws if a line is not a JSON object. */
export function readResults(path: string): readonly ResultLine[] {
  return readFileSync(path, 'utf8')
    .split('\n')
    .filter((line) => line !== '')
    .map((line, i) => {
      const fields: unknown = JSON.parse(line);
      if (typeof fields !== 'object' || fields === null || Array.isArray(fields)) {
        throw new Error(`Cannot read "${path}": line ${i + 1} is not an object`);
      }
      return { ...fields };
    });
}

/** Sums the torture runs of each commit, in the order of the file. */
export function computeTotals(results: readonly ResultLine[]): readonly CommitTotals[] {
  const sums = new Map<string, CommitTotals>();
  for (const result of results) {
    if (result['tool'] !== 'torture') continue;
    const commitId = String(result['commit']);
    const sum = sums.get(commitId) ?? {
      commit: commitId,
      runs: 0,
      hours: 0,
      kills: 0,
      suspensions: 0,
      partitions: 0,
      checkedOperations: 0,
      undecidedGroups: 0,
      violations: 0,
    };
    const faultCounts = toObjectOrEmpty(result['faultCounts']);
    const violations = result['violations'];
    sums.set(commitId, {
      commit: commitId,
      runs: sum.runs + 1,
      hours: sum.hours + toNumberOrZero(result['seconds']) / 3600,
      kills: sum.kills + toNumberOrZero(faultCounts['kills']),
      suspensions: sum.suspensions + toNumberOrZero(faultCounts['suspensions']),
      partitions: sum.partitions + toNumberOrZero(faultCounts['partitions']),
      checkedOperations: sum.checkedOperations + toNumberOrZero(result['checkedOperations']),
      undecidedGroups: sum.undecidedGroups + toNumberOrZero(result['undecidedGroups']),
      violations: sum.violations + (Array.isArray(violations) ? violations.length : 0),
    });
  }
  return [...sums.values()].map((sum) => ({ ...sum, hours: Number(sum.hours.toFixed(3)) }));
}

function toObjectOrEmpty(value: unknown): ResultLine {
  return typeof value === 'object' && value !== null ? { ...value } : {};
}

function toNumberOrZero(value: unknown): number {
  return typeof value === 'number' ? value : 0;
}
