/** The names of the invariants, and the error for a violation. */

/** The names of the invariants, for tables and failures. */
export type InvariantName =
  | 'I1 election safety'
  | 'I2 one vote a term'
  | 'I3 durable before reply'
  | 'I4 leader append-only'
  | 'I5 log matching'
  | 'I6 leader completeness'
  | 'I7 state machine safety'
  | 'I8 equal states'
  | 'I9 committed is durable'
  | 'I10 committed is immutable'
  | 'I11 order'
  | 'I12 monotonic'
  | 'I13 configuration safety'
  | 'I14 honest outcome'
  | 'I18 exactly once'
  | 'I19 durability'
  | 'I25 linearizable read'
  | 'I26 bounded traffic'
  | 'I27 liveness'
  | 'I28 availability'
  | 'I30 assertion'
  | 'I30 classified errors'
  | 'I30 one answer'
  | 'I32 time to live';

/** A violated invariant, which ends the run. */
export class InvariantViolation extends Error {
  override readonly name = 'InvariantViolation';
  readonly invariant: InvariantName;

  /** @param detail the observation, in one sentence without a period */
  constructor(invariant: InvariantName, detail: string) {
    super(detail);
    this.invariant = invariant;
  }
}

/** Throws the violation. */
export function fail(invariant: InvariantName, detail: string): never {
  throw new InvariantViolation(invariant, detail);
}
