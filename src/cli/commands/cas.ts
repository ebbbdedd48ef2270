/** `oxide-kv cas`: sets a key only if it holds an expected value. */

import type { Command } from '@commander-js/extra-typings';
import { at } from '../../lib/assert.ts';
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import { omitUndefined } from '../../lib/options.ts';
import type { CommandContext, Context } from '../command.ts';
import { EXIT, UsageError } from '../failure.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { readKey, readValue } from '../io/data.ts';
import { BASE64_OPTIONS, CLIENT_OPTIONS, parseTtlMs } from '../options/client-options.ts';
import { type DeclaredFlags, addOptions } from '../options/options.ts';
import { withStore } from '../store/store.ts';

const DESCRIPTION = joinParagraphs([
  'Sets KEY to VALUE if its value is EXPECTED, in one atomic step. Otherwise nothing changes, and the exit code is 1.',
  'With --absent the arguments are KEY VALUE, and the key must not exist. One of EXPECTED and VALUE may be "-", for all of standard input.',
]);

const EXAMPLES = {
  'oxide-kv cas counter 41 42': 'Increment a counter without losing a concurrent update',
  'oxide-kv cas lock me --absent --ttl 1m': 'A lock: only the first client gets it, for a minute',
};

function declareSyntax(command: Command) {
  const casCommand = command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('<KEY>')
    .argument('<EXPECTED>')
    .argument('[VALUE]')
    .option('--absent', 'Set KEY only if it does not exist: cas KEY VALUE --absent')
    .option(
      '--ttl <TIME>',
      'The key expires after this time, such as 30s or 5m (default: it keeps its time to live)',
      parseTtlMs,
    );
  return addOptions(casCommand, [...BASE64_OPTIONS, ...CLIENT_OPTIONS]);
}
type CasFlags = DeclaredFlags<typeof declareSyntax>;

export function defineCommand(command: Command, context: CommandContext): void {
  declareSyntax(command).action(async (keyText, first, second, flags) => {
    const valueTexts = second === undefined ? [first] : [first, second];
    context.exitCode = await runCas(keyText, valueTexts, flags, context);
  });
}

/** Exits with 1, and changes nothing, if the key has another value. */
async function runCas(
  keyText: string,
  valueTexts: readonly string[],
  flags: CasFlags,
  context: Context,
): Promise<number> {
  const mustBeAbsent = flags.absent === true;
  const positionalCount = mustBeAbsent ? 2 : 3;
  if (1 + valueTexts.length !== positionalCount) {
    throw new UsageError(
      `Command "cas" got ${1 + valueTexts.length} arguments, expected ${positionalCount}`,
      `Usage: oxide-kv cas ${mustBeAbsent ? 'KEY VALUE --absent' : 'KEY EXPECTED VALUE'}`,
    );
  }
  if (valueTexts[0] === '-' && valueTexts[1] === '-') {
    throw new UsageError('Only one of EXPECTED and VALUE can come from standard input');
  }

  const key = readKey(keyText, flags);
  const expected = mustBeAbsent ? undefined : await readValue(at(valueTexts, 0), 'EXPECTED', flags, context);
  const value = await readValue(at(valueTexts, valueTexts.length - 1), 'VALUE', flags, context);
  const options = omitUndefined({ ttlMs: flags.ttl });
  const isSwapped = await withStore(flags, context, (client) => client.cas(key, expected, value, options));

  if (flags.json) {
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
}
