/**
 * Replays all seeds of the fuzzer's regression corpus. The unmodified code must violate no invariant, and every mutant
 * (a deliberately injected bug) must still be caught.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type CorpusEntry, replayEntry, parseCorpus } from '../../support/corpus.ts';

/**
 * When the code changes, a seed may produce a different run that no longer catches its mutant. The test then tries this
 * many consecutive seeds after it.
 */
const FOLLOWING_SEED_COUNT = 12;

/** Whether the seed, or one of the next few seeds, catches the mutant. */
function isCaught(entry: CorpusEntry): boolean {
  for (let i = 0; i <= FOLLOWING_SEED_COUNT; i++) {
    if (replayEntry({ ...entry, seed: entry.seed + i }) !== undefined) return true;
  }
  return false;
}

const corpus = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));
const mutantEntries = corpus.filter((entry) => entry.broken !== undefined);
const fixedEntries = corpus.filter((entry) => entry.broken === undefined);

test.each(fixedEntries.map((entry) => [`${entry.profile} ${entry.seed}`, entry] as const))(
  'the corpus shows no violation: %s',
  (_, entry) => expect(replayEntry(entry)).toBeUndefined(),
);

test.each(mutantEntries.map((entry) => [entry.broken, entry] as const))('still catches %s', (name, entry) => {
  const failureMessage = `${entry.profile} ${entry.seed} and the next seeds no longer catch ${name}. Find another seed with: npm run tool -- corpus --find`;
  expect(isCaught(entry), failureMessage).toBe(true);
});
