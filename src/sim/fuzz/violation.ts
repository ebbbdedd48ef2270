/** The names of the invariants, and the error for a violation. */

export type InvariantName =
  | 'election safety'
  | 'one vote per term'
  | 'durable before reply'
  | 'leader append-only'
  | 'log matching'
  | 'leader completeness'
  | 'state machine safety'
  | 'equal states'
  | 'committed is durable'
  | 'committed is immutable'
  | 'index order'
  | 'monotonic state'
  | 'configuration safety'
  | 'correct outcome'
  | 'exactly once'
  | 'durability'
  | 'linearizable read'
  | 'bounded traffic'
  | 'liveness'
  | 'availability'
  | 'stable leader'
  | 'assertion'
  | 'classified errors'
  | 'one response'
  | 'time to live';

/** A violated invariant, which ends the run. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
  readonly invariant: InvariantName;

  /** @param detail what was observed, in one sentence without a period */
  constructor(invariant: InvariantName, detail: string) {
    super(detail);
    this.invariant = invariant;
  }
}

export function fail(invariant: InvariantName, detail: string): never {
  throw new InvariantViolation(invariant, detail);
}
