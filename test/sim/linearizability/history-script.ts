/** Parses histories from short texts and generates random ones, for the tests of the linearizability checker. */

import { at, unreachable } from '../../../src/lib/assert.ts';
import type { Random } from '../../../src/lib/random.ts';
import type { Action, Operation, Outcome, Step } from '../../../src/sim/linearizability/history.ts';

/**
 * Parses a history. Each line is one operation, in the form `PROCESS ACTION START-END`.
 *
 * - `?` in place of the end time means an unknown outcome, and `!` after it means that the operation failed.
 * - `-` in place of a value means that the key is absent.
 * - `&` joins the steps of a transaction.
 * - A cas ends with `swapped`, or with `mismatch` if it did not find the expected value.
 * - A delete ends with `existed` or `absent`, depending on whether it found the key.
 *
 * Examples:
 *
 * - `1 set k a 0-3`
 * - `2 get k - 1-2`
 * - `3 cas k a b swapped 4-6`
 * - `1 delete k existed 3-4`
 * - `3 delete k 7-?`
 * - `4 set k b 7-9!`
 * - `5 get k a & set m b 8-9`
 */
export function parseHistoryScript(text: string): readonly Operation[] {
  const lines = text.split('\n').map((line) => line.trim());
  return lines.filter((line) => line !== '').map(parseOperation);
}

function parseOperation(line: string): Operation {
  const match = /^(\d+) (.*) (\d+)-(\d+|\?)(!?)$/.exec(line);
  if (match === null) throw new Error(`Cannot read "${line}"`);
  const [, process = '', stepsText = '', start = '', end = '', failureMark = ''] = match;
  const steps = stepsText.split(' & ').map(parseStep);
  const action: Action = steps.length === 1 ? at(steps, 0) : { kind: 'txn', steps };
  let outcome: Outcome = failureMark === '!' ? 'fail' : 'ok';
  if (end === '?') outcome = 'unknown';
  return {
    process: Number(process),
    action,
    start: BigInt(start),
    end: end === '?' ? undefined : BigInt(end),
    outcome,
  };
}

function parseStep(text: string): Step {
  const [kind = '', key = '', first = '-', second = '-', third] = text.split(' ');
  const value = first === '-' ? undefined : first;
  switch (kind) {
    case 'get':
      return { kind, key, value };
    case 'set':
      return { kind, key, value: first };
    case 'delete':
      return { kind, key, existed: value === undefined ? undefined : value === 'existed' };
    case 'cas':
      return {
        kind,
        key,
        expected: value,
        value: second,
        swapped: third === undefined ? undefined : third === 'swapped',
      };
    default:
      throw new Error(`Cannot read "${text}"`);
  }
}

/** The parameters of a random history. */
export interface HistoryParams {
  readonly operationCount: number;
  readonly processCount: number;
  readonly keyCount: number;
  /** The number of values to choose from. With 0, every write has a unique value. */
  readonly valueCount: number;
  /**
   * The fraction of the operations with each kind (`set` to `txn`) and each outcome (`unknown`, `fail`). The remaining
   * operations are gets, and the remaining outcomes are `ok`.
   */
  readonly ratios: {
    readonly set: number;
    readonly delete: number;
    readonly cas: number;
    readonly txn: number;
    readonly unknown: number;
    readonly fail: number;
  };
}

/** Parameters for histories with every kind of step on one key. They are short enough to check by brute force. */
export const SMALL_HISTORY_PARAMS: HistoryParams = {
  operationCount: 6,
  processCount: 3,
  keyCount: 1,
  valueCount: 2,
  ratios: { set: 0.35, delete: 0.1, cas: 0.2, txn: 0, unknown: 0.25, fail: 0.05 },
};

/** Parameters for histories that resemble the operations of a real run on one key. */
export const REALISTIC_HISTORY_PARAMS: HistoryParams = {
  operationCount: 300,
  processCount: 8,
  keyCount: 1,
  valueCount: 0,
  ratios: { set: 0.3, delete: 0.05, cas: 0.15, txn: 0, unknown: 0.02, fail: 0.02 },
};

/**
 * Generates a history of a correct store, in which every operation takes effect at a distinct moment between its start
 * and its end. An operation with an unknown outcome may take effect long after its client gave up, or not at all. All
 * times are distinct.
 */
