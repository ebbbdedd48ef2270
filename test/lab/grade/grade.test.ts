/** Draws one grade from the checks of several seeds. The checks are given, so that rare results can be combined. */

import { dirname } from 'node:path';
import { expect, test } from 'vitest';
import { gradeSubmission } from '../../../src/lab/grade/grade.ts';
import { type CodeError, type LabResult, REQUIRED_STAGES, type Stage } from '../../../src/lab/protocol.ts';
import { NO_SITUATIONS } from '../../../src/lab/search/situations.ts';
import { at } from '../../../src/lib/assert.ts';
import { writeFiles } from '../student-files.ts';

type Check = Pick<LabResult, 'passed' | 'untested' | 'outcome'>;

const createStage = (stage: Stage) => ({ stage, runs: 1, faults: [], situations: NO_SITUATIONS });

function createCheck(outcome: Check['outcome'], passed: readonly Stage[], untested: readonly Stage[] = []): Check {
  const untestedStages = untested.map((stage) => ({ ...createStage(stage), reason: '' }));
  return { outcome, passed: passed.map(createStage), untested: untestedStages };
}

function failIn(stage: Stage, error?: CodeError): Check {
  const run = { nodes: [], start: [], steps: [], end: [], reread: [], ...(error && { error }) };
  const failure = { stage, property: 'P', definition: '', text: '', ...run };
  return createCheck({ kind: 'failed', failure }, REQUIRED_STAGES.slice(0, stage - 1));
}

const PASS = createCheck({ kind: 'passed' }, REQUIRED_STAGES);
const UNTESTED = createCheck({ kind: 'untested' }, [1, 3, 4], [2]);
const HANG = createCheck({ kind: 'error', error: { kind: 'limit', message: 'hangs', isTimeout: true } }, []);
const FULL_DISK = new Error('full disk');

test.for<[string, readonly (Check | Error)[], result: string, stages: readonly Stage[], cause: string]>([
  ['two passes', [PASS, PASS], 'passed', [1, 2, 3, 4], ''],
  ['one failure', [PASS, failIn(3)], 'failed', [1, 2], 'stage 3: violates "P"'],
  ['two failures', [failIn(4), failIn(2)], 'failed', [1], 'stage 2: violates "P"'],
  ['a failure that no seed can lower', [failIn(1)], 'failed', [], 'stage 1: violates "P"'],
  ['a stage that was not tested', [UNTESTED, PASS], 'not checked', [1, 3, 4], 'stage 2 was not tested'],
  ['that and a failure', [UNTESTED, failIn(4)], 'failed', [1, 3], 'stage 4: violates "P"'],
  ['a stall', [HANG, PASS, PASS], 'passed', [1, 2, 3, 4], ''],
  [
    'a stall in a run',
    [PASS, failIn(2, { kind: 'limit', message: '', isTimeout: true }), PASS],
    'passed',
    [1, 2, 3, 4],
    '',
  ],
  ['a hang', [HANG, HANG], 'failed', [], 'hangs'],
  ["the machine's error", [FULL_DISK, PASS], 'not checked', [], 'full disk'],
  ['that after a failure', [failIn(3), FULL_DISK], 'failed', [], 'stage 3: violates "P" (not checked with seed 6)'],
])('the grade after %s', async ([, checks, result, stages, cause]) => {
  const path = writeFiles('');
  const options = { lastStage: 4, seeds: [5, 6], signal: new AbortController().signal, onProgress() {} } as const;
  let checkCount = 0;
  const grade = await gradeSubmission({ student: '', folder: dirname(path), path }, options, (_, { seed }) => {
    const check = at(checks, checkCount++);
    if (check instanceof Error) return Promise.reject(check);
    return Promise.resolve({ ...check, seed, attempted: REQUIRED_STAGES, notes: [], files: [path] });
  });
  expect(grade).toMatchObject({ result, stages, cause });
  expect(checkCount).toBe(checks.length);
});
