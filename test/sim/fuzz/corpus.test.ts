/** Checks that the fuzzer's regression corpus is well-formed and complete. corpus.long.test.ts replays its seeds. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { MUTANTS } from '../../../src/sim/mutants/index.ts';
import { formatCorpusEntry, parseCorpus } from '../../support/corpus.ts';

const CORPUS = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));

describe('the corpus', () => {
  const mutantEntries = CORPUS.filter((entry) => entry.broken !== undefined);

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
