/**
 * Explains why a history is not linearizable. An explanation shows a few operations that prove the violation, and why
 * no order of them is valid. This code runs only after a check has found a violation.
 */

import { at, unreachable } from '../../lib/assert.ts';
import { formatCount } from '../../lib/units.ts';
import { type InitialState, compileHistory, type CompiledHistory } from './compile.ts';
import { compareTimes, type Operation, type Step, listSteps } from './history.ts';
import { type SharedLimits, findDeadEnd } from './search.ts';
import { shrink, type CandidateOperation, type ShrunkHistory } from './shrink.ts';

/** Why a history is not linearizable. */
export interface Explanation {
  /** The operations that show the violation, in the order of their starts. It is empty if they are too many. */
  readonly lines: readonly ExplanationLine[];
  /** One or more sentences without the final period. They refer to the elements of `lines` as `#1`, `#2` and so on. */
  readonly reason: string;
}

export interface ExplanationLine {
  readonly operation: Operation;
  /**
   * The operation's effect and response, as far as they matter here. The text contains raw keys and values, so it is
   * not safe to print to a terminal.
   */
  readonly text: string;
}

/** Operations on one object that are not linearizable. */
interface Violation {
  readonly operations: readonly Operation[];
  readonly initialState: InitialState;
  /** The number of search steps that the check took to find the violation. */
  readonly searchStepCount: number;
  /** The whole history, including failed operations. It is searched for the operation that wrote a given value. */
  readonly history: readonly Operation[];
  /** If `shouldStop` returns true, the explanation ends with what is known. */
  readonly limits: SharedLimits;
}

/** Nobody can follow an order of more operations, and describing it takes quadratic time. */
const EXPLAINED_OPERATIONS_MAX = 1000;

export function explainViolation(violation: Violation): Explanation {
  const { operations, initialState, searchStepCount, history, limits } = violation;
  const { shouldStop } = limits;
  const shrunkHistory = shrink(operations, searchStepCount, initialState, limits);
  const { candidates } = shrunkHistory;
  // A read of a value that no operation wrote is a violation only if the keys were initially absent.
  const simpleExplanation =
    initialState === 'empty' && !shouldStop() ? findUnexplainedValue(candidates, history) : undefined;
  if (simpleExplanation !== undefined) return simpleExplanation;

  const isShort = candidates.length <= EXPLAINED_OPERATIONS_MAX;
  const lines = isShort ? candidates.map(createLine) : [];
  const deadEndText = isShort && !shouldStop() ? describeDeadEnd(shrunkHistory, limits) : undefined;
  if (deadEndText !== undefined) return { lines, reason: deadEndText };

  const subject = `${isShort ? 'these ' : ''}${formatCount(candidates.length, 'operation')}`;
  const limitText = shouldStop() ? '. The time ran out before a better explanation was found' : '';
  return { lines, reason: `No order of ${subject} fits their responses${limitText}` };
}

function createLine({ original, weakened }: CandidateOperation): ExplanationLine {
  const hasResponse = original.outcome === 'ok';
  const steps = listSteps(weakened.action);
  const texts = steps.map((step) => formatStep(step, hasResponse));
  const omittedCount = listSteps(original.action).length - steps.length;
  if (omittedCount > 0) texts.push(`${omittedCount} more`);
  const text = `${original.action.kind === 'txn' ? 'atomically: ' : ''}${texts.join(', ')}`;
  return { operation: original, text: hasResponse ? text : `${text}: ${formatOutcome(original)}` };
}

function formatOutcome({ outcome }: Operation): string {
  return outcome === 'unknown' ? 'outcome unknown' : 'failed without effect';
}

