/** `oxide-kv get`: prints the value of a key. */
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { type CliCommand, CLIENT_OPTIONS, BASE64_OPTIONS } from '../command.ts';
import { createJsonField, readKey, formatForOutput } from '../data.ts';
import { EXIT } from '../failure.ts';
import { withStore } from '../store.ts';

export const command: CliCommand = {
  name: 'get',
  positionals: ['KEY'],
  description: [
    'Prints the value of KEY. The read is linearizable: it sees every write that was acknowledged before it began.',
    'A pipe or a file gets the exact bytes of the value, without a newline. On a terminal, control characters are made visible, and a newline is added. Exit code 1 if the key does not exist.',
  ],
  options: {
    ...CLIENT_OPTIONS,
    ...BASE64_OPTIONS,
    '--raw': 'Write the exact bytes to a terminal too',
  },
  examples: {
    'oxide-kv get greeting': 'Print a value',
    'oxide-kv get photo > photo.jpg': 'Save a binary value to a file',
    'oxide-kv get greeting --endpoint 127.0.0.1:9001,127.0.0.1:9002 --json': 'Read through any of several nodes',
  },
  async run(args, { out, err, ...rest }) {
    const key = readKey(args.positional(0), args);
    const isBase64 = args.has('base64');
    const value = await withStore(args, { out, err, ...rest }, (client) => client.get(key));

    if (args.has('json')) {
      const valueField = value === undefined ? {} : createJsonField('value', value, isBase64);
      out.json({
        found: value !== undefined,
        ...createJsonField('key', key, args.has('base64-key')),
        ...valueField,
      });
    } else if (value === undefined) {
      err.line(`Key "${decodeUtf8Lossy(key)}" not found`);
    } else {
      const isRaw = args.has('raw') || !out.isTty;
      out.write(formatForOutput(value, { isBase64, isRaw }));
      if (isBase64 || !isRaw) out.write('\n');
    }
    return value === undefined ? EXIT.failed : EXIT.ok;
  },
};
