/**
 * The seed of tests that should pass with any seed. It is fixed, so that the same commit gets the same verdict, unless
 * `OXIDE_KV_SEED` names another. `npm run test:search` gives a fresh one to each test file that imports this
 * module directly. Put the seed in the message of a failure, and never in the name of a test.
 */

/**
 * This lies far above the seeds of `npm run sim:gate`, so that a range that begins here repeats none of them.
 * With it, the short torture run of test/cluster kills, stops and partitions processes, which not every seed does.
 */
const FIXED_SEED = 1_000_043;
const SEED_MAX = 0xffff_ffff;

function readSeed(): number {
  const text = process.env['OXIDE_KV_SEED'] ?? '';
  if (text === '') return FIXED_SEED;

  const isValid = /^\d+$/.test(text) && Number(text) <= SEED_MAX;
  if (!isValid) throw new Error(`OXIDE_KV_SEED is "${text}", expected a whole number from 0 to ${SEED_MAX}`);
  return Number(text);
}

export const SEED: number = readSeed();

/** Lists `count` consecutive seeds, beginning with {@link SEED}. */
export function listSeeds(count: number): readonly number[] {
  return Array.from({ length: count }, (_, i) => SEED + i);
}
