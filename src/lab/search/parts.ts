/**
 * Divides a check into parts that can be played at the same time, and combines their results. The results count in the
 * order of the plan, so the verdict does not depend on which part ends first.
 */

import type { Failure, LabResult, Note, Situations, Stage, StageResult } from '../protocol.ts';
import { NO_SITUATIONS, explainShortfall, mergeSituations } from './situations.ts';

const NETWORK_FAULTS = ['partitions', 'lost, late and repeated messages'];

/** Some cluster sizes of a stage, and the number of random runs for each size. */
export interface Part {
  readonly stage: Stage;
  readonly sizes: readonly number[];
  readonly runCounts: readonly number[];
}

/** Small clusters come first, because their failing runs are shorter. Stage 3 has half of the events of four stages. */
const PARTS: readonly Part[] = [
  { stage: 1, sizes: [3, 4, 5], runCounts: [280, 90, 80] },
  { stage: 2, sizes: [3, 5], runCounts: [340, 110] },
  { stage: 3, sizes: [3, 4], runCounts: [570, 60] },
  { stage: 3, sizes: [5], runCounts: [520] },
  { stage: 4, sizes: [3, 5], runCounts: [460, 90] },
  { stage: 5, sizes: [3, 5], runCounts: [460, 90] },
  { stage: 6, sizes: [3, 5], runCounts: [300, 120] },
];

export type PartResult =
  | { readonly kind: 'failed'; readonly failure: Failure }
  | {
      readonly kind: 'clean';
      readonly runs: number;
      readonly situations: Situations;
      readonly notes: readonly Note[];
      readonly persistenceNote: Note | undefined;
    };

/** The stage that is being checked, and those that have ended. */
export type Progress = { readonly stage: Stage } & Pick<LabResult, 'attempted' | 'passed' | 'untested'>;

/** @param firstStage is checked before the other stages, which keep their order */
export function planParts(attempted: readonly Stage[], firstStage: Stage | undefined): readonly Part[] {
  return PARTS.filter(({ stage }) => attempted.includes(stage)).toSorted(
    (a, b) => Number(b.stage === firstStage) - Number(a.stage === firstStage),
  );
}

/**
 * Returns the result of a check, or its progress if a result that counts is still missing.
 *
 * @param results the results so far, at the positions of their parts
 */
export function combineParts(
  seed: number,
  attempted: readonly Stage[],
  parts: readonly Part[],
  results: readonly (PartResult | undefined)[],
): LabResult | Progress {
  const passed: StageResult[] = [];
  const untested: LabResult['untested'][number][] = [];
  const stages = { attempted, passed, untested };
  const notes: Note[] = [];
  let persistenceNote: Note | undefined;
  let runs = 0;
  let situations = NO_SITUATIONS;

  for (const [position, { stage }] of parts.entries()) {
    const result = results[position];
    if (result === undefined) return { stage, ...stages };
    if (result.kind === 'failed') return { seed, ...stages, ...concludeWithFailure(result.failure, passed, notes) };

    notes.push(...result.notes);
    persistenceNote ??= result.persistenceNote;
    runs += result.runs;
    situations = mergeSituations(situations, result.situations);
    if (parts[position + 1]?.stage === stage) continue;

    const faults = stage >= 4 ? ['crashes', ...NETWORK_FAULTS] : NETWORK_FAULTS;
    const reason = explainShortfall(stage, situations);
    // The search goes on after a stage that was not tested, because a later stage may still find a violation.
    if (reason === undefined) passed.push({ stage, runs, faults, situations });
    else untested.push({ stage, runs, faults, situations, reason });
    runs = 0;
    situations = NO_SITUATIONS;
  }

  if (persistenceNote !== undefined) notes.push(persistenceNote);
  return { seed, ...stages, notes, outcome: { kind: untested.length === 0 ? 'passed' : 'untested' } };
}

function concludeWithFailure(
  failure: Failure,
  passed: readonly StageResult[],
  notes: readonly Note[],
): Pick<LabResult, 'notes' | 'outcome'> {
  // If a constructor fails at its first call, there are no steps to report.
  if (failure.error !== undefined && failure.steps.length === 0) {
    return { notes: [], outcome: { kind: 'error', error: failure.error } };
  }

  // Notes report harmless deviations from Figure 2. A deviation is known to be harmless only if stage 1 has passed, and
  // if the failure does not concern the same rule.
  const hasPassedElection = passed.some(({ stage }) => stage === 1);
  const harmlessNotes = notes.filter(({ reread }) => hasPassedElection && !failure.reread.includes(reread));
  return { notes: harmlessNotes, outcome: { kind: 'failed', failure } };
}
