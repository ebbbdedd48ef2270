/** Declares command-line options and parses them strictly. */
import { existsSync, statSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { parseDuration } from '../lib/duration.ts';
import { findNearestWord } from '../lib/nearest.ts';
import { omitUndefined } from '../lib/options.ts';
import { UsageError } from './failure.ts';

/**
 * Maps the syntax of each option, as the help shows it, to a description without a final period, for example
 * `{ '--timeout MS': 'Give up after this many milliseconds' }`. A short form comes first, as in
 * `-e, --endpoint HOST:PORT`. An option without a value is a switch. If `…` follows the value, the option takes all
 * arguments up to the next option, as in `--peers A B`.
 */
export type Options = Readonly<Record<string, string>>;

interface OptionSpec {
  readonly name: string;
  readonly short: string | undefined;
  /** The name of the value in the help, such as `FILE`. It is undefined for a switch. */
  readonly placeholder: string | undefined;
  readonly isVariadic: boolean;
}

function parseOptionSpecs(options: Options): readonly OptionSpec[] {
  return Object.keys(options).map((optionSyntax) => {
    const [, short, name = '', placeholder, ellipsis] =
      /^(?:-(\w), )?--([\w-]+)(?: (.+?)(…)?)?$/.exec(optionSyntax) ?? [];
    return { name, short, placeholder, isVariadic: ellipsis !== undefined };
  });
}

export interface CommandSyntax {
  readonly name: string;
  /** The names of the arguments. Optional arguments come last and are in brackets, as in `['KEY', '[VALUE]']`. */
  readonly positionals: readonly string[];
  /** Returns the hint for a user who has given this directory in place of a file. */
  readonly getFileHint?: (directory: string) => string;
  readonly options: Options;
}

/** A command line that has been parsed and checked against its syntax. */
export class Args {
  readonly positionals: readonly string[];
  readonly #values: ReadonlyMap<string, readonly string[]>;

  /** @param values maps the name of each given option to all its values. The value of a switch is the empty string. */
  constructor(positionals: readonly string[], values: ReadonlyMap<string, readonly string[]>) {
    this.positionals = positionals;
    this.#values = values;
  }

  /** Returns the argument at this index, or the empty string if an optional argument is missing. */
  positional(index: number): string {
    return this.positionals[index] ?? '';
  }

  has(name: string): boolean {
    return this.#values.has(name);
  }

  /** Returns the value of an option. If the option is repeated, the last value wins. */
  text(name: string): string | undefined {
    return this.#values.get(name)?.at(-1);
  }

  /** Parses the value of an option as a duration in milliseconds. Throws a {@link UsageError} if it is invalid. */
  durationMs(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const ms = parseDuration(text);
    if (ms !== undefined) return ms;
    throw new UsageError(`Option --${name} is "${text}", expected a time such as 500ms, 30s, 1h30m or 7d`);
  }

  /** Returns all values of a list option, split at commas and without empty parts. */
  list(name: string): readonly string[] {
    return splitList(this.#values.get(name) ?? []);
  }

  /**
   * Parses an option as an integer, or returns `fallback` if it is absent. Throws a {@link UsageError} outside the
   * limits.
   */
  integer<T>(name: string, limits: { readonly min: number; readonly max: number }, fallback: T): number | T {
    const text = this.text(name);
    if (text === undefined) return fallback;
    const value = /^-?[0-9]{1,15}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= limits.min && value <= limits.max) return value;
    throw new UsageError(`Option --${name} is "${text}", expected a whole number from ${limits.min} to ${limits.max}`);
  }
}

/**
 * Checks the arguments of one action of a command, such as `member add`. Throws a {@link UsageError} if there are more
 * than `positionalsMax` positional arguments, or if one of `inapplicableOptions` is given.
 */
export function checkActionArgs(
  args: Args,
  action: string,
  positionalsMax: number,
  inapplicableOptions: readonly string[],
): void {
  const extraArgument = args.positionals[positionalsMax];
  if (extraArgument !== undefined) throw new UsageError(`Unexpected argument "${extraArgument}" for "${action}"`);
  const name = inapplicableOptions.find((each) => args.has(each));
  if (name !== undefined) throw new UsageError(`Option --${name} does nothing for "${action}"`, 'Leave it out');
}

/** Splits every text at commas and drops empty parts. */
export function splitList(texts: readonly string[]): readonly string[] {
  return texts
    .flatMap((text) => text.split(','))
    .map((part) => part.trim())
    .filter((part) => part !== '');
}

/** Whether `--help` appears before any `--`. A request for help takes precedence over all errors. */
export function hasHelpFlag(argv: readonly string[]): boolean {
  const end = argv.indexOf('--');
  return (end < 0 ? argv : argv.slice(0, end)).some((word) => word === '--help' || word === '-h');
}

/** Parses the words after a command's name. Throws a {@link UsageError} unless they match its syntax. */
export function readArgs(syntax: CommandSyntax, argv: readonly string[]): Args {
  const specs = parseOptionSpecs(syntax.options);
  const config = Object.fromEntries(
    specs.map(({ name, short, placeholder }) => {
      const type: 'boolean' | 'string' = placeholder === undefined ? 'boolean' : 'string';
      return [name, { type, multiple: true, ...omitUndefined({ short }) }];
    }),
  );
  // Strict mode is off because the checks below give better messages.
  const { tokens } = parseArgs({
    args: [...argv],
    options: config,
    strict: false,
    allowPositionals: true,
    tokens: true,
  });

  const positionals: string[] = [];
  const values = new Map<string, string[]>();
  let variadicValues: string[] | undefined;
  for (const token of tokens) {
    if (token.kind === 'option-terminator') {
      variadicValues = undefined;
    } else if (token.kind === 'positional') {
      // The words after a variadic option, such as `--peers a b`, belong to that option.
      const target = variadicValues ?? positionals;
      target.push(token.value);
    } else {
      const spec = specs.find(({ name }) => name === token.name);
      if (spec === undefined) throw createUnknownOptionError(syntax, token.rawName);
      const texts = values.get(spec.name) ?? [];
      texts.push(readOptionValue(spec, token));
      values.set(spec.name, texts);
      variadicValues = spec.isVariadic ? texts : undefined;
    }
  }

  checkPositionalCount(syntax, positionals);
  for (const [i, name] of syntax.positionals.entries()) {
    if (/FILE|TEXT/.test(name)) rejectDirectory(positionals[i], syntax.getFileHint?.(positionals[i] ?? ''));
  }
  for (const { name, placeholder } of specs) if (placeholder === 'FILE') rejectDirectory(values.get(name)?.at(-1));
  return new Args(positionals, values);
}

/**
 * Throws a {@link UsageError} if `path` is a directory. The system's error would come late, and often without the path.
 */
export function rejectDirectory(path: string | undefined, hint = ''): void {
  if (path !== undefined && path !== '-' && existsSync(path) && statSync(path).isDirectory()) {
    throw new UsageError(`"${path}" is a directory, not a file`, hint);
  }
}

interface OptionToken {
  readonly rawName: string;
  readonly value?: string | undefined;
  readonly inlineValue?: boolean | undefined;
}

function readOptionValue(spec: OptionSpec, token: OptionToken): string {
  if (spec.placeholder === undefined) {
    if (token.value === undefined) return '';
    throw new UsageError(`Option ${token.rawName} takes no value, got "${token.value}"`);
  }
  // An unset shell variable expands to an empty string. Only a prefix may be empty, in which case it selects all keys.
  if (token.value === '' && spec.placeholder !== 'PREFIX') {
    throw new UsageError(`Option ${token.rawName} is empty, expected ${spec.placeholder}`);
  }
  const looksLikeOption = token.inlineValue !== true && /^-./.test(token.value ?? '');
  // Node.js parses -eVALUE, but some people write -e=VALUE.
  const isInlineShortOption = token.inlineValue === true && !token.rawName.startsWith('--');
  if (token.value !== undefined && !looksLikeOption) return token.value.replace(isInlineShortOption ? /^=/ : '', '');
  throw new UsageError(
    `Option ${token.rawName} needs a value: ${token.rawName} ${spec.placeholder}`,
    looksLikeOption ? `For a value that begins with a dash write ${token.rawName}=${token.value}` : '',
  );
}

function createUnknownOptionError(syntax: CommandSyntax, rawName: string): UsageError {
  const names = parseOptionSpecs(syntax.options).map(({ name }) => name);
  const word = rawName.replace(/^--/, '');
  const suggestion = rawName.startsWith('--')
    ? (findNearestWord(word, names) ?? names.find((name) => name.split('-').includes(word)))
    : undefined;
  if (suggestion !== undefined) {
    return new UsageError(`Unknown option ${rawName} for "${syntax.name}"`, `Did you mean --${suggestion}?`);
  }
  const help = `See: oxide-kv help ${syntax.name}`;
  return new UsageError(
    `Unknown option ${rawName} for "${syntax.name}"`,
    syntax.positionals.length === 0 ? help : `${help}. Write a value that begins with a dash after "--"`,
  );
}

function checkPositionalCount(syntax: CommandSyntax, positionals: readonly string[]): void {
  const missingName = syntax.positionals[positionals.length];
  if (missingName !== undefined && !missingName.startsWith('[')) {
    throw new UsageError(`Command "${syntax.name}" needs ${missingName}`, `Usage: ${formatUsage(syntax)}`);
  }
  const extraArgument = positionals[syntax.positionals.length];
  if (extraArgument === undefined) return;
  throw new UsageError(`Unexpected argument "${extraArgument}" for "${syntax.name}"`, `Usage: ${formatUsage(syntax)}`);
}

/** Formats a line such as `oxide-kv get KEY [options]`. */
export function formatUsage(syntax: CommandSyntax): string {
  return ['oxide-kv', syntax.name, ...syntax.positionals, '[options]'].join(' ');
}