function formatStep(step: Step, hasResponse: boolean): string {
  const key = quote(step.key);
  switch (step.kind) {
    case 'get':
      return hasResponse ? `get ${key} saw ${quote(step.value)}` : `get ${key}`;
    case 'set':
      return `set ${key} to ${quote(step.value)}`;
    case 'delete': {
      const responseText = step.existed === true ? ', which was there' : ', which was not there';
      return `delete ${key}${hasResponse && step.existed !== undefined ? responseText : ''}`;
    }
    case 'cas': {
      const text = `cas ${key} from ${quote(step.expected)} to ${quote(step.value)}`;
      return hasResponse && step.swapped !== undefined ? `${text} ${step.swapped ? 'done' : 'refused'}` : text;
    }
    default:
      return unreachable(step);
  }
}

const SHOWN_CHARACTERS_MAX = 40;

function quote(value: string | undefined): string {
  if (value === undefined) return 'nothing';
  const isLong = value.length > SHOWN_CHARACTERS_MAX;
  return JSON.stringify(isLong ? `${value.slice(0, SHOWN_CHARACTERS_MAX)}…` : value);
}

/** Looks for the simplest explanation: an operation read a value that no other operation can have written by then. */
function findUnexplainedValue(
  candidates: readonly CandidateOperation[],
  history: readonly Operation[],
): Explanation | undefined {
  const writersByWrite = indexWriters(candidates, history);
  for (const candidate of candidates) {
    const { original, weakened } = candidate;
    if (original.outcome !== 'ok') continue;
    for (const [index, step] of listSteps(weakened.action).entries()) {
      const value = getRequiredValue(step);
      const earlierSteps = listSteps(weakened.action).slice(0, index);
      if (value === undefined || earlierSteps.some((earlier) => earlier.key === step.key)) continue;

      const allWriters = writersByWrite.get(step.key)?.get(value) ?? [];
      const isInTime = (other: Operation): boolean => other.start <= (original.end ?? other.start);
      if (allWriters.some((other) => other !== original && hasEffect(other) && isInTime(other))) continue;

      const writers = allWriters.filter((other) => other !== original);
      const effectiveWriters = writers.filter(hasEffect);
      const [writer] = effectiveWriters.length > 0 ? effectiveWriters.toSorted(byStart) : writers;
      const writerCandidates = writer === undefined ? [] : [{ original: writer, weakened: writer }];
      const shownCandidates = [candidate, ...writerCandidates].toSorted((a, b) => byStart(a.original, b.original));
      const readerNumber = shownCandidates.indexOf(candidate) + 1;
      const writerNumber = shownCandidates.length - shownCandidates.indexOf(candidate);
      const readText = `#${readerNumber} found ${quote(value)} in ${quote(step.key)}`;
      return {
        lines: shownCandidates.map(createLine),
        reason: `${readText}, ${describeWriter(writer, writerNumber)}`,
      };
    }
  }
  return undefined;
}

function describeWriter(writer: Operation | undefined, lineNumber: number): string {
  if (writer === undefined) return 'which no operation wrote';
  if (!hasEffect(writer)) return `and #${lineNumber}, which would have written it, certainly had no effect`;
  return `and ended before #${lineNumber} began to write it`;
}

/** Returns false for a failed operation, and for a cas whose comparison failed. */
function hasEffect({ action, outcome }: Operation): boolean {
  if (outcome === 'fail') return false;
  return outcome === 'unknown' || action.kind !== 'cas' || action.swapped !== false;
}

function byStart(a: Operation, b: Operation): number {
  return compareTimes(a.start, b.start);
}

/**
 * Returns the value that the key certainly had at this step, or undefined if the value is unknown or the key was
 * absent.
 */
function getRequiredValue(step: Step): string | undefined {
  if (step.kind === 'get') return step.value;
  return step.kind === 'cas' && step.swapped === true ? step.expected : undefined;
}

/** Lists the operations that may have written each value of each key that the candidates use. */
function indexWriters(
  candidates: readonly CandidateOperation[],
  history: readonly Operation[],
): ReadonlyMap<string, ReadonlyMap<string, readonly Operation[]>> {
  const keys = new Set(candidates.flatMap(({ weakened }) => listSteps(weakened.action).map(({ key }) => key)));
  const index = new Map(Array.from(keys, (key) => [key, new Map<string, Operation[]>()]));
  for (const operation of history) {
    for (const step of listSteps(operation.action)) {
      const writersByValue = index.get(step.key);
      if (writersByValue === undefined || (step.kind !== 'set' && step.kind !== 'cas')) continue;
      const writers = writersByValue.get(step.value) ?? [];
      writers.push(operation);
      writersByValue.set(step.value, writers);
    }
  }
  return index;
}

