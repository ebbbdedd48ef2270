/**
 * Reads the seeds that every test run replays, one line of JSON each in test/sim/fuzz/corpus.jsonl. The entries tolerate changes
 * in what a seed generates. A mutant must be caught, but by any invariant, and if necessary by one of the next seeds. An entry
 * without a mutant must pass, whatever its seed generates.
 */
import { simulate } from '../../src/sim/fuzz/run-seeds.ts';
import { PROFILES, type ProfileName } from '../../src/sim/fuzz/report.ts';

/** One seed, and what it once showed. */
export interface CorpusEntry {
  readonly profile: ProfileName;
  readonly seed: number;
  readonly omit?: readonly number[];
  /** The rule or safety hook that is broken in this run, and must be caught. */
  readonly broken?: string;
  /** The invariant or the rare paths that the seed hit when it was added. */
  readonly showed: string;
}

/** Replays an entry, and returns its failure, if it has one. */
export function replayEntry({ profile, seed, omit, broken }: CorpusEntry): string | undefined {
  const { failure } = simulate(profile, {
    seed,
    ...(omit === undefined ? {} : { omit: new Set(omit) }),
    ...(broken === undefined ? {} : { broken }),
  });
  return failure === undefined ? undefined : `${failure.invariant}: ${failure.message}`;
}

/** Reads a corpus. Throws an Error that names the line. */
export function parseCorpus(text: string): readonly CorpusEntry[] {
  const lines = text.split('\n').filter((line) => line !== '');
  return lines.map((line, i) => {
    const value: unknown = JSON.parse(line);
    if (!isEntry(value)) throw new Error(`Cannot read line ${i + 1} of the corpus: ${line}`);
    return value;
  });
}

/** Formats an entry as a line, without the newline. */
export function formatCorpusEntry(entry: CorpusEntry): string {
  return JSON.stringify(entry);
}

function isEntry(value: unknown): value is CorpusEntry {
  if (typeof value !== 'object' || value === null) return false;
  const { profile, seed, omit, broken, showed }: Readonly<Record<string, unknown>> = { ...value };
  return (
    PROFILES.some((name) => name === profile) &&
    Number.isSafeInteger(seed) &&
    typeof showed === 'string' &&
    (broken === undefined || typeof broken === 'string') &&
    (omit === undefined || (Array.isArray(omit) && omit.every((number) => Number.isSafeInteger(number))))
  );
}
