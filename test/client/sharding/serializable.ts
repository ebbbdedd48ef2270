/**
 * Checks that a history is strictly serializable. There must be an order of its transactions that respects real time,
 * and in which each transaction reads the latest earlier write. Transactions with an unknown outcome may be left out.
 */

/** A transaction as its client saw it. Values are strings, and undefined stands for an absent or deleted key. */
export interface ObservedTransaction {
  readonly name: string;
  /** The model's step number at the transaction's first request, or Infinity if it sent none. */
  startStep: number;
  /** The model's step number when the client learned of the commit, or Infinity if it never did. */
  endStep: number;
  reads: readonly (readonly [key: string, value: string | undefined])[];
  writes: readonly (readonly [key: string, value: string | undefined])[];
  /** Whether the transaction is known to have committed. */
  isCommitted: boolean;
  /**
   * Set if this entry represents a lease expiry. It holds the expiring key and its value. The expiry has no effect if
   * the key has been overwritten with another value.
   */
  readonly expiry?: readonly [key: string, value: string | undefined];
}

type State = ReadonlyMap<string, string | undefined>;

export function isSerializable(history: readonly ObservedTransaction[]): boolean {
  const visited = new Set<string>();
  const search = (remaining: readonly ObservedTransaction[], state: State): boolean => {
    if (remaining.every(({ isCommitted }) => !isCommitted)) return true;
    const keyValues = Array.from(state, ([key, value]) => `${key}=${value}`).toSorted();
    const stateId = `${remaining.map((each) => history.indexOf(each)).join()};${keyValues.join()}`;
    if (visited.has(stateId)) return false;
    visited.add(stateId);
    const firstEndStep = Math.min(...remaining.filter(({ isCommitted }) => isCommitted).map(({ endStep }) => endStep));
    return remaining.some((each) => {
      if (each.startStep > firstEndStep || each.reads.some(([key, value]) => state.get(key) !== value)) return false;
      return search(
        remaining.filter((other) => other !== each),
        applyTransaction(each, state),
      );
    });
  };
  return search(history, new Map());
}

function applyTransaction({ writes, expiry }: ObservedTransaction, state: State): State {
  if (expiry !== undefined && state.get(expiry[0]) !== expiry[1]) return state;
  const next = new Map(state);
  for (const [key, value] of writes) {
    if (value === undefined) next.delete(key);
    else next.set(key, value);
  }
  return next;
}