export function generateCorrectHistory(random: Random, params: HistoryParams): readonly Operation[] {
  const store = new Map<string, string>();
  const drafts: DraftOperation[] = [];
  let lastEffectTime = 0;
  let stepCount = 0;
  const lastEndByProcess = Array.from({ length: params.processCount }, () => 0);
  for (let i = 0; i < params.operationCount; i++) {
    const process = random.int(0, params.processCount - 1);
    const start = Math.max(at(lastEndByProcess, process), lastEffectTime - random.int(0, 20)) + random.fraction();
    const effectTime = Math.max(lastEffectTime, start) + random.fraction();
    lastEffectTime = effectTime;
    const end = effectTime + random.int(0, 20) + random.fraction();
    lastEndByProcess[process] = end;
    const kinds = Array.from({ length: random.chance(params.ratios.txn) ? random.int(2, 3) : 1 }, () =>
      pickKind(random, params),
    );
    const steps = kinds.map((kind) => generateStep(random, params, store, kind, `v${++stepCount}`));
    drafts.push({ process, start, effectTime, end, steps, outcome: pickOutcome(random, params, steps) });
  }
  const delayedDrafts = drafts.map((draft) =>
    draft.outcome === 'unknown' && random.chance(0.5)
      ? {
          ...draft,
          effectTime: random.chance(0.3) ? Infinity : draft.effectTime + random.int(0, 60) + random.fraction(),
        }
      : draft,
  );
  store.clear();
  const actionByDraft = new Map<DraftOperation, Action>();
  for (const draft of delayedDrafts.toSorted((a, b) => a.effectTime - b.effectTime)) {
    const takesEffect = draft.outcome !== 'fail' && draft.effectTime !== Infinity;
    const steps = draft.steps.map((step) => (takesEffect ? applyStep(step, store) : step));
    actionByDraft.set(draft, steps.length === 1 ? at(steps, 0) : { kind: 'txn', steps });
  }
  return delayedDrafts.map((draft) => ({
    process: draft.process,
    action: actionByDraft.get(draft) ?? at(draft.steps, 0),
    start: BigInt(Math.round(draft.start * 1e6)),
    end: draft.outcome === 'unknown' ? undefined : BigInt(Math.round(draft.end * 1e6)),
    outcome: draft.outcome,
  }));
}

/** An operation whose times and outcome are chosen, but whose steps have no responses yet. */
interface DraftOperation {
  readonly process: number;
  readonly start: number;
  readonly effectTime: number;
  readonly end: number;
  readonly steps: readonly Step[];
  readonly outcome: Outcome;
}

function pickOutcome(random: Random, { ratios }: HistoryParams, steps: readonly Step[]): Outcome {
  if (steps.every(({ kind }) => kind === 'get')) return 'ok';
  const roll = random.fraction();
  if (roll < ratios.unknown) return 'unknown';
  return roll < ratios.unknown + ratios.fail ? 'fail' : 'ok';
}

function pickKind(random: Random, { ratios }: HistoryParams): Step['kind'] {
  const roll = random.fraction();
  if (roll < ratios.set) return 'set';
  if (roll < ratios.set + ratios.delete) return 'delete';
  return roll < ratios.set + ratios.delete + ratios.cas ? 'cas' : 'get';
}

function generateStep(
  random: Random,
  params: HistoryParams,
  store: Map<string, string>,
  kind: Step['kind'],
  uniqueValue: string,
): Step {
  const key = `k${random.int(1, params.keyCount)}`;
  const value = params.valueCount === 0 ? uniqueValue : `v${random.int(1, params.valueCount)}`;
  if (kind === 'get') return { kind, key, value: undefined };
  if (kind === 'delete') {
    store.delete(key);
    return { kind, key, existed: undefined };
  }
  // The expected value is usually the current one, so that some swaps succeed.
  const expected = random.chance(0.7) ? store.get(key) : `v${random.int(1, 3)}`;
  store.set(key, value);
  return kind === 'set' ? { kind, key, value } : { kind, key, expected, value, swapped: undefined };
}

/** Applies the step, and returns it with its response. */
function applyStep(step: Step, store: Map<string, string>): Step {
  switch (step.kind) {
    case 'get':
      return { ...step, value: store.get(step.key) };
    case 'set':
      store.set(step.key, step.value);
      return step;
    case 'delete':
      return { ...step, existed: store.delete(step.key) };
    case 'cas': {
      const swapped = store.get(step.key) === step.expected;
      if (swapped) store.set(step.key, step.value);
      return { ...step, swapped };
    }
    default:
      return unreachable(step);
  }
}
