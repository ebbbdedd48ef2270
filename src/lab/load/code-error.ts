/**
 * Reports programming errors in the student's code, as opposed to violations of Raft's rules. It also formats the
 * student's values as text of limited length.
 */
import { inspect } from 'node:util';
import { sanitize } from '../../lib/text.ts';
import type { CodeError } from '../protocol.ts';

export type Location = NonNullable<CodeError['location']>;

const TEXT_CHARACTERS_MAX = 300;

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

/** Shortens a text that comes from the student's code, and makes it safe for a terminal. */
export function truncateAndSanitize(text: string): string {
  return sanitize(text.length > TEXT_CHARACTERS_MAX ? `${text.slice(0, TEXT_CHARACTERS_MAX)}…` : text);
}

/** Formats any value from the student's code as a short text that is safe for a terminal. */
export function formatValue(value: unknown): string {
  return truncateAndSanitize(inspect(value, INSPECT_OPTIONS));
}
