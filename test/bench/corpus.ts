/** `npm run tool -- corpus` renews the seeds with which the tests catch the mutants (test/support/corpus.ts). */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { chooseProfiles } from '../../src/sim/fuzz/mutant-profiles.ts';
import { simulate } from '../../src/sim/fuzz/run-seeds.ts';
import { MUTANTS } from '../../src/sim/mutants/index.ts';
import { type CorpusEntry, formatCorpus, parseCorpus } from '../support/corpus.ts';

const HELP = `Usage: npm run tool -- corpus

Renews test/sim/fuzz/corpus.jsonl, which has a seed for each mutant. A seed stays if it still catches its mutant.
Every other mutant gets the first seed that catches it. Exit code 1 if a mutant is not caught.
`;

const FILE = join('test', 'sim', 'fuzz', 'corpus.jsonl');
const SEEDS_MAX = 1000;

const print = (line: string): void => void process.stdout.write(`${line}\n`);

/** Only the profile that `sim --broken` chooses counts, because the command promises that it can catch the mutant. */
function catchesMutant({ profile, seed, broken }: CorpusEntry): boolean {
  const isDefaultProfile = profile === chooseProfiles(broken)[0];
  return isDefaultProfile && simulate(profile, { seed, mutantName: broken }).failure !== undefined;
}

/**
 * Finds the first seed that catches a mutant, in the profile that suits the mutant best. Returns undefined if no seed
 * catches it.
 */
function findCatchingSeed(mutantName: string): CorpusEntry | undefined {
  const [profile = 'core'] = chooseProfiles(mutantName);
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    const entry = { profile, seed, broken: mutantName };
    if (catchesMutant(entry)) return entry;
  }
  return undefined;
}

function renewCorpus(): void {
  const oldEntries = parseCorpus(readFileSync(FILE, 'utf8'));
  const entries: CorpusEntry[] = [];

  for (const { name } of MUTANTS) {
    const keptEntry = oldEntries.find((entry) => entry.broken === name && catchesMutant(entry));
    const entry = keptEntry ?? findCatchingSeed(name);
    if (entry === undefined) {
      print(`${name}: NOT CAUGHT`);
      process.exitCode = 1;
      continue;
    }
    if (keptEntry === undefined) print(`${name}: profile ${entry.profile}, seed ${entry.seed}`);
    entries.push(entry);
  }

  writeFileSync(FILE, formatCorpus(entries));
}

const { values } = parseArgs({ options: { help: { type: 'boolean', short: 'h', default: false } } });
if (values.help) print(HELP);
else renewCorpus();
