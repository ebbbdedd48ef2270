/** `oxide-kv set`: sets a key to a value. */
import { type CliCommand, CLIENT_OPTIONS, BASE64_OPTIONS, reportSuccess } from '../command.ts';
import { readKey, readValue, parseTtl } from '../data.ts';
import { withStore } from '../store.ts';

export const command: CliCommand = {
  name: 'set',
  positionals: ['KEY', 'VALUE'],
  description: [
    'Sets KEY to VALUE, and prints the new revision of the store. With exit code 0, a majority of the nodes has the write on disk.',
    'VALUE "-" stands for all bytes of standard input. If no response arrives in time, the outcome is unknown (exit code 75, code "unknown" with --json).',
  ],
  options: {
    ...CLIENT_OPTIONS,
    ...BASE64_OPTIONS,
    '--ttl TIME': 'The key expires after this time, such as 30s, 1h30m or 7d, unless it is set again',
  },
  examples: {
    'oxide-kv set greeting hello': 'Set a value',
    'oxide-kv set photo - < photo.jpg': 'A value from standard input',
    'oxide-kv set offset -- -5': 'A value that begins with a dash',
    'oxide-kv set invite 4711 --ttl 30m': 'A key that expires',
    'oxide-kv set flag AAE= --base64': 'A value of arbitrary bytes',
  },
  async run(args, context) {
    const key = readKey(args.positional(0), args);
    const value = await readValue(args.positional(1), 'VALUE', args, context);
    const options = parseTtl(args);
    const revision = await withStore(args, context, (client) => client.set(key, value, options));
    return reportSuccess(args, context, { revision }, `OK, revision ${revision}`);
  },
};
