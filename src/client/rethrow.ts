/** Gives errors a stack that names the line of the program that waits for them. */
import { OxideError } from '../lib/errors.ts';

/** The client's own frames come first in a stack. Those of a sharded transaction exceed V8's default limit of ten. */
const OWN_FRAMES_MAX = 20;

/**
 * Rejects with `error`, and gives it the stack of the code that awaits the result. An error that was made in an event of a socket or a
 * timer has no line of the program. An {@link OxideError} is copied, because several callers may wait for the same one.
 */
export function rethrow(error: unknown): Promise<never> {
  if (!(error instanceof OxideError)) return Promise.reject(error);
  return throwToCaller(
    new OxideError(error.code, error.message, 'cause' in error ? { cause: error.cause } : {}),
  );
}

/** Like {@link rethrow}, for an error that has only one caller. It stays the same object. */
export async function throwToCaller(failure: unknown): Promise<never> {
  // V8 finds the caller once its promise follows this one, which takes two turns.
  await Promise.resolve();
  await Promise.resolve();
  const { stackTraceLimit } = Error;
  // Unlike an assignment, this does not throw in a program that has frozen its built-in objects.
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit + OWN_FRAMES_MAX);
  if (failure instanceof Error) Error.captureStackTrace(failure, throwToCaller);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  throw failure;
}
