/**
 * Declares the types of untrusted values. A shape checks a result of `JSON.parse` or an argument: it returns the value with its
 * type, or throws an error that says what is wrong. lib/codec/schema.ts does the same for bytes.
 */
import { CorruptionError } from './errors.ts';
import { sanitize } from './text.ts';

/** Checks a value. @param name of the value, for the error @throws CorruptionError if it has another shape */
export type Shape<T> = (value: unknown, name: string) => T;

interface Optional<T> {
  readonly optional: Shape<T>;
}

type Fields = Readonly<Record<string, Shape<unknown> | Optional<unknown>>>;
type OptionalName<F extends Fields> = { [K in keyof F]: F[K] extends Optional<unknown> ? K : never }[keyof F];
type RecordOf<F extends Fields> = {
  readonly [K in Exclude<keyof F, OptionalName<F>>]: F[K] extends Shape<infer T> ? T : never;
} & { readonly [K in OptionalName<F>]?: F[K] extends Optional<infer T> ? T : never };

/** Whether a value is a safe integer from 0 on. */
export function isNatural(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

/** A whole number from `min` to `max`. */
export function natural(min = 0, max: number = Number.MAX_SAFE_INTEGER): Shape<number> {
  const limits = max === Number.MAX_SAFE_INTEGER ? `, ${min} or more` : ` from ${min} to ${max}`;
  return (value, name) =>
    isNatural(value) && value >= min && value <= max ? value : misfit(value, name, `a whole number${limits}`);
}

/** Any number from `min` to `max`. */
export function number(min: number, max: number): Shape<number> {
  return (value, name) =>
    typeof value === 'number' && value >= min && value <= max
      ? value
      : misfit(value, name, `a number from ${min} to ${max}`);
}

/** A string that matches a pattern. */
export function text(pattern: RegExp = /(?:)/): Shape<string> {
  return (value, name) =>
    typeof value === 'string' && pattern.test(value) ? value : misfit(value, name, 'text');
}

/** True or false. */
export const flag: Shape<boolean> = (value, name) =>
  typeof value === 'boolean' ? value : misfit(value, name, 'true or false');

/** Whether a value is an `AbortSignal`, also one of another realm: jsdom has its own class of that name. */
export function isAbortSignal(value: unknown): value is AbortSignal {
  return Object.prototype.toString.call(value) === '[object AbortSignal]';
}

/** A signal to cancel a call. */
export const abortSignal: Shape<AbortSignal> = (value, name) =>
  isAbortSignal(value) ? value : misfit(value, name, 'an AbortSignal');

/** One of some names. */
export function oneOf<const T extends string>(...names: readonly T[]): Shape<T> {
  const list = names.map((each) => `"${each}"`).join(', ');
  const expected = list.replace(/, ("[^"]*")$/, ' or $1');
  return (value, name) => names.find((each) => each === value) ?? misfit(value, name, expected);
}

/** A list of at most `max` items. */
export function listOf<T>(item: Shape<T>, max: number = Number.MAX_SAFE_INTEGER): Shape<readonly T[]> {
  return (value, name) => {
    if (!Array.isArray(value) || value.length > max)
      return misfit(value, name, max === Number.MAX_SAFE_INTEGER ? 'a list' : `a list of at most ${max}`);
    return value.map((each: unknown, i) => item(each, `${name}[${i}]`));
  };
}

/** A list of two. */
export function pairOf<A, B>(first: Shape<A>, second: Shape<B>): Shape<readonly [A, B]> {
  return (value, name) => {
    const [a, b, ...others] = listOf((each) => each)(value, name);
    return others.length === 0
      ? [first(a, `${name}[0]`), second(b, `${name}[1]`)]
      : misfit(value, name, 'a list of two');
  };
}

/** A property that may be left out. */
export function optional<T>(shape: Shape<T>): Optional<T> {
  return { optional: shape };
}

/** Any object but a list. */
export const object: Shape<Readonly<Record<string, unknown>>> = (value, name) =>
  isObject(value) ? value : misfit(value, name, 'an object');

/** Whether a value is an object, but no list. */
export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** The value at a path of property names; undefined when there is none. */
export function valueAt(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce((of: unknown, name) => (isObject(of) ? of[name] : undefined), value);
}

/** An object with these properties and no others. */
export function objectOf<F extends Fields>(fields: F): Shape<RecordOf<F>>;
export function objectOf(fields: Fields): Shape<object> {
  const shapes = Object.entries(fields).map(([name, field]) => {
    const isOptional = typeof field !== 'function';
    return { name, isOptional, shape: isOptional ? field.optional : field };
  });
  return (value, what) => {
    const given = object(value, what);
    const found: Record<string, unknown> = {};
    let count = 0;
    for (const { name, isOptional, shape } of shapes) {
      const of = given[name];
      if (isOptional && of === undefined) continue;
      found[name] = shape(of, name);
      count += 1;
    }
    const names = Object.keys(given);
    if (names.length === count) return found;
    const unknown = names.find((name) => !Object.hasOwn(fields, name));
    if (unknown === undefined) return found;
    throw new CorruptionError(`field ${unknown.slice(0, SHOWN_CHARS_MAX)} is unknown`);
  };
}

/** Converts a value after checking it. @param back returns undefined for an invalid one */
export function via<T, U>(shape: Shape<U>, back: (form: U) => T | undefined): Shape<T> {
  return (value, name) => back(shape(value, name)) ?? misfit(value, name, 'a valid value');
}

/** The value of a JSON text; undefined for invalid JSON. */
export function parseJson(json: string | undefined): unknown {
  try {
    return json === undefined ? undefined : JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** The value if it is of this shape, else undefined. */
export function ifValid<T>(shape: Shape<T>, value: unknown): T | undefined {
  try {
    return shape(value, 'it');
  } catch (error) {
    if (error instanceof CorruptionError) return undefined;
    throw error;
  }
}

const SHOWN_CHARS_MAX = 40;

/** Throws the error for a value of another shape. */
export function misfit(value: unknown, name: string, expected: string): never {
  throw new CorruptionError(
    `${name} is ${value === undefined ? 'missing' : shown(value)}, expected ${expected}`,
  );
}

/** A short text of any value, for messages. */
export function shown(value: unknown): string {
  if (typeof value === 'string')
    return JSON.stringify(
      sanitize(value.length > SHOWN_CHARS_MAX ? `${value.slice(0, SHOWN_CHARS_MAX)}…` : value),
    );
  if (Array.isArray(value)) return 'a list';
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'function') return 'a function';
  return typeof value === 'object' && value !== null ? 'an object' : String(value);
}
