/** `oxide-kv cas`: sets a key only if it holds an expected value. */
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { type CliCommand, CLIENT_OPTIONS, BASE64_OPTIONS } from '../command.ts';
import { readKey, readValue, parseTtl } from '../data.ts';
import { EXIT, UsageError } from '../failure.ts';
import { withStore } from '../store.ts';

/** Exits with 1, and changes nothing, if the key has another value. */
export const command: CliCommand = {
  name: 'cas',
  positionals: ['KEY', 'EXPECTED', '[VALUE]'],
  description: [
    'Sets KEY to VALUE if its value is EXPECTED, in one atomic step. Otherwise nothing changes, and the exit code is 1.',
    'With --absent the arguments are KEY VALUE, and the key must not exist. One of EXPECTED and VALUE may be "-", for all of standard input.',
  ],
  options: {
    '--absent': 'Set KEY only if it does not exist: cas KEY VALUE --absent',
    '--ttl TIME': 'The key expires after this time, such as 30s or 5m (default: it keeps its time to live)',
    ...CLIENT_OPTIONS,
    ...BASE64_OPTIONS,
  },
  examples: {
    'oxide-kv cas counter 41 42': 'Increment a counter without losing a concurrent update',
    'oxide-kv cas lock me --absent --ttl 1m': 'A lock: only the first client gets it, for a minute',
  },
  async run(args, context) {
    const mustBeAbsent = args.has('absent');
    const positionalCount = mustBeAbsent ? 2 : 3;
    if (args.positionals.length !== positionalCount) {
      throw new UsageError(
        `Command "cas" got ${args.positionals.length} arguments, expected ${positionalCount}`,
        `Usage: oxide-kv cas ${mustBeAbsent ? 'KEY VALUE --absent' : 'KEY EXPECTED VALUE'}`,
      );
    }
    if (args.positional(1) === '-' && args.positional(2) === '-') {
      throw new UsageError('Only one of EXPECTED and VALUE can come from standard input');
    }

    const key = readKey(args.positional(0), args);
    const expected = mustBeAbsent ? undefined : await readValue(args.positional(1), 'EXPECTED', args, context);
    const value = await readValue(args.positional(positionalCount - 1), 'VALUE', args, context);
    const options = parseTtl(args);
    const isSwapped = await withStore(args, context, (client) => client.cas(key, expected, value, options));

    if (args.has('json')) {
      context.out.json(
        isSwapped ? { ok: true } : { ok: false, code: 'compare_failed', message: 'Not set: compare failed' },
      );
    } else if (isSwapped) {
      context.out.line('OK');
    } else {
      const reason = mustBeAbsent ? 'already exists' : 'does not hold the expected value';
      context.err.line(`Not set: key "${decodeUtf8Lossy(key)}" ${reason}`);
    }
    return isSwapped ? EXIT.ok : EXIT.failed;
  },
};
