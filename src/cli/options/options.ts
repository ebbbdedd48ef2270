/**
 * Shares options between commands, and parses their values. The parsed options of a command are called its flags. Their
 * type is always inferred from the declarations, so that a misspelled name is a compile error.
 */

import {
  type Command,
  type CommandUnknownOpts,
  type InferOptions,
  InvalidArgumentError,
  type Option,
  type OptionValues,
} from '@commander-js/extra-typings';
import { parseDuration } from '../../lib/duration.ts';
import { splitList } from '../../lib/text.ts';
import { rejectDirectory } from '../io/input-file.ts';

/** The flags that a list of options produces. */
export type FlagsOf<Options> = Options extends readonly [
  Option<infer Usage, infer Preset, infer Default, infer Parsed, infer IsMandatory, infer Choices>,
  ...infer Rest,
]
  ? InferOptions<unknown, Usage, Default, Parsed, IsMandatory, Preset, Choices> & FlagsOf<Rest>
  : unknown;

/** The flags of the command that a function declares. */
export type DeclaredFlags<Declare extends (command: Command) => { opts(): unknown }> = ReturnType<
  ReturnType<Declare>['opts']
>;

/** The headings of the options in the help. A shared option has the same heading in every command. */
export const HEADINGS = {
  cluster: 'Cluster:',
  clients: 'Clients:',
  connection: 'Connection:',
  storage: 'Storage:',
  security: 'Security:',
  timing: 'Timing:',
  output: 'Output:',
} as const;

/** Adds several options, as `addOption` adds one. */
export function addOptions<Args extends unknown[], Flags extends OptionValues, const Options extends readonly Option[]>(
  command: Command<Args, Flags>,
  options: Options,
): Command<Args, Flags & FlagsOf<Options>>;
export function addOptions(command: CommandUnknownOpts, options: readonly Option[]): unknown {
  for (const option of options) command.addOption(option);
  return command;
}

/** Commander has no place for the reason of a conflict. */
const conflictReasons = new WeakMap<Option, string>();

/**
 * Forbids `option` together with any of `others`. Unlike `Option.conflicts`, it takes no names that could be
 * misspelled.
 */
export function declareConflict<Declared extends Option>(
  option: Declared,
  others: readonly Option[],
  reason: string,
): Declared {
  conflictReasons.set(option, reason);
  return option.conflicts(others.map((other) => other.attributeName()));
}

export function getConflictReason(option: Option): string | undefined {
  return conflictReasons.get(option);
}

export function createIntegerParser(min: number, max: number): (text: string) => number {
  return (text) => {
    const value = /^-?[0-9]{1,15}$/.test(text) ? Number(text) : Number.NaN;
    if (value >= min && value <= max) return value;
    throw new InvalidArgumentError(`Expected a whole number from ${min} to ${max}`);
  };
}

export const parseNodeCount = createIntegerParser(1, 9);
export const parsePort = createIntegerParser(0, 65_535);
export const parseSeed = createIntegerParser(0, 0xffff_ffff);

export function parseDurationMs(text: string): number {
  const ms = parseDuration(text);
  if (ms !== undefined) return ms;
  throw new InvalidArgumentError('Expected a time such as 500ms, 30s, 1h30m or 7d');
}

/** Collects the values of an option that may be repeated, and splits them at commas. */
export function collectList(text: string, previous: readonly string[] = []): readonly string[] {
  const items = splitList(text);
  if (items.length === 0) throw new InvalidArgumentError('The list is empty');
  return [...previous, ...items];
}

/** Accepts the path of a file, which need not exist, or `-`. */
export function parseFilePath(path: string): string {
  if (path === '') throw new InvalidArgumentError('Expected the name of a file');
  rejectDirectory(path);
  return path;
}
