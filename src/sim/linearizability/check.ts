/**
 * Checks histories of a key-value store for linearizability. A history is linearizable if every operation could have
 * taken effect atomically at some moment between its start and its end (Herlihy and Wing, "Linearizability", 1990).
 *
 * Keys are checked independently, because a history is linearizable if and only if the subhistory of each object is
 * (Herlihy and Wing, theorem 1). Keys that are used together in a transaction count as one object.
 */

import { type InitialState, isRelevant } from './compile.ts';
import { type Explanation, explainViolation } from './explanation.ts';
import { type Operation, listSteps } from './history.ts';
import { checkOperations } from './search.ts';

interface CheckOptions {
  /** Use `unknown` if the history is a suffix of a longer one. The default is `empty`. */
  readonly initialState?: InitialState;
  /** The maximum total number of search steps. The result for a given history and limits is deterministic. */
  readonly stepsMax?: number;
  /** Polled periodically. Returning true ends the check with `undecided`, or cuts the explanation of a violation short. */
  readonly shouldStop?: () => boolean;
  /** The memory that a search may take for its cache. With less, it may need more steps. */
  readonly cacheBytesMax?: number;
  /** Called after each group of keys with the number of operations checked so far. */
  readonly onProgress?: (checkedCount: number) => void;
}

export type CheckResult =
  | { readonly kind: 'linearizable' }
  /** The history is not linearizable. The explanation is for the first group of keys in which a violation was found. */
  | { readonly kind: 'violation'; readonly keys: readonly string[]; readonly explanation: Explanation }
  /** The search gave up on `keys` after `steps` steps. The other keys are linearizable. */
  | { readonly kind: 'undecided'; readonly keys: readonly string[]; readonly steps: number };

/** The default limit on the search steps of a check. It bounds no time, because the cost of a step varies. */
export const SEARCH_STEPS_MAX = 10_000_000;

/**
 * The number of search steps that each group of keys gets in the first round. Each further round allows ten times as
 * many. The groups take turns in this way so that one hard group cannot use up all steps before a violation in another
 * group is found.
 */
const FIRST_ROUND_SEARCH_STEPS = 20_000;

/** Checks a history, whose operations may come in any order. */
export function checkHistory(history: readonly Operation[], options: CheckOptions = {}): CheckResult {
  const { initialState = 'empty', stepsMax = SEARCH_STEPS_MAX } = options;
  const shouldStop = options.shouldStop ?? (() => false);
  const sharedLimits = { shouldStop, cacheBytesMax: options.cacheBytesMax };
  let undecidedGroups = groupByKeys(history);
  let steps = 0;
  let checkedCount = 0;
  let stepsPerGroup = FIRST_ROUND_SEARCH_STEPS;

  while (undecidedGroups.length > 0 && steps < stepsMax && !shouldStop()) {
    const hardGroups: KeyGroup[] = [];
    for (const group of undecidedGroups) {
      const limit = Math.min(stepsPerGroup, stepsMax - steps);
      const limits = { ...sharedLimits, stepsMax: limit };
      const result = limit > 0 && !shouldStop() ? checkOperations(group.operations, limits, initialState) : undefined;
      steps += result?.steps ?? 0;

      if (result?.kind === 'violation') {
        const { keys, operations } = group;
        return {
          kind: 'violation',
          keys,
          explanation: explainViolation({
            operations,
            searchStepCount: result.steps,
            history,
            initialState,
            limits: sharedLimits,
          }),
        };
      }
      if (result?.kind === 'linearizable') {
        checkedCount += group.operations.length;
        options.onProgress?.(checkedCount);
      } else {
        hardGroups.push(group);
      }
    }
    undecidedGroups = hardGroups;
    stepsPerGroup *= 10;
  }

  if (undecidedGroups.length === 0) return { kind: 'linearizable' };
  return { kind: 'undecided', keys: undecidedGroups.flatMap(({ keys }) => keys), steps };
}

interface KeyGroup {
  readonly keys: readonly string[];
  readonly operations: readonly Operation[];
}

/**
 * Groups keys that are used together in transactions, and assigns each operation to its group. Groups and keys are in
 * the order of their first appearance.
 */
function groupByKeys(history: readonly Operation[]): readonly KeyGroup[] {
  const relevantOperations = history.filter(isRelevant);
  /** Maps each key to the list of all keys in its group. The keys of a group share one array. */
  const keyLists = new Map<string, string[]>();
  for (const { action } of relevantOperations) {
    let joinedKeys: string[] = [];
    for (const { key } of listSteps(action)) {
      const keyList = keyLists.get(key) ?? [key];
      keyLists.set(key, keyList);
      if (keyList === joinedKeys) continue;

      const [shorterList, longerList] =
        keyList.length < joinedKeys.length ? [keyList, joinedKeys] : [joinedKeys, keyList];
      for (const each of shorterList) {
        keyLists.set(each, longerList);
        longerList.push(each);
      }
      joinedKeys = longerList;
    }
  }

  const groups = new Map<string[] | undefined, { keys: string[]; operations: Operation[] }>();
  for (const [key, list] of keyLists) {
    const group = groups.get(list);
    if (group === undefined) groups.set(list, { keys: [key], operations: [] });
    else group.keys.push(key);
  }
  for (const operation of relevantOperations) {
    const [step] = listSteps(operation.action);
    if (step !== undefined) groups.get(keyLists.get(step.key))?.operations.push(operation);
  }
  return [...groups.values()];
}
