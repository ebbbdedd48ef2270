/** Assertions, which stay enabled in production. They detect bugs, and are never used to validate outside input. */

/** An invariant was violated. The program has a bug, and the node that threw this error must stop. */
export class AssertionError extends Error {
  override readonly name = 'AssertionError';
}

/**
 * Throws an {@link AssertionError} unless `condition` holds. Check one condition per call, so that the message
 * identifies it.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new AssertionError(message);
}

/** Marks the default case of an exhaustive switch. The call does not compile if a variant is unhandled. */
export function unreachable(value: never): never {
  throw new AssertionError(`Unreachable variant: ${JSON.stringify(value)}`);
}

/** Returns the element at `index`, and asserts that it exists. */
export function at<T>(list: ArrayLike<T>, index: number): T {
  const value = list[index];
  assert(value !== undefined, 'Index out of range');
  return value;
}

/** Returns `value`, and asserts that it is defined. `name` names the value in the error message. */
export function defined<T>(value: T | undefined, name: string): T {
  assert(value !== undefined, `Missing ${name}`);
  return value;
}
