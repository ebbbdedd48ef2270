/**
 * Checks the histories of a torture run for linearizability, one group of keys at a time, and explains any violation.
 */

import { type CheckResult, checkHistory } from '../../src/sim/linearizability/check.ts';
import { type Operation, formatOperation } from '../../src/sim/linearizability/history.ts';
import type { KeyGroup } from './recorder.ts';

/**
 * The limit on search steps in the first check of a group. It is low because the check blocks the clients, which run in
 * the same thread.
 */
const QUICK_STEPS_MAX = 200_000;
const DEFERRED_STEPS_MAX = 20_000_000;
/** The maximum number of groups whose check is deferred to the end of the run. */
const DEFERRED_GROUPS_MAX = 1000;

export class HistoryChecker {
  readonly #deferredHistories: Operation[][] = [];
  #checkedCount = 0;
  #undecidedCount = 0;

  /** The number of operations in histories for which the check reached a verdict. */
  get checkedCount(): number {
    return this.#checkedCount;
  }

  /** The number of key groups on which the checker gave up. */
  get undecidedCount(): number {
    return this.#undecidedCount;
  }

  /**
   * Checks a group that has no operations in flight, and returns its violations. If the quick check reaches no verdict,
   * the group is deferred to {@link HistoryChecker.checkDeferred}.
   */
  check(group: KeyGroup): readonly string[] {
    const verdict = checkHistory(group.operations, { stepsMax: QUICK_STEPS_MAX });
    if (verdict.kind !== 'undecided') return this.#recordVerdict(group.operations, verdict);
    if (this.#deferredHistories.length < DEFERRED_GROUPS_MAX) this.#deferredHistories.push(group.operations);
    else this.#undecidedCount += 1;
    return [];
  }

  /** Checks the deferred groups with a higher step limit, and returns their violations. */
  checkDeferred(shouldStop: () => boolean): readonly string[] {
    return this.#deferredHistories.splice(0).flatMap((operations) => {
      const verdict = checkHistory(operations, { stepsMax: DEFERRED_STEPS_MAX, shouldStop });
      if (verdict.kind !== 'undecided') return this.#recordVerdict(operations, verdict);
      this.#undecidedCount += 1;
      return [];
    });
  }

  #recordVerdict(
    operations: readonly Operation[],
    verdict: Exclude<CheckResult, { readonly kind: 'undecided' }>,
  ): readonly string[] {
    this.#checkedCount += operations.length;
    if (verdict.kind === 'linearizable') return [];
    const { keys, explanation } = verdict;
    const lines = explanation.lines.map(
      ({ operation, text }, i) => `  #${i + 1} ${text}: ${formatOperation(operation)}`,
    );
    return [[`${keys.join(', ')} not linearizable: ${explanation.reason}`, ...lines].join('\n')];
  }
}
