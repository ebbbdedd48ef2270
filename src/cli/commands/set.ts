/** `oxide-kv set`: sets a key to a value. */

import type { Command } from '@commander-js/extra-typings';
import { omitUndefined } from '../../lib/options.ts';
import type { CommandContext } from '../command.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { readKey, readValue } from '../io/data.ts';
import { reportSuccess } from '../io/report-success.ts';
import { BASE64_OPTIONS, CLIENT_OPTIONS, parseTtlMs } from '../options/client-options.ts';
import { addOptions } from '../options/options.ts';
import { withStore } from '../store/store.ts';

const DESCRIPTION = joinParagraphs([
  'Sets KEY to VALUE, and prints the new revision of the store. With exit code 0, a majority of the nodes has the write on disk.',
  'VALUE "-" stands for all bytes of standard input. If no response arrives in time, the outcome is unknown (exit code 75, code "unknown" with --json).',
]);

const EXAMPLES = {
  'oxide-kv set greeting hello': 'Set a value',
  'oxide-kv set photo - < photo.jpg': 'A value from standard input',
  'oxide-kv set offset -- -5': 'A value that begins with a dash',
  'oxide-kv set invite 4711 --ttl 30m': 'A key that expires',
  'oxide-kv set flag AAE= --base64': 'A value of arbitrary bytes',
};

export function defineCommand(command: Command, context: CommandContext): void {
  const set = command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('<KEY>')
    .argument('<VALUE>')
    .option(
      '--ttl <TIME>',
      'The key expires after this time, such as 30s, 1h30m or 7d, unless it is set again',
      parseTtlMs,
    );

  addOptions(set, [...BASE64_OPTIONS, ...CLIENT_OPTIONS]).action(async (keyText, valueText, flags) => {
    const key = readKey(keyText, flags);
    const value = await readValue(valueText, 'VALUE', flags, context);
    const options = omitUndefined({ ttlMs: flags.ttl });
    const revision = await withStore(flags, context, (client) => client.set(key, value, options));
    reportSuccess(flags, context, { revision }, `OK, revision ${revision}`);
  });
}
