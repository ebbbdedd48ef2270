/**
 * `npm run tool -- NAME [options]` runs a fault injection tool or a benchmark. src/sim/fuzz/README.md describes them.
 */
const TOOLS = new Map<string, () => Promise<unknown>>([
  ['torture', () => import('./live/torture.ts')],
  ['mutants', () => import('./bench/mutants.ts')],
  ['corpus', () => import('./bench/corpus.ts')],
  ['lab', () => import('./bench/lab.ts')],
  ['fixtures', () => import('./live/fixtures.ts')],
  ['attack', () => import('./attack/attack.ts')],
  ['bench', () => import('./bench/bench.ts')],
  ['soak', () => import('./bench/soak.ts')],
  ['failover', () => import('./live/failover.ts')],
  ['spurious-elections', () => import('./live/spurious-elections.ts')],
  ['members', () => import('./live/members.ts')],
  ['shards', () => import('./live/shards.ts')],
  ['programs', () => import('./live/programs.ts')],
]);

// The name is removed from the arguments, so that the tool sees only its own options.
const [name = '--help'] = process.argv.splice(2, 1);
const runTool = TOOLS.get(name);
if (runTool === undefined) {
  process.stderr.write(`Usage: npm run tool -- NAME [options]\n\nNames: ${[...TOOLS.keys()].join(', ')}\n`);
  if (name !== '--help') process.exitCode = 64;
} else {
  await runTool();
}
