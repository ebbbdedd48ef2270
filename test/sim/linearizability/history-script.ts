/** Parses histories from short texts and generates random ones, for the tests of the linearizability checker. */
import { at, unreachable } from '../../../src/lib/assert.ts';
import type { Random } from '../../../src/lib/random.ts';
import type { Action, Operation, Outcome, Step } from '../../../src/sim/linearizability/history.ts';

/**
 * Each line is one operation: its process, action, start and end. `?` in place of the end means an unknown outcome, and `!` after
 * the end means failure. `-` is an absent value. Steps of a transaction are joined by `&`.
 *
 *   1 set k a 0-3        2 get k - 1-2       3 cas k a b done 4-6      4 cas k - b refused 4-6
 *   1 delete k there 3-4    2 delete k absent 5-6    3 delete k 7-?    4 set k b 7-9!
 *   5 get k a & set m b 8-9
 */
export function script(text: string): readonly Operation[] {
  const lines = text.split('\n').map((line) => line.trim());
  return lines.filter((line) => line !== '').map(parseOperation);
}

function parseOperation(line: string): Operation {
  const match = /^(\d+) (.*) (\d+)-(\d+|\?)(!?)$/.exec(line);
  if (match === null) throw new Error(`Cannot read "${line}"`);
  const [, process = '', what = '', start = '', end = '', mark = ''] = match;
  const steps = what.split(' & ').map(parseStep);
  const action: Action = steps.length === 1 ? at(steps, 0) : { kind: 'txn', steps };
  let outcome: Outcome = mark === '!' ? 'fail' : 'ok';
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
      return { kind, key, existed: value === undefined ? undefined : value === 'there' };
    case 'cas':
      return {
        kind,
        key,
        expected: value,
        value: second,
        swapped: third === undefined ? undefined : third === 'done',
      };
    default:
      throw new Error(`Cannot read "${text}"`);
  }
}

/** The parameters of a random history. */
export interface HistoryParams {
  readonly operations: number;
  readonly processes: number;
  readonly keys: number;
  /** The number of values to choose from. With 0, every write has a unique value. */
  readonly values: number;
  /** The fraction of the operations that has each kind or outcome. */
  readonly share: {
    readonly set: number;
    readonly delete: number;
    readonly cas: number;
    readonly txn: number;
    readonly unknown: number;
    readonly fail: number;
  };
}

/** These histories are short enough to try every order, and have every kind of operation on one key. */
export const SMALL_HISTORY: HistoryParams = {
  operations: 6,
  processes: 3,
  keys: 1,
  values: 2,
  share: { set: 0.35, delete: 0.1, cas: 0.2, txn: 0, unknown: 0.25, fail: 0.05 },
};

/** These histories resemble a part of a real run on one key. */
export const MIXED_HISTORY: HistoryParams = {
  operations: 300,
  processes: 8,
  keys: 1,
  values: 0,
  share: { set: 0.3, delete: 0.05, cas: 0.15, txn: 0, unknown: 0.02, fail: 0.02 },
};

/**
 * Generates a history of a correct store, in which every operation takes effect at a distinct moment between its start and its
 * end. An operation with an unknown outcome may take effect long after its client gave up, or not at all. All times are distinct.
 */
export function generateCorrectHistory(random: Random, params: HistoryParams): readonly Operation[] {
  const held = new Map<string, string>();
  const drafts: Draft[] = [];
  let now = 0;
  let written = 0;
  const free = Array.from({ length: params.processes }, () => 0);
  for (let i = 0; i < params.operations; i++) {
    const process = random.int(0, params.processes - 1);
    const start = Math.max(at(free, process), now - random.int(0, 20)) + random.ratio();
    const moment = Math.max(now, start) + random.ratio();
    now = moment;
    const end = moment + random.int(0, 20) + random.ratio();
    free[process] = end;
    const kinds = Array.from({ length: random.chance(params.share.txn) ? random.int(2, 3) : 1 }, () =>
      pickKind(random, params),
    );
    const asked = kinds.map((kind) => generateStep(random, params, held, kind, `v${++written}`));
    drafts.push({ process, start, moment, end, asked, outcome: pickOutcome(random, params, asked) });
  }
  const late = drafts.map((draft) =>
    draft.outcome === 'unknown' && random.chance(0.5)
      ? {
          ...draft,
          moment: random.chance(0.3) ? Infinity : draft.moment + random.int(0, 60) + random.ratio(),
        }
      : draft,
  );
  held.clear();
  const done = new Map<Draft, Action>();
  for (const draft of late.toSorted((a, b) => a.moment - b.moment)) {
    const happens = draft.outcome !== 'fail' && draft.moment !== Infinity;
    const steps = draft.asked.map((step) => (happens ? perform(step, held) : step));
    done.set(draft, steps.length === 1 ? at(steps, 0) : { kind: 'txn', steps });
  }
  return late.map((draft) => ({
    process: draft.process,
    action: done.get(draft) ?? at(draft.asked, 0),
    start: BigInt(Math.round(draft.start * 1e6)),
    end: draft.outcome === 'unknown' ? undefined : BigInt(Math.round(draft.end * 1e6)),
    outcome: draft.outcome,
  }));
}

interface Draft {
  readonly process: number;
  readonly start: number;
  readonly moment: number;
  readonly end: number;
  readonly asked: readonly Step[];
  readonly outcome: Outcome;
}

function pickOutcome(random: Random, { share }: HistoryParams, asked: readonly Step[]): Outcome {
  if (asked.every(({ kind }) => kind === 'get')) return 'ok';
  const draw = random.ratio();
  if (draw < share.unknown) return 'unknown';
  return draw < share.unknown + share.fail ? 'fail' : 'ok';
}

function pickKind(random: Random, { share }: HistoryParams): Step['kind'] {
  const draw = random.ratio();
  if (draw < share.set) return 'set';
  if (draw < share.set + share.delete) return 'delete';
  return draw < share.set + share.delete + share.cas ? 'cas' : 'get';
}

function generateStep(
  random: Random,
  params: HistoryParams,
  held: Map<string, string>,
  kind: Step['kind'],
  unique: string,
): Step {
  const key = `k${random.int(1, params.keys)}`;
  const value = params.values === 0 ? unique : `v${random.int(1, params.values)}`;
  if (kind === 'get') return { kind, key, value: undefined };
  if (kind === 'delete') {
    held.delete(key);
    return { kind, key, existed: undefined };
  }
  // The expected value is usually the current one, so that some swaps succeed.
  const expected = random.chance(0.7) ? held.get(key) : `v${random.int(1, 3)}`;
  held.set(key, value);
  return kind === 'set' ? { kind, key, value } : { kind, key, expected, value, swapped: undefined };
}

/** Applies the step, and returns it with its response. */
function perform(step: Step, held: Map<string, string>): Step {
  switch (step.kind) {
    case 'get':
      return { ...step, value: held.get(step.key) };
    case 'set':
      held.set(step.key, step.value);
      return step;
    case 'delete':
      return { ...step, existed: held.delete(step.key) };
    case 'cas': {
      const swapped = held.get(step.key) === step.expected;
      if (swapped) held.set(step.key, step.value);
      return { ...step, swapped };
    }
    default:
      return unreachable(step);
  }
}
