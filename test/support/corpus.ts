/**
 * Reads and writes the corpus, test/sim/fuzz/corpus.jsonl. It has one line for each mutant, with a seed whose run fails
 * with that mutant and passes without it. The tests replay these seeds, because the search for one can take minutes.
 *
 * The corpus has no seeds of repaired bugs. Almost any change to the code gives a seed another run, which then passes
 * whether or not the bug is back. A repaired bug gets a direct test instead.
 */

import { PROFILES, type ProfileName } from '../../src/sim/fuzz/report.ts';

/** One line of the corpus. The field names are the JSON keys in the file, and the options of `oxide-kv sim`. */
export interface CorpusEntry {
  readonly profile: ProfileName;
  readonly seed: number;
  /** The name of the mutant that the run detects. */
  readonly broken: string;
}

/** Throws an error with the line number if a line is not a valid entry. */
export function parseCorpus(text: string): readonly CorpusEntry[] {
  const lines = text.split('\n').filter((line) => line !== '');
  return lines.map((line, i) => {
    const value: unknown = JSON.parse(line);
    if (!isEntry(value)) throw new Error(`Cannot read line ${i + 1} of the corpus: ${line}`);
    return value;
  });
}

export function formatCorpus(entries: readonly CorpusEntry[]): string {
  return entries.map((entry) => `${JSON.stringify(entry)}\n`).join('');
}

function isEntry(value: unknown): value is CorpusEntry {
  if (typeof value !== 'object' || value === null) return false;
  const { profile, seed, broken }: Readonly<Record<string, unknown>> = { ...value };
  return PROFILES.some((name) => name === profile) && Number.isSafeInteger(seed) && typeof broken === 'string';
}
