/** `npm run tool -- corpus` maintains the seeds that every test run replays (test/support/corpus.ts). */
import { appendFileSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { MUTANTS } from '../../src/sim/mutants/index.ts';
import { simulate } from '../../src/sim/fuzz/run-seeds.ts';
import type { ProfileName } from '../../src/sim/fuzz/report.ts';
import { parseSeeds } from '../../src/sim/fuzz/seeds.ts';
import { type CorpusEntry, formatCorpusEntry, parseCorpus, replayEntry } from '../support/corpus.ts';
import { chooseProfiles } from './mutant-search.ts';

const HELP = `Usage: npm run tool -- corpus [options]

Maintains test/sim/fuzz/corpus.jsonl, the seeds that the tests replay.

  --find              for each mutant that no entry catches, add the first seed that catches it
  --rare PROFILE      add the seeds of --seeds that reach the rarest code paths
  --seeds LIST        the seeds to search with --rare (default 1..400), or to add with --add
  --add PROFILE       add the seeds of --seeds without running them
  --broken NAME       with --add: the mutant to run the seeds with
  --finding TEXT      with --add: the bug that the seeds revealed
`;

const FILE = join('test', 'sim', 'fuzz', 'corpus.jsonl');
const SEEDS_MAX = 1000;
/** `--rare` adds seeds for at most this many code paths. */
const RARE_PATHS_MAX = 8;

const print = (line: string): void => void process.stdout.write(`${line}\n`);
const { values } = parseArgs({
  options: {
    find: { type: 'boolean', default: false },
    rare: { type: 'string' },
    add: { type: 'string' },
    seeds: { type: 'string' },
    broken: { type: 'string' },
    finding: { type: 'string', default: '' },
    help: { type: 'boolean', short: 'h', default: false },
  },
});

function readCorpus(): readonly CorpusEntry[] {
  return existsSync(FILE) ? parseCorpus(readFileSync(FILE, 'utf8')) : [];
}

function addEntry(entry: CorpusEntry): void {
  const [validEntry] = parseCorpus(formatCorpusEntry(entry));
  if (validEntry === undefined) return;
  appendFileSync(FILE, `${formatCorpusEntry(validEntry)}\n`);
  print(formatCorpusEntry(validEntry));
}

/**
 * Finds the first seed that catches a mutant, in the profile that suits the mutant best. Returns undefined if no seed
 * catches it.
 */
function findCatchingSeed(mutantName: string): CorpusEntry | undefined {
  const [profile = 'core'] = chooseProfiles(mutantName);
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    const { failure } = simulate(profile, { seed, mutantName });
    if (failure !== undefined) return { profile, seed, broken: mutantName, finding: failure.invariant };
  }
  return undefined;
}

/** Whether the entry no longer catches its mutant. */
function isStale(entry: CorpusEntry): boolean {
  return entry.broken !== undefined && replayEntry(entry) === undefined;
}

/** Keeps the entries that still catch their mutant, and finds a new entry for every other mutant. */
function replaceStaleEntries(): void {
  const keptEntries = readCorpus().filter((entry) => !isStale(entry));
  writeFileSync(FILE, keptEntries.map((entry) => `${formatCorpusEntry(entry)}\n`).join(''));
  for (const { name } of MUTANTS) {
    if (keptEntries.some((entry) => entry.broken === name)) continue;
    const newEntry = findCatchingSeed(name);
    if (newEntry !== undefined) {
      addEntry(newEntry);
    } else {
      print(`${name}: nothing found`);
      process.exitCode = 1;
    }
  }
}

function parseSeedList(text: string): readonly number[] {
  const ranges = parseSeeds(text) ?? [];
  return ranges.flatMap(({ from, to }) => Array.from({ length: to - from + 1 }, (_, i) => from + i));
}

function addSeedsForRarePaths(profile: ProfileName, seeds: readonly number[]): void {
  const seedsByPath = new Map<string, number[]>();
  for (const seed of seeds) {
    for (const path of simulate(profile, { seed }).report.paths) {
      seedsByPath.set(path, [...(seedsByPath.get(path) ?? []), seed]);
    }
  }
  const rarestPaths = [...seedsByPath].toSorted((a, b) => a[1].length - b[1].length).slice(0, RARE_PATHS_MAX);
  const pathsBySeed = new Map<number, string[]>();
  for (const [path, [seed = 0]] of rarestPaths) pathsBySeed.set(seed, [...(pathsBySeed.get(seed) ?? []), path]);
  for (const [seed, paths] of pathsBySeed) addEntry({ profile, seed, finding: paths.join('; ') });
}

/** Validates the name of a profile by parsing a corpus entry that contains it. */
function parseProfile(name: string): ProfileName {
  const [entry] = parseCorpus(JSON.stringify({ profile: name, seed: 0, finding: '' }));
  return entry?.profile ?? 'core';
}

if (values.find) {
  replaceStaleEntries();
} else if (values.rare !== undefined) {
  addSeedsForRarePaths(parseProfile(values.rare), parseSeedList(values.seeds ?? '1..400'));
} else if (values.add !== undefined) {
  const profile = parseProfile(values.add);
  const mutantField = values.broken === undefined ? {} : { broken: values.broken };
  for (const seed of parseSeedList(values.seeds ?? '')) {
    addEntry({ profile, seed, ...mutantField, finding: values.finding });
  }
} else {
  print(HELP);
}
