/** Checks one submission with several seeds, and draws one result from these checks. */

import { existsSync } from 'node:fs';
import { defined } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { type CodeError, type LabResult, type Stage, STAGES } from '../protocol.ts';
import { runLab } from '../run-lab.ts';
import { type Submission, findRelativePath, isWithin } from './submissions.ts';

/** If the seeds give different results, the first of these counts. So a failure with one seed stands. */
const RESULTS = ['does not load', 'failed', 'not checked', 'passed'] as const;

interface Verdict {
  readonly result: (typeof RESULTS)[number];
  /** The cause in a few words, or nothing after a pass. It may quote the student's code. */
  readonly cause: string;
}

export interface Grade extends Verdict {
  /** The stages that passed with every seed. */
  readonly stages: readonly Stage[];
  /** The checks in the order of their seeds. Those that could not have changed the grade are left out. */
  readonly checks: readonly LabResult[];
}

interface GradeOptions {
  readonly lastStage: Stage;
  readonly seeds: readonly number[];
  readonly signal: AbortSignal;
  /** `share` says how much of the work on this submission is done, from 0 to 1. */
  readonly onProgress: (share: number) => void;
}

/**
 * @param check is the check of `oxide-kv lab`
 * @throws an `AbortError` if the grading is interrupted
 */
export async function gradeSubmission(submission: Submission, options: GradeOptions, check = runLab): Promise<Grade> {
  const { lastStage, seeds, signal, onProgress } = options;
  const checks: LabResult[] = [];
  const giveUp = (cause: string): Grade => ({ result: 'not checked', cause, stages: [], checks });
  if ('problem' in submission) return giveUp(submission.problem);

  const { folder, path } = submission;
  let stages: readonly Stage[] = STAGES.slice(0, lastStage);
  for (const [position, seed] of seeds.entries()) {
    const onCheckProgress = (_: unknown, share: number): void => onProgress((position + share) / seeds.length);
    const checkOnce = () => check(path, { seed, lastStage, signal, onProgress: onCheckProgress });
    let found: Awaited<ReturnType<typeof runLab>>;
    try {
      found = await checkOnce();
      if (findError(found)?.isTimeout) found = await checkOnce();
    } catch (error) {
      if (error instanceof Error && error.name === 'AbortError') throw error;
      const outcome = { kind: 'error', error: { kind: 'lab', message: getErrorMessage(error) } } as const;
      found = { seed, attempted: [], passed: [], untested: [], notes: [], outcome, files: [] };
    }

    // The result would be about somebody else's code, or depend on what the teacher happens to have there.
    const usedPaths = [...found.files, findError(found)?.refusedPath ?? path];
    const outsidePath = usedPaths.find((each) => !isWithin(folder, each));
    if (outsidePath !== undefined) {
      return giveUp(`uses a file outside its folder: ${findRelativePath(folder, outsidePath)}`);
    }
    if (!existsSync(path)) return giveUp("the node's file has been removed");

    checks.push(found);
    stages = stages.filter((stage) => found.passed.some((each) => each.stage === stage));
    if (stages.length === 0 && RESULTS.indexOf(judgeCheck(found).result) < RESULTS.indexOf('not checked')) break;
  }
  return { ...combineVerdicts(checks), stages, checks };
}

/** Of several failures, the one in the earliest stage gives the cause, because it limits the stages that count. */
function combineVerdicts(checks: readonly LabResult[]): Verdict {
  const verdicts = checks.toSorted((a, b) => a.passed.length - b.passed.length).map(judgeCheck);
  const [worst] = verdicts.toSorted((a, b) => RESULTS.indexOf(a.result) - RESULTS.indexOf(b.result));
  const { result, cause } = defined(worst, 'the verdict of the first seed');

  // Such a check may have lowered the number of stages, and the student is not to blame for that.
  const unfinishedCheck = checks.find((each) => findError(each)?.kind === 'lab');
  if (result === 'not checked' || unfinishedCheck === undefined) return { result, cause };
  return { result, cause: `${cause} (not checked with seed ${unfinishedCheck.seed})` };
}

function judgeCheck(check: LabResult): Verdict {
  const { outcome, untested } = check;
  if (outcome.kind === 'passed') return { result: 'passed', cause: '' };
  if (outcome.kind === 'untested') {
    return { result: 'not checked', cause: untested.map(({ stage }) => `stage ${stage} was not tested`).join(', ') };
  }
  if (outcome.kind === 'error') return judgeError(outcome.error);

  const { stage, property, error } = outcome.failure;
  const { result, cause } = error ? judgeError(error) : { result: 'failed' as const, cause: `violates "${property}"` };
  return { result, cause: `stage ${stage}: ${cause}` };
}

function judgeError({ kind, message, location, isLoadFailure }: CodeError): Verdict {
  const cause = location === undefined ? message : `${location.file}:${location.line}: ${message}`;
  if (kind === 'lab') return { result: 'not checked', cause };
  return { result: isLoadFailure ? 'does not load' : 'failed', cause };
}

function findError({ outcome }: LabResult): CodeError | undefined {
  if (outcome.kind === 'failed') return outcome.failure.error;
  return outcome.kind === 'error' ? outcome.error : undefined;
}
