/**
 * Reads the regression corpus, test/sim/fuzz/corpus.jsonl. Each line is a JSON entry with a seed that every test run
 * replays.
 *
 * A change to the fuzzer may make a seed generate a different scenario, so the entries are checked loosely. If an entry
 * names a mutant, some invariant must catch that mutant, with the entry's seed or one of the following seeds. An entry
 * without a mutant must always pass.
 */
import { simulate } from '../../src/sim/fuzz/run-seeds.ts';
import { PROFILES, type ProfileName } from '../../src/sim/fuzz/report.ts';

/** One line of the corpus. The field names are the JSON keys in the file. */
export interface CorpusEntry {
  readonly profile: ProfileName;
  readonly seed: number;
  /** The generated faults to leave out, each identified by its number within the run. */
  readonly omit?: readonly number[];
  /** The mutant of this run: the name of the rule or safety hook that is broken. The run must detect it. */
  readonly broken?: string;
  /**
   * What the seed showed when it was added to the corpus: the invariant that it violated, or the rare code paths that
   * it reached.
   */
  readonly finding: string;
}

/** Replays an entry, and returns its failure, if it has one. */
export function replayEntry({ profile, seed, omit, broken }: CorpusEntry): string | undefined {
  const { failure } = simulate(profile, {
    seed,
    ...(omit === undefined ? {} : { omittedFaults: new Set(omit) }),
    ...(broken === undefined ? {} : { mutantName: broken }),
  });
  return failure === undefined ? undefined : `${failure.invariant}: ${failure.message}`;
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

/** Formats an entry as a line, without the newline. */
export function formatCorpusEntry(entry: CorpusEntry): string {
  return JSON.stringify(entry);
}

function isEntry(value: unknown): value is CorpusEntry {
  if (typeof value !== 'object' || value === null) return false;
  const { profile, seed, omit, broken, finding }: Readonly<Record<string, unknown>> = { ...value };
  return (
    PROFILES.some((name) => name === profile) &&
    Number.isSafeInteger(seed) &&
    typeof finding === 'string' &&
    (broken === undefined || typeof broken === 'string') &&
    (omit === undefined || (Array.isArray(omit) && omit.every((number) => Number.isSafeInteger(number))))
  );
}
