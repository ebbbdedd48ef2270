/** Checks arguments and options of the public API, and reports the first mistake in one sentence. */

import { OxideError, getErrorMessage } from './errors.ts';
import { findNearestWord } from './nearest.ts';
import { type Validator, describeValue } from './validate.ts';

/** Maps each option of `T` to its validator. Even the optional properties of `T` need a validator. */
export type OptionValidators<T> = { readonly [Name in keyof T]-?: Validator<Exclude<T[Name], undefined>> };

/** Returns a copy of the options without those that are undefined. */
export function omitUndefined<T extends object>(
  options: T,
): { readonly [Name in keyof T]?: Exclude<T[Name], undefined> };
export function omitUndefined(options: object): object {
  return Object.fromEntries(Object.entries(options).filter(([, value]) => value !== undefined));
}

/** Checks one argument of a call. @throws OxideError `bad_request` */
export function checkArgument<T>(callName: string, name: string, value: unknown, validator: Validator<T>): T {
  try {
    return validator(value, name);
  } catch (error) {
    throw new OxideError('bad_request', `${callName}: ${getErrorMessage(error)}`);
  }
}

/**
 * The options type of a method that takes no options. Without a check, JavaScript would silently ignore any that are
 * passed.
 */
export type NoOptions = Readonly<Record<string, never>>;

/** @throws OxideError `bad_request` if any option is passed */
export function checkNoOptions(callName: string, options: NoOptions | undefined): void {
  if (options !== undefined) checkOptions(callName, options, {});
}

/**
 * Runs the argument checks of a call, and makes the stack trace of an error begin at the caller. V8 keeps only ten
 * stack frames, so the frames of the checks could otherwise push out those of the user's code.
 */
export function runArgumentChecks<T>(check: () => T): T {
  try {
    return check();
  } catch (error) {
    // The page runs this code too, and older browsers lack the function.
    if (error instanceof OxideError) Error.captureStackTrace?.(error, runArgumentChecks);
    throw error;
  }
}

/** @throws OxideError `bad_request` if `run` is not a function */
export function checkFunction(callName: string, run: unknown): void {
  if (typeof run !== 'function') {
    throw new OxideError('bad_request', `${callName} takes a function, and got ${describeValue(run)}`);
  }
}

/**
 * Refuses a callback for a method that returns an async iterable. Other invalid arguments are reported by the
 * iteration, but a caller that passes a callback never iterates, so this error must be thrown by the call itself.
 *
 * @throws OxideError `bad_request` if one of `args` is a function
 */
export function checkNoCallback(methodName: 'scan' | 'watch', args: readonly unknown[]): void {
  if (args.every((arg) => typeof arg !== 'function')) return;
  const loop = `for await (const { key, value } of client.${methodName}(prefix)) { … }`;
  throw new OxideError('bad_request', `${methodName}() takes no callback. Use a loop: ${loop}`);
}

/**
 * Checks the options of a call such as `Cluster.start()`, since JavaScript can pass anything, and returns a copy of
 * them.
 *
 * @throws OxideError `bad_request` for the first option that is invalid or unknown
 */
export function checkOptions<T extends object>(callName: string, options: T, validators: OptionValidators<T>): T;
export function checkOptions(
  callName: string,
  options: object,
  validators: Readonly<Record<string, Validator<unknown>>>,
): object {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    // A string is not quoted, because it may be a password, as in `connect(endpoint, password)`.
    const description = typeof options === 'string' ? 'a string' : describeValue(options);
    throw new OxideError('bad_request', `${callName} takes its options as an object, and got ${description}`);
  }

  const knownNames = Object.keys(validators);
  const checkedOptions: Record<string, unknown> = {};
  // Inherited properties are checked too, because the options may be an instance of a class.
  for (const name of new Set([...Object.keys(options), ...knownNames])) {
    const value: unknown = Reflect.get(options, name);
    if (value === undefined) continue;

    const validator = Object.hasOwn(validators, name) ? validators[name] : undefined;
    if (validator === undefined) {
      const nearestName = findNearestWord(name, knownNames);
      const hint =
        nearestName === undefined
          ? `valid options: ${knownNames.join(', ') || 'none'}`
          : `did you mean ${nearestName}?`;
      throw new OxideError('bad_request', `${callName} has no option ${name}: ${hint}`);
    }
    checkedOptions[name] = checkArgument(callName, name, value, validator);
  }
  return checkedOptions;
}
