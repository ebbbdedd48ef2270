/** Builds the text of `--help` from the declarations of the commands. */
import { wrap } from '../demo/tui/text.ts';
import { VERSION } from '../lib/version.ts';
import { formatUsage } from './args.ts';
import type { CliCommand } from './command.ts';

const WIDTH = 96;

type Row = readonly [name: string, text: string, ...unknown[]];

export function formatCommandHelp(command: Omit<CliCommand, 'run'>, usage: string = formatUsage(command)): string {
  const lines = [`Usage: ${usage}`, ''];
  for (const paragraph of command.description) lines.push(...wrap(paragraph, WIDTH), '');
  const options = Object.entries({ ...command.options, '-h, --help': 'Show this help' });
  lines.push('Options:', ...formatColumns(options.map(([name, help]) => [name.replace(/^--/, '    --'), help])), '');
  lines.push('Examples:');
  for (const [line, explanation] of Object.entries(command.examples)) lines.push(`  # ${explanation}`, `  ${line}`);
  return `${lines.join('\n')}\n`;
}

export function formatProgramHelp(commandsByHeading: Readonly<Record<string, readonly Row[]>>): string {
  const allCommands = Object.values(commandsByHeading).flat();
  const commandLines = Object.entries(commandsByHeading).flatMap(([heading, commands]) => [
    `${heading}:`,
    ...formatColumns(commands, allCommands),
    '',
  ]);

  const lines = [
    `Oxide-KV ${VERSION}: a distributed key-value store based on Raft, with one thread for each node`,
    '',
    'Usage: oxide-kv COMMAND [options]',
    '',
    ...commandLines,
    'Options:',
    ...formatColumns([
      ['-h, --help', 'Show this help; for one command: oxide-kv help COMMAND'],
      ['    --version', 'Print the version'],
    ]),
    '',
    'Examples:',
    '  # Watch five nodes, break them, and see how Raft recovers',
    '  oxide-kv demo',
    '  # Read the essay on Raft and play the levels in a browser',
    '  oxide-kv learn',
    '  # Write your own Raft node',
    '  oxide-kv lab init',
    '  # Start a cluster, then write and read from another terminal',
    '  oxide-kv serve',
    '  oxide-kv set greeting hello',
    '  oxide-kv get greeting',
    '',
    'Exit codes: 0 done, 1 not found or refused, 64 wrong usage, 69 store unavailable, 70 internal error,',
    '  75 the outcome of a write is unknown, 130 interrupted',
  ];
  return `${lines.join('\n')}\n`;
}

/** The first column is wide enough for all of `alignedRows`. */
function formatColumns(rows: readonly Row[], alignedRows = rows): readonly string[] {
  const indentWidth = Math.max(...alignedRows.map(([name]) => name.length)) + 4;
  return rows.flatMap(([name, text]) => {
    const [first = '', ...rest] = wrap(text, WIDTH - indentWidth);
    return [`  ${name}`.padEnd(indentWidth) + first, ...rest.map((line) => ' '.repeat(indentWidth) + line)];
  });
}
