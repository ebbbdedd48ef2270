/** Parses command lines without running the commands. */

import { type CommandUnknownOpts, CommanderError } from '@commander-js/extra-typings';
import { type NodeFlags, parseNodeOptions } from '../../src/cli/commands/node.ts';
import { CLI_COMMANDS, createProgram } from '../../src/cli/program.ts';
import { convertCommanderError, normalizeWords } from '../../src/cli/usage.ts';
import type { StandaloneNodeOptions } from '../../src/cluster/standalone-node.ts';
import { createFakeContext } from './fake-context.ts';

const MODULES = new Map(await Promise.all(CLI_COMMANDS.map(async ([name, , load]) => [name, await load()] as const)));

function defineCommand(name: string): { readonly program: CommandUnknownOpts; readonly command: CommandUnknownOpts } {
  const context = { ...createFakeContext({}), exitCode: 0 };
  const { program, commands } = createProgram(context);
  const command = commands.get(name);
  if (command === undefined) throw new Error(`There is no command "${name}"`);
  MODULES.get(name)?.defineCommand(command, context);
  return { program, command };
}

/** Every command and every action, with the words that name it, such as `member add`. */
export const DEFINED_COMMANDS: readonly (readonly [name: string, command: CommandUnknownOpts])[] = CLI_COMMANDS.flatMap(
  ([name]) => {
    const { command } = defineCommand(name);
    return [[name, command] as const, ...command.commands.map((each) => [`${name} ${each.name()}`, each] as const)];
  },
);

/** Returns the command or action that would run, with its parsed arguments and options. @throws UsageError */
export function parseCommandLine([name = '', ...rest]: readonly string[]): CommandUnknownOpts {
  const { program, command } = defineCommand(name);
  for (const each of [command, ...command.commands]) each.action(() => {});
  const { target, words } = normalizeWords(command, rest);
  try {
    program.parse([name, ...words], { from: 'user' });
  } catch (error) {
    throw error instanceof CommanderError ? convertCommanderError(error, target) : error;
  }
  return target;
}

/** Returns the flags of a command line. The caller names their type, which depends on the first word. */
// oxlint-disable-next-line typescript/no-unnecessary-type-parameters
export function parseFlags<Flags>(argv: readonly string[]): Flags {
  const flags: Flags = JSON.parse(JSON.stringify(parseCommandLine(argv).opts()));
  return flags;
}

/** Parses the words after `oxide-kv node`. */
export function parseNodeWords(words: readonly string[]): StandaloneNodeOptions {
  return parseNodeOptions(parseFlags<NodeFlags>(['node', ...words]));
}
