/** Gives errors a stack trace that includes the line of the user's code that awaits the result. */

import { OxideError } from '../lib/errors.ts';

/**
 * The number of extra stack frames to capture. The client's own frames come first in a stack trace, and in a sharded
 * transaction they exceed V8's default limit of ten.
 */
const CLIENT_FRAMES_MAX = 20;

/**
 * Rejects with `error`, and gives it the stack of the code that awaits the result. Without that, an error that was
 * created in a socket or timer callback shows no user code. An {@link OxideError} is copied, because several callers
 * may be waiting for the same one.
 */
export function rethrow(error: unknown): Promise<never> {
  if (!(error instanceof OxideError)) return Promise.reject(error);
  const { code, message, reason, cause } = error;
  return rethrowWithoutCopy(new OxideError(code, message, 'cause' in error ? { reason, cause } : { reason }));
}

/** Works like {@link rethrow}, but does not copy the error. Use it for an error that only one caller receives. */
export async function rethrowWithoutCopy(failure: unknown): Promise<never> {
  // V8's async stack trace includes the caller only after the caller's promise is chained to this function's promise,
  // which takes two microtasks.
  await Promise.resolve();
  await Promise.resolve();
  const { stackTraceLimit } = Error;
  // Unlike an assignment, this does not throw in a program that has frozen its built-in objects.
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit + CLIENT_FRAMES_MAX);
  // The page runs this code too, and older browsers lack the function.
  if (failure instanceof Error) Error.captureStackTrace?.(failure, rethrowWithoutCopy);
  Reflect.set(Error, 'stackTraceLimit', stackTraceLimit);
  throw failure;
}
