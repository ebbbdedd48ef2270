/**
 * Validators for untrusted values, such as arguments and results of `JSON.parse`. A validator returns the value with
 * its type, or throws an error that says what is wrong. lib/codec/schema.ts does the same for bytes.
 */

import { CorruptionError } from './errors.ts';
import { hideSecrets, sanitize } from './text.ts';

/**
 * Returns the value if it is valid. Otherwise throws a CorruptionError, whose message refers to the value as `name`.
 */
export type Validator<T> = (value: unknown, name: string) => T;

interface OptionalValidator<T> {
  readonly optional: Validator<T>;
}

type Fields = Readonly<Record<string, Validator<unknown> | OptionalValidator<unknown>>>;
type OptionalKeys<F extends Fields> = { [K in keyof F]: F[K] extends OptionalValidator<unknown> ? K : never }[keyof F];
type RecordOf<F extends Fields> = {
  readonly [K in Exclude<keyof F, OptionalKeys<F>>]: F[K] extends Validator<infer T> ? T : never;
} & { readonly [K in OptionalKeys<F>]?: F[K] extends OptionalValidator<infer T> ? T : never };

/** Returns whether a value is a non-negative safe integer. */
export function isNatural(value: unknown): value is number {
  return typeof value === 'number' && Number.isSafeInteger(value) && value >= 0;
}

/** Accepts a whole number between `min` and `max`, inclusive. */
export function expectNatural(min = 0, max: number = Number.MAX_SAFE_INTEGER): Validator<number> {
  const limits = max === Number.MAX_SAFE_INTEGER ? `, ${min} or more` : ` from ${min} to ${max}`;
  return (value, name) =>
    isNatural(value) && value >= min && value <= max
      ? value
      : throwValidationError(value, name, `a whole number${limits}`);
}

export function expectNumber(min: number, max: number): Validator<number> {
  return (value, name) =>
    typeof value === 'number' && value >= min && value <= max
      ? value
      : throwValidationError(value, name, `a number from ${min} to ${max}`);
}

export function expectText(pattern: RegExp = /(?:)/): Validator<string> {
  return (value, name) =>
    typeof value === 'string' && pattern.test(value) ? value : throwValidationError(value, name, 'text');
}

export const expectBoolean: Validator<boolean> = (value, name) =>
  typeof value === 'boolean' ? value : throwValidationError(value, name, 'true or false');

/**
 * Returns whether a value is an `AbortSignal`, even from another realm. For example, jsdom has its own class of that
 * name.
 */
export function isAbortSignal(value: unknown): value is AbortSignal {
  return Object.prototype.toString.call(value) === '[object AbortSignal]';
}

export const expectAbortSignal: Validator<AbortSignal> = (value, name) =>
  isAbortSignal(value) ? value : throwValidationError(value, name, 'an AbortSignal');

export function expectEnum<const T extends string>(...names: readonly T[]): Validator<T> {
  const list = names.map((each) => `"${each}"`).join(', ');
  const expected = list.replace(/, ("[^"]*")$/, ' or $1');
  return (value, name) => names.find((each) => each === value) ?? throwValidationError(value, name, expected);
}

export function expectList<T>(
  itemValidator: Validator<T>,
  max: number = Number.MAX_SAFE_INTEGER,
): Validator<readonly T[]> {
  return (value, name) => {
    if (!Array.isArray(value) || value.length > max) {
      return throwValidationError(value, name, max === Number.MAX_SAFE_INTEGER ? 'a list' : `a list of at most ${max}`);
    }
    return value.map((each: unknown, i) => itemValidator(each, `${name}[${i}]`));
  };
}

export function expectPair<A, B>(first: Validator<A>, second: Validator<B>): Validator<readonly [A, B]> {
  return (value, name) => {
    const [a, b, ...others] = expectList((each) => each)(value, name);
    return others.length === 0
      ? [first(a, `${name}[0]`), second(b, `${name}[1]`)]
      : throwValidationError(value, name, 'a list of two');
  };
}

/** Marks a property of {@link expectFields} as optional. */
export function allowMissing<T>(validator: Validator<T>): OptionalValidator<T> {
  return { optional: validator };
}

/** Accepts any object except an array. */
export const expectObject: Validator<Readonly<Record<string, unknown>>> = (value, name) =>
  isObject(value) ? value : throwValidationError(value, name, 'an object');

export function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

/** Returns the value at a path of property names, or undefined if there is none. */
export function getValueAtPath(value: unknown, ...path: readonly string[]): unknown {
  return path.reduce((parent: unknown, name) => (isObject(parent) ? parent[name] : undefined), value);
}

/** Accepts an object with these properties and no others. */
export function expectFields<F extends Fields>(fields: F): Validator<RecordOf<F>>;
export function expectFields(fields: Fields): Validator<object> {
  const validators = Object.entries(fields).map(([name, field]) => {
    const isOptional = typeof field !== 'function';
    return { name, isOptional, validator: isOptional ? field.optional : field };
  });

  return (value, objectName) => {
    const object = expectObject(value, objectName);
    const result: Record<string, unknown> = {};
    let validatedCount = 0;
    for (const { name, isOptional, validator } of validators) {
      const fieldValue = object[name];
      if (isOptional && fieldValue === undefined) continue;
      result[name] = validator(fieldValue, name);
      validatedCount += 1;
    }

    // Counting spares the usual case a search for unknown fields.
    const names = Object.keys(object);
    if (names.length === validatedCount) return result;
    const unknownField = names.find((name) => !Object.hasOwn(fields, name));
    if (unknownField === undefined) return result;
    throw new CorruptionError(`field ${unknownField.slice(0, SHOWN_CHARS_MAX)} is unknown`);
  };
}

/** Converts a value after validating it. `convert` returns undefined to reject the value. */
export function mapValidator<T, U>(validator: Validator<U>, convert: (value: U) => T | undefined): Validator<T> {
  return (value, name) => convert(validator(value, name)) ?? throwValidationError(value, name, 'a valid value');
}

/** Returns undefined if the text is not valid JSON. */
export function parseJson(json: string | undefined): unknown {
  try {
    return json === undefined ? undefined : JSON.parse(json);
  } catch {
    return undefined;
  }
}

/** Returns the validated value, or undefined if it is invalid. */
export function tryValidate<T>(validator: Validator<T>, value: unknown): T | undefined {
  try {
    return validator(value, 'it');
  } catch (error) {
    if (error instanceof CorruptionError) return undefined;
    throw error;
  }
}

const SHOWN_CHARS_MAX = 40;

export function throwValidationError(value: unknown, name: string, expected: string): never {
  throw new CorruptionError(
    `${name} is ${value === undefined ? 'missing' : describeValue(value)}, expected ${expected}`,
  );
}

/** Describes any value briefly, for use in error messages. */
export function describeValue(value: unknown): string {
  if (typeof value === 'string') {
    const text = hideSecrets(value);
    return JSON.stringify(sanitize(text.length > SHOWN_CHARS_MAX ? `${text.slice(0, SHOWN_CHARS_MAX)}…` : text));
  }
  if (Array.isArray(value)) return 'a list';
  if (typeof value === 'bigint') return `${value}n`;
  if (typeof value === 'function') return 'a function';
  return typeof value === 'object' && value !== null ? 'an object' : String(value);
}
