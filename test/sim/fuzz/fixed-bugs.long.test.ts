/**
 * Checks that the bugs that the fuzzer once found stay fixed. This file replays one seed of the regression corpus for each bug,
 * unless that seed is slow. corpus.long.test.ts replays all seeds.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import { formatCorpusEntry, replayEntry, parseCorpus } from '../../support/corpus.ts';

const CORPUS = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));
/** A seed takes at most a second on an idle machine, but longer on a busy one. */
const TIMEOUT_MS = 60_000;

/** These seeds take half a second or more each, so only corpus.long.test.ts runs them. */
const SLOW_SEEDS: ReadonlySet<string> = new Set([
  'core 105865',
  'log 2',
  'log 25',
  'full 5',
  'disk 31',
  'disk 77',
  'disk 1089',
  'disk 1556',
  'disk 1736',
  'disk 4423',
  'membership 1',
  'membership 118090028',
  'lease 1',
  'damage 2',
  'steady 2',
  'steady 29',
  'steady 46',
  'steady 131',
  'steady 700032',
  'steady 700389',
  'full 711535',
  'disk 1609643112',
  'disk 7100853',
  'disk 7101231',
  'disk 7200429',
  'disk 7500396',
  'disk 7601217',
  'disk 7601512',
  'disk 700349',
]);

describe('the corpus', () => {
  const mutantEntries = CORPUS.filter((entry) => entry.broken !== undefined);
  const entriesByFailure = new Map(
    CORPUS.filter((entry) => entry.broken === undefined).map((entry) => [entry.finding, entry]),
  );

  test('has a seed for every mutant', () => {
    const coveredNames = new Set(mutantEntries.map((entry) => entry.broken));
    const mutantNames = MUTANTS.map(({ name }) => name);
    const missing = mutantNames.filter((name) => !coveredNames.has(name));
    expect(missing, 'find seeds for them: npm run tool -- corpus --find').toEqual([]);
  });

  const namedEntries = [...entriesByFailure.values()].map(
    (entry) => [`${entry.profile} ${entry.seed}`, entry] as const,
  );

  test.each(namedEntries.filter(([name]) => !SLOW_SEEDS.has(name)))(
    'shows no violation: %s',
    (_, entry) => {
      expect(replayEntry(entry)).toBeUndefined();
    },
    TIMEOUT_MS,
  );

  test('parses what it formats, and rejects invalid entries', () => {
    expect(parseCorpus(CORPUS.map(formatCorpusEntry).join('\n'))).toEqual(CORPUS);
    expect(() => parseCorpus('{"profile":"core","seed":1.5,"finding":""}')).toThrow('line 1');
    expect(() => parseCorpus('{"profile":"none","seed":1,"finding":""}')).toThrow('line 1');
  });
});
