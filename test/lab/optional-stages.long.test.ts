/** Checks the verdicts and hints of stages 5 and 6, with seed 1. The deep run checks the verdicts with more seeds. */

import { describe, expect, test } from 'vitest';
import { loadProgram } from '../../src/lab/load/load-program.ts';
import type { LabResult } from '../../src/lab/protocol.ts';
import { createTrace } from '../../src/lab/report/failure-trace.ts';
import { formatReport } from '../../src/lab/report/report.ts';
import { checkProgram } from '../../src/lab/search/search.ts';
import { DEEP, IS_DEEP_RUN, sampleRows } from '../support/tags.ts';
import { withFixture } from './fixtures.ts';
import {
  COMPLETE_SOLUTION,
  MISPLACED_DATA,
  OPTIONAL_BUGS,
  OPTIONAL_SOLUTIONS,
  type OptionalFixture,
} from './optional-stages.ts';
import { checkFixture, findCodeError } from './verdicts.ts';

type StageOutcome = Omit<LabResult, 'seed' | 'notes' | 'outcome'> & Partial<LabResult>;

/** Checks only the fixture's own stage. The result has an outcome only if that stage has failed. */
function checkStage(fixture: OptionalFixture, seed: number, isVerdictOnly = false): Promise<StageOutcome> {
  return withFixture(fixture, (path) => {
    let laterProgress: StageOutcome | undefined;
    const onProgress = (progress: StageOutcome & { stage: number }): void => {
      if (progress.stage === fixture.stage) return;
      laterProgress = progress;
      throw new Error('The stage has ended');
    };
    try {
      return checkProgram(loadProgram(path), { seed, isVerdictOnly, firstStage: fixture.stage, onProgress });
    } catch (error) {
      if (laterProgress === undefined) throw error;
      return laterProgress;
    }
  });
}

describe.for(process.env['EVERYTHING'] === '1' ? [1, 2, 3] : [1])('with seed %i', (seed) => {
  test.for(sampleRows(OPTIONAL_BUGS, 3))(
    'the bug "$name" fails stage $stage, with a marked step and a hint',
    async (bug) => {
      const { outcome } = await checkStage(bug, seed);
      const failure = outcome?.kind === 'failed' ? outcome.failure : expect.unreachable('The bug was not found');
      expect(failure.cause).toMatchObject({ step: expect.any(Number), text: expect.stringMatching(bug.hint) });
      expect(failure.reread).toContain(bug.rule);
    },
  );

  test.for(MISPLACED_DATA)('the report on "$name" marks no other step than the mistake', async (bug) => {
    const { outcome } = await checkStage(bug, seed);
    const { cause, steps, error } = outcome?.kind === 'failed' ? outcome.failure : expect.unreachable();
    expect(cause?.text).toMatch(bug.hint);
    expect(error?.remedy ?? '').not.toContain('placeholder');

    const markedStep = cause?.step === undefined ? undefined : steps[cause.step];
    const sendsSnapshot = markedStep?.sent.some(({ type }) => type === 'InstallSnapshot') === true;
    expect(bug.markedKind === 'send' && sendsSnapshot ? 'send' : markedStep?.input.kind).toBe(bug.markedKind);
  });
});

test.for(OPTIONAL_BUGS)('the bug "$name" also fails with each of the seeds 2 to 10', DEEP, async (bug) => {
  for (let seed = 2; seed <= 10; seed++) {
    const { outcome } = await checkStage(bug, seed, true);
    expect(outcome?.kind, `seed ${seed}`).toBe('failed');
  }
});

describe.for(IS_DEEP_RUN ? [1, 2, 3] : [1])('with seed %i', (seed) => {
  test.for(sampleRows(OPTIONAL_SOLUTIONS, 3))(
    'the solution "$name" attempts and passes stage $stage',
    async (solution) => {
      const { attempted, passed, untested, outcome } = await checkStage(solution, seed);
      expect({ untested, outcome }).toEqual({ untested: [], outcome: undefined });
      expect(attempted).toEqual([1, 2, 3, 4, solution.stage]);
      expect(passed).toMatchObject([{ stage: solution.stage }]);
    },
  );

  test('a node with both methods attempts six stages, and gets snapshots in stage 6 too', async () => {
    const { attempted, passed } = await checkStage({ ...COMPLETE_SOLUTION, stage: 6 }, seed);
    expect(attempted).toEqual([1, 2, 3, 4, 5, 6]);
    expect(passed[0]?.situations.snapshotsInstalled).toBeGreaterThan(0);
  });
});

test('a node that ignores every offer of a snapshot is not tested', async () => {
  const edits = [['if (index <= this.snapshotIndex) return;', 'return;']] as const;
  const { untested } = await checkStage({ name: '', stage: 5, file: 'snapshots.ts', edits }, 1);
  expect(untested).toMatchObject([{ stage: 5, reason: expect.stringContaining('0 snapshots installed') }]);
});

test('a node may restore at its first event, even if that event installs its first snapshot', async () => {
  const restoreOnce =
    'restoreOnce() { if (!this.isRestored) this.io.restore(this.snapshotData); this.isRestored = true; }';
  const edits = [
    ['if (this.snapshotIndex > 0) io.restore(this.snapshotData);', ''],
    ['onTimer(name: string) {', `isRestored = false; ${restoreOnce} onTimer(name: string) { this.restoreOnce();`],
    ['onMessage(from: number, m: Message) {', 'onMessage(from: number, m: Message) { this.restoreOnce();'],
  ] as const;
  const { outcome } = await checkStage({ name: '', stage: 5, file: 'snapshots.ts', edits }, 1);
  expect(outcome).toBeUndefined();
});

test('a class with onSnapshot but without snapshotIndex breaks a convention', async () => {
  const result = await checkFixture({ name: '', edits: [['resetTimer() {', 'onSnapshot() {} resetTimer() {']] }, 1);
  expect(findCodeError(result)).toMatchObject({ kind: 'convention', message: 'snapshotIndex is undefined.' });
});

test('the report and the page show a snapshot in place of the entries that it covers', async () => {
  const bug = OPTIONAL_BUGS.find(({ name }) => name === 'conflicting suffix kept') ?? expect.unreachable();
  const result = await withFixture(bug, (path) => checkProgram(loadProgram(path), { seed: 1, firstStage: 5 }));
  expect(formatReport(result, { width: 100, isColored: false })).toMatch(/log \[\(snapshot: index 1, term 2\) b¹\]/);

  const failure = result.outcome.kind === 'failed' ? result.outcome.failure : expect.unreachable();
  const lastFrame = createTrace({ ...failure, stepCount: failure.steps.length }).at(-1);
  expect(lastFrame?.servers.find(({ id }) => id === failure.cause?.node)).toMatchObject({
    snapshot: { lastIncludedIndex: 1, lastIncludedTerm: 2 },
    log: [{ index: 2, term: 1, command: 'b' }],
  });
});