const DEAD_END_SEARCH_STEPS_MAX = 500_000;

/** Describes the longest valid order, and why no operation can come next. Returns undefined if that takes too long. */
function describeDeadEnd({ candidates, initialState }: ShrunkHistory, limits: SharedLimits): string | undefined {
  const operations = candidates.map(({ weakened }) => weakened);
  const compiled = compileHistory(operations, initialState);
  const deadEnd = findDeadEnd(compiled, { ...limits, stepsMax: DEAD_END_SEARCH_STEPS_MAX });
  if (deadEnd === undefined) return undefined;

  const formatLineNumber = (index: number): string => {
    const operation = compiled.operations[index]?.originalOperation;
    return `#${candidates.findIndex(({ weakened }) => weakened === operation) + 1}`;
  };
  const formatLineNumbers = (indexes: readonly number[]): string => indexes.map(formatLineNumber).join(', ');
  const currentValues = new Map(
    deadEnd.currentValueIds.map((id, key) => [at(compiled.keys, key), compiled.values[id]]),
  );

  const orderText =
    deadEnd.order.length === 0 ? 'First' : `The longest valid prefix is ${formatLineNumbers(deadEnd.order)}. Next`;
  const [firstEligible, ...otherEligible] = deadEnd.eligibleIndexes;
  const contradictions = deadEnd.eligibleIndexes.map((index) => {
    const subject = otherEligible.length === 0 ? 'it' : formatLineNumber(index);
    return `${subject} ${describeContradiction(compiled, index, currentValues)}`;
  });
  const nextText =
    firstEligible !== undefined && otherEligible.length === 0
      ? formatLineNumber(firstEligible)
      : `one of ${formatLineNumbers(deadEnd.eligibleIndexes)}`;
  const initialStateText = initialState === 'unknown' ? '. This holds for any initial values' : '';
  return `No order fits. ${orderText} must be ${nextText}, but ${contradictions.join('; ')}${initialStateText}`;
}

/** Describes how the response of the compiled operation at `index` contradicts the current values of the keys. */
function describeContradiction(
  { operations }: CompiledHistory,
  index: number,
  currentValues: ReadonlyMap<string, string | undefined>,
): string {
  const valuesByKey = new Map(currentValues);
  const action = operations[index]?.originalOperation.action;
  for (const step of action === undefined ? [] : listSteps(action)) {
    const value = valuesByKey.get(step.key);
    const mismatch = describeMismatch(step, value);
    if (mismatch !== undefined) return `${mismatch} and ${quote(step.key)} holds ${quote(value)}`;
    if (step.kind === 'set') valuesByKey.set(step.key, step.value);
    if (step.kind === 'delete') valuesByKey.set(step.key, undefined);
    if (step.kind === 'cas' && value === step.expected) valuesByKey.set(step.key, step.value);
  }
  return 'does not fit';
}

/**
 * Describes the step's response if the response is impossible while the key has this value. Otherwise returns
 * undefined.
 */
function describeMismatch(step: Step, value: string | undefined): string | undefined {
  switch (step.kind) {
    case 'get':
      return step.value === value ? undefined : `saw ${quote(step.value)}`;
    case 'set':
      return undefined;
    case 'delete': {
      const exists = value !== undefined;
      if (step.existed === undefined || step.existed === exists) return undefined;
      return exists ? 'found nothing to delete' : 'found something to delete';
    }
    case 'cas': {
      const isMatch = value === step.expected;
      if (step.swapped === undefined || step.swapped === isMatch) return undefined;
      return isMatch ? 'was refused' : `replaced ${quote(step.expected)}`;
    }
    default:
      return unreachable(step);
  }
}
