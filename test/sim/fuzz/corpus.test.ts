/**
 * Checks that the fuzzer's regression corpus is complete, and replays its seeds. The unmodified code must violate no
 * invariant, and every mutant (a deliberately injected bug) must still be caught.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import { type CorpusEntry, formatCorpusEntry, parseCorpus, replayEntry } from '../../support/corpus.ts';
import { LONG } from '../../support/tags.ts';

const CORPUS = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));
const mutantEntries = CORPUS.filter((entry) => entry.broken !== undefined);
const fixedEntries = CORPUS.filter((entry) => entry.broken === undefined);

describe('the corpus', () => {
  test('has a seed for every mutant', () => {
    const coveredNames = new Set(mutantEntries.map((entry) => entry.broken));
    const mutantNames = MUTANTS.map(({ name }) => name);
    const missing = mutantNames.filter((name) => !coveredNames.has(name));
    expect(missing, 'find seeds for them: npm run tool -- corpus --find').toEqual([]);
  });

  test('parses what it formats, and rejects invalid entries', () => {
    expect(parseCorpus(CORPUS.map(formatCorpusEntry).join('\n'))).toEqual(CORPUS);
    expect(() => parseCorpus('{"profile":"core","seed":1.5,"finding":""}')).toThrow('line 1');
    expect(() => parseCorpus('{"profile":"none","seed":1,"finding":""}')).toThrow('line 1');
  });
});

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

test.each(fixedEntries.map((entry) => [`${entry.profile} ${entry.seed}`, entry] as const))(
  'the corpus shows no violation: %s',
  LONG,
  (_, entry) => expect(replayEntry(entry)).toBeUndefined(),
);

test.each(mutantEntries.map((entry) => [entry.broken, entry] as const))('still catches %s', LONG, (name, entry) => {
  const failureMessage = `${entry.profile} ${entry.seed} and the next seeds no longer catch ${name}. Find another seed with: npm run tool -- corpus --find`;
  expect(isCaught(entry), failureMessage).toBe(true);
});
