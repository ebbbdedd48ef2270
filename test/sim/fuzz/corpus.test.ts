/**
 * Checks that the corpus has a seed for every mutant (a deliberately injected bug), and replays those seeds. Each run
 * must fail with its mutant, and pass without it.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { chooseProfiles } from '../../../src/sim/fuzz/mutant-profiles.ts';
import { simulate } from '../../../src/sim/fuzz/run-seeds.ts';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import { type CorpusEntry, formatCorpus, parseCorpus } from '../../support/corpus.ts';
import { LONG } from '../../support/tags.ts';

const CORPUS = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));
const ADVICE = 'Renew the seeds with: npm run tool -- corpus';

describe('the corpus', () => {
  test('has one seed for each mutant', () => {
    const coveredNames = CORPUS.map(({ broken }) => broken);
    expect(coveredNames, ADVICE).toEqual(MUTANTS.map(({ name }) => name));
  });

  test('catches each mutant in the profile that `sim --broken` chooses for it', () => {
    const otherEntries = CORPUS.filter(({ broken, profile }) => profile !== chooseProfiles(broken)[0]);
    expect(otherEntries, ADVICE).toEqual([]);
  });

  test('parses what it formats, and rejects invalid entries', () => {
    expect(parseCorpus(formatCorpus(CORPUS))).toEqual(CORPUS);
    expect(() => parseCorpus('{"profile":"core","seed":1.5,"broken":"any-log-wins"}')).toThrow('line 1');
    expect(() => parseCorpus('{"profile":"none","seed":1,"broken":"any-log-wins"}')).toThrow('line 1');
    expect(() => parseCorpus('{"profile":"core","seed":1}')).toThrow('line 1');
  });
});

/**
 * When the code changes, a seed may produce a different run that no longer catches its mutant. The test then tries this
 * many consecutive seeds after it.
 */
const FOLLOWING_SEED_COUNT = 12;

/** Returns the entry's seed if it catches the mutant, or else the first of the next few seeds that does. */
function findCatchingSeed({ profile, seed: firstSeed, broken }: CorpusEntry): number {
  for (let seed = firstSeed; seed <= firstSeed + FOLLOWING_SEED_COUNT; seed++) {
    if (simulate(profile, { seed, mutantName: broken }).failure !== undefined) return seed;
  }
  throw new Error(`${profile} ${firstSeed} and the next seeds no longer catch ${broken}. ${ADVICE}`);
}

test.each(CORPUS.map((entry) => [entry.broken, entry] as const))('still catches %s', LONG, (_, entry) => {
  const seed = findCatchingSeed(entry);
  const { failure } = simulate(entry.profile, { seed });
  expect(failure, `${entry.profile} ${seed} also fails without the mutant`).toBeUndefined();
});
