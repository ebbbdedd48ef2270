/** All seeds of the corpus: the sound ones find nothing, and what is broken on purpose is still caught. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { type CorpusEntry, failureOf, parseCorpus } from '../../support/corpus.ts';

/** When the system changes, a seed may tell another story: then one of its neighbours must catch what is broken. */
const NEIGHBOURS = 12;
/** A second of a quiet machine at most; a busy one takes longer. */
const TIMEOUT_MS = 60_000;

/** Whether the seed or, if it tells another story by now, one soon after it is caught. */
function isCaught(entry: CorpusEntry): boolean {
  for (let i = 0; i <= NEIGHBOURS; i++)
    if (failureOf({ ...entry, seed: entry.seed + i }) !== undefined) return true;
  return false;
}

const corpus = parseCorpus(readFileSync(join(import.meta.dirname, 'corpus.jsonl'), 'utf8'));
const broken = corpus.filter((entry) => entry.broken !== undefined);

test('the sound ones find nothing', { timeout: 2 * TIMEOUT_MS }, () => {
  for (const entry of corpus.filter((each) => each.broken === undefined))
    expect(failureOf(entry), `${entry.profile} ${entry.seed}`).toBeUndefined();
});

test.each(broken.map((entry) => [entry.broken, entry] as const))(
  'still catches %s',
  (name, entry) => {
    const why = `${entry.profile} ${entry.seed} and those after it catch ${name} no more: npm run tool -- corpus --find finds another seed`;
    expect(isCaught(entry), why).toBe(true);
  },
  TIMEOUT_MS,
);
