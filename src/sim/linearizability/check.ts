/**
 * Checks histories for linearizability: whether every operation could have taken effect at one moment between its start and its end,
 * all in one order (Herlihy and Wing, "Linearizability", 1990), on keys that have a value or are absent.
 *
 * Keys are checked independently, unless transactions join them: a history is linearizable if and only if the subhistory of
 * each object is (Herlihy and Wing, theorem 1). Joined keys count as one object.
 */
import { type Operation, listSteps } from './history.ts';
import { checkOperations } from './search.ts';
import { type InitialState, isRelevant } from './moves.ts';
import { type Explanation, explain } from './explanation.ts';

export interface CheckOptions {
  /** Use `unknown` if the history is the end of a longer one. The default is `empty`. */
  readonly initialState?: InitialState;
  /** The maximum number of moves to try in total. The result for a given history and limit is deterministic. */
  readonly stepsMax?: number;
  /** Polled periodically. Returning true ends the check with `undecided`, unless a violation was already found. */
  readonly isOver?: () => boolean;
  /** Called after each group of keys with the number of operations checked so far. */
  readonly onProgress?: (checkedCount: number) => void;
}

export type CheckResult =
  | { readonly kind: 'linearizable' }
  /** The history is not linearizable. The explanation is for the first group of keys in which a violation was found. */
  | { readonly kind: 'violation'; readonly keys: readonly string[]; readonly explanation: Explanation }
  /** `keys` were still undecided after `after` steps. The other keys are linearizable. */
  | { readonly kind: 'undecided'; readonly keys: readonly string[]; readonly after: number };

/** The default limit of a check, which amounts to a few seconds of work. */
export const STEPS_MAX = 10_000_000;

/**
 * The number of moves that each group of keys gets in the first round. Each further round gets ten times as many, so that a hard
 * group cannot hide a violation in another.
 */
const FIRST_STEPS = 20_000;

/** Checks a history, whose operations may come in any order. */
export function checkHistory(history: readonly Operation[], options: CheckOptions = {}): CheckResult {
  const { initialState = 'empty', stepsMax = STEPS_MAX } = options;
  const isOver = options.isOver ?? (() => false);
  let undecidedGroups = groupByKeys(history);
  let steps = 0;
  let checkedCount = 0;
  for (
    let stepsPerGroup = FIRST_STEPS;
    undecidedGroups.length > 0 && steps < stepsMax && !isOver();
    stepsPerGroup *= 10
  ) {
    const hardGroups: Group[] = [];
    for (const group of undecidedGroups) {
      const limit = Math.min(stepsPerGroup, stepsMax - steps);
      const limits = { stepsMax: limit, isOver };
      const result =
        limit > 0 && !isOver() ? checkOperations(group.operations, limits, initialState) : undefined;
      steps += result?.steps ?? 0;
      if (result?.kind === 'violation') {
        const { keys, operations } = group;
        return {
          kind: 'violation',
          keys,
          explanation: explain({ operations, steps: result.steps, history, initialState }),
        };
      }
      if (result?.kind === 'linearizable') options.onProgress?.((checkedCount += group.operations.length));
      else hardGroups.push(group);
    }
    undecidedGroups = hardGroups;
  }
  if (undecidedGroups.length === 0) return { kind: 'linearizable' };
  return { kind: 'undecided', keys: undecidedGroups.flatMap(({ keys }) => keys), after: steps };
}

interface Group {
  readonly keys: readonly string[];
  readonly operations: readonly Operation[];
}

/** Groups the keys that transactions join, with their operations. Groups and keys are in the order of their first appearance. */
function groupByKeys(history: readonly Operation[]): readonly Group[] {
  const relevantOperations = history.filter(isRelevant);
  /** Joined keys share one list. */
  const lists = new Map<string, string[]>();
  for (const { action } of relevantOperations) {
    let joinedKeys: string[] = [];
    for (const { key } of listSteps(action)) {
      const keyList = lists.get(key) ?? [key];
      lists.set(key, keyList);
      if (keyList === joinedKeys) continue;
      const [small, large] =
        keyList.length < joinedKeys.length ? [keyList, joinedKeys] : [joinedKeys, keyList];
      for (const each of small) {
        lists.set(each, large);
        large.push(each);
      }
      joinedKeys = large;
    }
  }
  const groups = new Map<string[] | undefined, { keys: string[]; operations: Operation[] }>();
  for (const [key, list] of lists) {
    const group = groups.get(list);
    if (group === undefined) groups.set(list, { keys: [key], operations: [] });
    else group.keys.push(key);
  }
  for (const operation of relevantOperations) {
    const [step] = listSteps(operation.action);
    if (step !== undefined) groups.get(lists.get(step.key))?.operations.push(operation);
  }
  return [...groups.values()];
}
