/**
 * Runs the lab on fixtures, and decides whether its verdicts are correct. Both the tests and `test/bench/lab.ts` use
 * these functions.
 */

import { loadProgram } from '../../src/lab/load/load-program.ts';
import type { CodeError, LabResult } from '../../src/lab/protocol.ts';
import { checkProgram } from '../../src/lab/search/search.ts';
import type { Bug, Deviation } from './bugs.ts';
import { type Fixture, withFixture } from './fixtures.ts';

/**
 * Checks a fixture as `oxide-kv lab` does, but without a worker, so that the benchmark can measure the CPU time of the
 * check.
 */
export function checkFixture(fixture: Fixture, seed: number, isVerdictOnly = false): Promise<LabResult> {
  return withFixture(fixture, (path) => checkProgram(loadProgram(path), { seed, isVerdictOnly }));
}

export function findCodeError({ outcome }: LabResult): CodeError | undefined {
  if (outcome.kind === 'passed' || outcome.kind === 'untested') return undefined;
  return outcome.kind === 'error' ? outcome.error : outcome.failure.error;
}

/** Returns one line, such as `stage 1: Election Safety`. */
export function summarizeResult({ outcome, notes, untested }: LabResult): string {
  if (outcome.kind === 'untested') return `not tested: stage ${untested.map(({ stage }) => stage).join(', ')}`;
  if (outcome.kind === 'passed') return notes.length === 0 ? 'passed' : 'passed with a note';
  if (outcome.kind === 'error') return `${outcome.error.kind}: ${outcome.error.message}`;
  return `stage ${outcome.failure.stage}: ${outcome.failure.property}`;
}

/**
 * A bug counts as found if the expected stage or an earlier one fails with the expected kind of error. An edit that
 * merely keeps the code from loading does not count.
 */
export function isBugFound(bug: Bug, result: LabResult): boolean {
  const hasFailedByExpectedStage =
    ['failed', 'error'].includes(result.outcome.kind) && result.passed.length + result.untested.length < bug.stage;
  const errorKind = findCodeError(result)?.kind;
  // A Raft mistake, such as a wrong index, may cause an exception before it violates a property. That counts as found
  // too, provided that the node has passed at least one stage.
  return (
    hasFailedByExpectedStage &&
    (errorKind === bug.errorKind ||
      (bug.errorKind === undefined && errorKind === 'exception' && result.passed.length > 0))
  );
}

export function hasExpectedNote({ expectedNote }: Deviation, { outcome, notes }: LabResult): boolean {
  return outcome.kind === 'passed' && notes.some(({ text }) => expectedNote.test(text));
}
