/**
 * Reports programming errors in the student's code, as opposed to violations of Raft's rules. It also formats the
 * student's values as text of limited length.
 */

import { inspect } from 'node:util';
import { sanitize } from '../../lib/text.ts';
import type { CodeError } from '../protocol.ts';

export type Location = NonNullable<CodeError['location']>;

const TEXT_CHARACTERS_MAX = 300;

export const OUT_OF_MEMORY_ERROR: CodeError = {
  kind: 'limit',
  message: 'The node runs out of memory.',
  remedy: 'Look for an array, a Map or a string that grows without end.',
};

/** Makes `inspect` write a value on one short line. */
export const INSPECT_OPTIONS = {
  depth: 3,
  compact: true,
  breakLength: Infinity,
  maxArrayLength: 20,
} as const;

/**
 * An exception that carries a {@link CodeError} out of the student's code. If the `CodeError` has no location, the
 * location is taken from the exception's stack.
 */
export class CodeErrorException extends Error {
  readonly details: CodeError;

  constructor(details: CodeError) {
    super(details.message);
    this.details = details;
  }
}

export function createConventionError(message: string, remedy: string, location?: Location): CodeErrorException {
  return new CodeErrorException({ kind: 'convention', message, remedy, ...(location && { location }) });
}

/** Creates the error for a file that the lab cannot find or take. */
export function createLoadError(message: string, remedy: string, refusedPath?: string): CodeErrorException {
  const details = { kind: 'convention', message, remedy, isLoadFailure: true } as const;
  return new CodeErrorException({ ...details, ...(refusedPath !== undefined && { refusedPath }) });
}

/**
 * Explains an overflow of the stack. The depth at which it happens varies, so the result contains nothing that depends
 * on it.
 */
export function explainRecursion(stack: readonly Location[]): CodeError {
  const repeatedFrames = stack.filter(({ file, line }, i) =>
    stack.slice(0, i).some((other) => other.file === file && other.line === line),
  );
  const [location] = repeatedFrames.toSorted((a, b) => a.line - b.line || a.file.localeCompare(b.file));
  const remedy = 'Check the condition that should end the recursion.';
  return { kind: 'limit', message: 'A function calls itself without end.', remedy, ...(location && { location }) };
}

/**
 * The state reader takes a log that begins with a real entry for one that has lost its placeholder, unless
 * `snapshotIndex` says otherwise. In a step that concerns a snapshot, that index is what is missing.
 */
export function blameSnapshotIndex(error: CodeError): CodeError {
  if (error.kind !== 'convention' || !error.message.startsWith('log is [ ')) return error;
  const remedy =
    'This log begins at a snapshot, but the index of the snapshot is 0. Change, persist and load the log together with the index and the data of its snapshot.';
  return { ...error, remedy };
}

/** Shortens a text that comes from the student's code, and makes it safe for a terminal. */
export function truncateAndSanitize(text: string): string {
  return sanitize(text.length > TEXT_CHARACTERS_MAX ? `${text.slice(0, TEXT_CHARACTERS_MAX)}…` : text);
}

/** Formats any value from the student's code as a short text that is safe for a terminal. */
export function formatValue(value: unknown): string {
  return truncateAndSanitize(inspect(value, INSPECT_OPTIONS));
}
