/**
 * Puts `npx` before the commands that messages suggest, for users who have not installed `oxide-kv` globally. That
 * happens on output, because many messages come from a node, which does not know how its client was started.
 */

import { CLI_COMMANDS } from '../program.ts';

const COMMAND_NAMES = ['help', ...CLI_COMMANDS.map(([name]) => name)];
/** A message sets a command off with a double quote, a backtick, a colon, a column of spaces or the word "then". */
const COMMAND_PATTERN = new RegExp(`(?<=["\`]|: | {2}|, then )oxide-kv (?:${COMMAND_NAMES.join('|')})(?![\\w/-])`, 'g');

/**
 * @param argv the words of the command line, which messages may repeat, and which must then stay as they are
 */
export function addNpxPrefix(message: string, argv: readonly string[]): string {
  return message.replaceAll(COMMAND_PATTERN, (command, offset: number) =>
    argv.some((word) => isWithinWord(message, offset, word)) ? command : `npx ${command}`,
  );
}

function isWithinWord(message: string, offset: number, word: string): boolean {
  // A message repeats only the value of `--option=value`, and may have normalized a path.
  const text = word.replace(/^(?:--[\w-]+=)?(?:\.\/)?/, '').replace(/\/+$/, '');
  const start = message.lastIndexOf(text, offset);
  return start >= 0 && offset < start + text.length && text.includes('oxide-kv ');
}
