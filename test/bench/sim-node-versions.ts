/**
 * `npm run tool -- sim-node-versions [version…]` runs 500 seeds twice on the current Node.js and on other versions (24
 * by default), and compares the hashes of all events. The hashes must be equal, because a seed can only be replayed if
 * its run does not depend on the runtime.
 */

import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import type { ProfileName } from '../../src/sim/fuzz/report.ts';
import { simulate } from '../../src/sim/fuzz/run-seeds.ts';
import { installNode } from '../support/npm-packages.ts';

const SEEDS: readonly { readonly profile: ProfileName; readonly count: number }[] = [
  { profile: 'core', count: 400 },
  { profile: 'full', count: 100 },
];
const OUTPUT_BYTES_MAX = 10_000_000;

/** Prints one line for each seed, with the hashes of two runs. */
function printHashes(): void {
  for (const { profile, count } of SEEDS) {
    for (let seed = 1; seed <= count; seed++) {
      const [first, second] = [simulate(profile, { seed }), simulate(profile, { seed })];
      process.stdout.write(`${profile} ${seed} ${first.report.hash} ${second.report.hash}\n`);
    }
  }
}

async function collectHashes(binary: string): Promise<ReadonlyMap<string, string>> {
  const file = fileURLToPath(import.meta.url);
  const { stdout } = await promisify(execFile)(binary, [file, '--hashes'], { maxBuffer: OUTPUT_BYTES_MAX });
  const hashes = new Map<string, string>();
  for (const line of stdout.trimEnd().split('\n')) {
    const [profile, seed, first = '', second] = line.split(' ');
    hashes.set(`${profile} ${seed}`, first === second ? first : `${first} and ${second}`);
  }
  return hashes;
}

async function compare(versions: readonly string[]): Promise<boolean> {
  const binaries = [process.execPath, ...versions.map(installNode)];
  const names = await Promise.all(
    binaries.map(async (binary) => (await promisify(execFile)(binary, ['--version'])).stdout.trim()),
  );
  const hashesByBinary = await Promise.all(binaries.map(collectHashes));
  const [ownHashes = new Map<string, string>(), ...otherHashes] = hashesByBinary;
  const runNames = SEEDS.flatMap(({ profile, count }) =>
    Array.from({ length: count }, (_, i) => `${profile} ${i + 1}`),
  );
  const mismatches = runNames.filter((name) => {
    const hash = ownHashes.get(name);
    return hash === undefined || hash.includes(' ') || otherHashes.some((other) => other.get(name) !== hash);
  });
  for (const name of mismatches.slice(0, 20)) {
    process.stdout.write(`${name}: ${hashesByBinary.map((hashes) => hashes.get(name) ?? 'no run').join(', ')}\n`);
  }
  const seedCounts = SEEDS.map(({ profile, count }) => `${profile} ${count}`).join(', ');
  process.stdout.write(
    `${runNames.length - mismatches.length} of ${runNames.length} seeds, each run twice, have equal hashes on ${names.join(' and ')} (${seedCounts})\n`,
  );
  return mismatches.length === 0;
}

const args = process.argv.slice(2);
if (args.includes('--hashes')) printHashes();
else if (!(await compare(args.length > 0 ? args : ['24']))) process.exitCode = 1;
