/**
 * Whether a history is strictly serializable: is there an order of its transactions, in which none comes before one that had ended
 * when it began, and in which each reads what the last before it wrote? It may leave out those whose outcome is not known.
 */

/** A transaction as its client saw it. Values are texts; undefined: absent, or deleted. */
export interface Seen {
  readonly name: string;
  /** Steps of the world: the first request, and the answer; Infinity without one. */
  begun: number;
  ended: number;
  reads: readonly (readonly [key: string, value: string | undefined])[];
  writes: readonly (readonly [key: string, value: string | undefined])[];
  /** Whether it has happened. */
  isCertain: boolean;
  /** The end of a lease ends the value that it was for, unless that was overwritten. */
  readonly expires?: readonly [key: string, value: string | undefined];
}

type State = ReadonlyMap<string, string | undefined>;

export function isSerializable(history: readonly Seen[]): boolean {
  const seen = new Set<string>();
  const search = (left: readonly Seen[], state: State): boolean => {
    if (left.every(({ isCertain }) => !isCertain)) return true;
    const rows = Array.from(state, ([key, value]) => `${key}=${value}`).toSorted();
    const name = `${left.map((each) => history.indexOf(each)).join()};${rows.join()}`;
    if (seen.has(name)) return false;
    seen.add(name);
    const firstEnd = Math.min(...left.filter(({ isCertain }) => isCertain).map(({ ended }) => ended));
    return left.some((each) => {
      if (each.begun > firstEnd || each.reads.some(([key, value]) => state.get(key) !== value)) return false;
      return search(
        left.filter((other) => other !== each),
        after(each, state),
      );
    });
  };
  return search(history, new Map());
}

function after({ writes, expires }: Seen, state: State): State {
  if (expires !== undefined && state.get(expires[0]) !== expires[1]) return state;
  const next = new Map(state);
  for (const [key, value] of writes) {
    if (value === undefined) next.delete(key);
    else next.set(key, value);
  }
  return next;
}
