/** `oxide-kv del`: deletes a key, or all keys with a prefix. */
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { type CliCommand, CLIENT_OPTIONS, BASE64_KEY_OPTION } from '../command.ts';
import { readKey } from '../data.ts';
import { EXIT, UsageError } from '../failure.ts';
import { withStore } from '../store.ts';
import { formatCount } from '../../lib/units.ts';

export const command: CliCommand = {
  name: 'del',
  positionals: ['[KEY]'],
  description: [
    'Deletes KEY, or with --prefix all keys that begin with PREFIX. The deletion is atomic, unless it covers more than 200,000 keys or 1 GiB; then it is done in batches. The exit code is 1 if no key was deleted.',
  ],
  options: {
    '--prefix PREFIX': 'Delete all keys that begin with PREFIX; "" deletes every key',
    ...CLIENT_OPTIONS,
    ...BASE64_KEY_OPTION,
  },
  examples: {
    'oxide-kv del greeting': 'Delete a key',
    'oxide-kv del --prefix user/': 'Delete all users',
    'oxide-kv del greeting --json': 'For a script: did the key exist?',
  },
  async run(args, context) {
    const prefix = args.text('prefix');
    if ((prefix === undefined) === (args.positionals.length === 0)) {
      throw new UsageError('Command "del" needs KEY or --prefix PREFIX, and not both');
    }

    const key = readKey(prefix ?? args.positional(0), args);
    const deletedCount = await withStore(args, context, async (client) => {
      if (prefix !== undefined) return await client.clear(key);
      const didExist = await client.delete(key);
      return didExist ? 1 : 0;
    });

    if (args.has('json')) {
      context.out.json({
        ok: true,
        ...(prefix === undefined ? { existed: deletedCount > 0 } : { deleted: deletedCount }),
      });
    } else if (deletedCount === 0) {
      const text = decodeUtf8Lossy(key);
      context.err.line(prefix === undefined ? `Key "${text}" not found` : `No key begins with "${text}"`);
    } else {
      context.out.line(prefix === undefined ? 'Deleted' : `Deleted ${formatCount(deletedCount, 'key')}`);
    }
    return deletedCount > 0 ? EXIT.ok : EXIT.failed;
  },
};
