/** Defines the exit codes and the two errors that end a command, one for wrong usage and one for a failure. */

import { UnsafeDiskError } from '../cluster/start-error.ts';
import { type ErrorCode, CorruptionError, getErrorMessage, OxideError, StorageError } from '../lib/errors.ts';
import { hideSecrets } from '../lib/text.ts';

/** The exit codes. Those from 64 to 75 come from BSD's sysexits.h. */
export const EXIT = {
  ok: 0,
  /** A key was not found, a request was rejected, a check found a violation, or a server could not start. */
  failed: 1,
  usage: 64,
  /** No node responded, or none could serve the request. The request had no effect. Or the lab could not run. */
  unavailable: 69,
  internal: 70,
  /** The outcome of a write is unknown: it may or may not have happened. */
  unknown: 75,
  /** 128 + SIGINT. */
  interrupted: 130,
} as const;

/** The command line is wrong. `hint` says how to correct it. */
export class UsageError extends Error {
  override readonly name = 'UsageError';
  readonly hint: string;

  constructor(message: string, hint = '') {
    super(message);
    this.hint = hint;
  }
}

/** The command has failed. The message is one sentence; `code` is for `--json`. */
export class CommandError extends Error {
  override readonly name = 'CommandError';
  readonly code: string;
  readonly exitCode: number;

  constructor(
    code: ErrorCode | 'start_failed' | 'stopped' | 'script_failed',
    message: string,
    options: { readonly cause?: unknown; readonly exitCode?: number } = {},
  ) {
    super(message, options);
    this.code = code;
    this.exitCode = options.exitCode ?? EXIT.failed;
  }
}

/**
 * The description of an error for the user. `code` is for `--json`, and `message` is one sentence without a final
 * period.
 */
interface ErrorReport {
  readonly exitCode: number;
  readonly code: string;
  readonly message: string;
}

/** Maps any error to a report without secrets. An unexpected error is reported as a bug in Oxide-KV. */
export function explainError(error: unknown): ErrorReport {
  const report = classifyError(error);
  return { ...report, message: hideSecrets(report.message) };
}

function classifyError(error: unknown): ErrorReport {
  if (error instanceof UsageError) return { exitCode: EXIT.usage, code: 'usage', message: error.message };
  if (error instanceof CommandError) {
    const { exitCode, code, message } = error;
    return { exitCode, code, message };
  }
  if (error instanceof UnsafeDiskError) return { exitCode: EXIT.usage, code: error.code, message: error.message };
  if (error instanceof OxideError) {
    return { exitCode: EXIT.failed, code: error.code, message: formatErrorMessage(error) };
  }
  if (error instanceof CorruptionError) return { exitCode: EXIT.failed, code: 'corrupt', message: error.message };
  // An error of the operating system, such as a deleted directory or a full disk, is not a bug.
  if (error instanceof StorageError || (error instanceof Error && 'syscall' in error)) {
    return { exitCode: EXIT.failed, code: 'storage_failed', message: error.message };
  }
  const message = `Internal error: ${getErrorMessage(error)} (OXIDE_KV_DEBUG=1 shows where)`;
  return { exitCode: EXIT.internal, code: 'internal', message };
}

function formatErrorMessage(error: OxideError): string {
  // The message may come from a node or from etcd, and then does not always say what the code means.
  return error.code === 'unknown' ? `Outcome unknown: ${error.message}` : error.message;
}

const BUG_ERROR_NAMES: ReadonlySet<string> = new Set([
  'AssertionError',
  'TypeError',
  'ReferenceError',
  'RangeError',
  'SyntaxError',
]);

/**
 * Converts an error from the start of a cluster or node into a {@link CommandError}, unless the error indicates a bug.
 * An error from another thread has lost its class, so bugs are recognized by the error's name.
 */
export function convertStartError(error: unknown): unknown {
  if (error instanceof UsageError || error instanceof CommandError || error instanceof OxideError) return error;
  if (!(error instanceof Error) || BUG_ERROR_NAMES.has(error.name)) return error;
  return new CommandError('start_failed', error.message, { cause: error });
}

/** Waits until a cluster or node has started. Converts an error with {@link convertStartError}. */
export async function awaitStart<T>(startPromise: Promise<T>): Promise<T> {
  try {
    return await startPromise;
  } catch (error) {
    throw convertStartError(error);
  }
}
