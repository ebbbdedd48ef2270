/** `oxide-kv scan`: lists the keys with a prefix. */
import { mergeSorted } from '../../client/merge.ts';
import type { StoreScan } from '../../client/scan.ts';
import { type KeyMetadata, toKeyMetadata } from '../../kv/operation.ts';
import { fromLatin1, toLatin1 } from '../../lib/bytes.ts';
import { createPrefixRange } from '../../lib/key-range.ts';
import { type CliCommand, CLIENT_OPTIONS, BASE64_OPTIONS } from '../command.ts';
import { createJsonField, readKey, formatForOutput } from '../data.ts';
import { EXIT, UsageError } from '../failure.ts';
import { fetchLeases } from '../leases.ts';
import { withStore } from '../store.ts';
import { formatCount } from '../../lib/units.ts';

/** A key, or with `--watch` a change to a key. The value is undefined if the key was deleted. */
interface ScanItem extends KeyMetadata {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  /** The remaining time of a key that expires. */
  readonly ttlMs?: number | undefined;
}

/** Exits with 0 even if no key matches. */
export const command: CliCommand = {
  name: 'scan',
  positionals: ['[PREFIX]'],
  description: [
    'Lists the keys that begin with PREFIX (all keys if PREFIX is omitted) in byte order, as KEY, a tab, and VALUE.',
    'Keys and values with tabs or newlines are unambiguous only with --json, which prints one object on each line.',
  ],
  options: {
    '--limit N': 'Stop after this many keys (default 1000)',
    '--after KEY': 'Begin after this key, such as the last key of the previous page',
    '--keys-only': 'Leave the values out',
    '--watch':
      'After the listing, print every change until Ctrl-C; a deleted key is printed without a value (null in JSON)',
    ...CLIENT_OPTIONS,
    ...BASE64_OPTIONS,
    '--raw': 'Write the exact bytes to a terminal too',
  },
  examples: {
    'oxide-kv scan': 'Everything',
    'oxide-kv scan user/ --limit 10': 'The first ten users',
    'oxide-kv scan user/ --limit 10 --after user/jane': 'The next ten',
    'oxide-kv scan user/ --json | jq -r .key': 'Print only the keys, for a script',
    'oxide-kv scan config --watch': 'Watch for changes',
  },
  async run(args, context) {
    const { out, err } = context;
    const prefix = readKey(args.positional(0), args);
    const isWatch = args.has('watch');
    const limitMax = Number.MAX_SAFE_INTEGER - 1;
    const limit = args.integer('limit', { min: 1, max: limitMax }, isWatch ? limitMax : 1000);
    const isRaw = args.has('raw') || !out.isTty;
    const afterKey = args.text('after');
    if (isWatch && afterKey !== undefined) throw new UsageError('Options --after and --watch cannot be combined');
    const range = createPrefixRange(
      toLatin1(prefix),
      afterKey === undefined ? afterKey : toLatin1(readKey(afterKey, args)),
    );

    const print = ({ key, value, ttlMs, revision, created, version, lease }: ScanItem): void => {
      const isKeysOnly = args.has('keys-only');
      if (args.has('json')) {
        const fields = value === undefined ? { value: null } : createJsonField('value', value, args.has('base64'));
        return out.json({
          ...createJsonField('key', key, args.has('base64-key')),
          ...(isKeysOnly ? {} : fields),
          revision,
          created,
          version,
          lease,
          ttlMs,
        });
      }

      out.write(formatForOutput(key, { isBase64: args.has('base64-key'), isRaw }));
      if (!isKeysOnly && value !== undefined) {
        out.write('\t');
        out.write(formatForOutput(value, { isBase64: args.has('base64'), isRaw }));
      }
      out.write('\n');
    };

    await withStore(args, context, async (client) => {
      let count = 0;
      // Asking for one more key shows whether the limit has truncated the result.
      const startScan = async (): Promise<AsyncIterable<ScanItem>> =>
        mergeSorted((await client.startScans(range, limit + 1)).map(readKeyValues), ({ key }) => toLatin1(key));
      const items = isWatch ? client.watch(prefix, { after: 0 }) : await startScan();

      for await (const item of items) {
        if (out.isClosed) return;
        if (count === limit) {
          return err.line(`Stopped after ${formatCount(limit, 'key')}; there are more (--limit, --after)`);
        }
        print(item);
        count += 1;
      }
    });
    return EXIT.ok;
  },
};

/** Yields the key-values of one cluster, with the remaining time of keys that expire. */
async function* readKeyValues({ store, pages }: StoreScan): AsyncGenerator<ScanItem, void> {
  for await (const { keyValues } of pages) {
    const leases = await fetchLeases(keyValues, store);
    for (const keyValue of keyValues) {
      const ttlMs = leases.get(keyValue.lease)?.ttlMs;
      yield { key: fromLatin1(keyValue.key), value: keyValue.value, ...toKeyMetadata(keyValue), ttlMs };
    }
  }
}
