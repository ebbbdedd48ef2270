/** Mistakes in the learner's code that are not about Raft, and bounded texts for the learner's values. */
import { inspect } from 'node:util';
import { sanitize } from '../../lib/text.ts';
import type { CodeError } from './protocol.ts';

export type Location = NonNullable<CodeError['location']>;

const TEXT_CHARACTERS_MAX = 300;

/** Makes `inspect` write a value on one short line. */
export const INSPECT_OPTIONS = {
  depth: 3,
  compact: true,
  breakLength: Infinity,
  maxArrayLength: 20,
} as const;

/** Carries a {@link CodeError} out of the learner's code. If it has no location, its stack provides one. */
export class Mistake extends Error {
  readonly details: CodeError;

  constructor(details: CodeError) {
    super(details.message);
    this.details = details;
  }
}

/** Creates the error for a broken convention of the lab. */
export function createConventionError(message: string, remedy: string, location?: Location): Mistake {
  return new Mistake({ kind: 'convention', message, remedy, ...(location && { location }) });
}

/** Shortens a text of the learner, and makes it safe for a terminal. */
export function clip(text: string): string {
  return sanitize(text.length > TEXT_CHARACTERS_MAX ? `${text.slice(0, TEXT_CHARACTERS_MAX)}…` : text);
}

/** Writes any value of the learner as a short text that is safe for a terminal. */
export function formatValue(value: unknown): string {
  return clip(inspect(value, INSPECT_OPTIONS));
}
