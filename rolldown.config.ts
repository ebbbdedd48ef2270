/** The second step of `npm run build`: bundles what must load quickly, because one file loads faster than hundreds. */
import { type RolldownOptions, defineConfig } from 'rolldown';

function defineBundle(dir: string, input: string[], external: string[]): RolldownOptions {
  return {
    input,
    external,
    platform: 'node',
    output: { dir, chunkFileNames: '[name].js', sourcemap: true },
  };
}

export default defineConfig([
  // The programs of worker threads, which the sources find as `#workers/*`.
  defineBundle(
    'dist/threads',
    ['workers/node.ts', 'workers/sim-node.ts', 'workers/seeds.ts', 'workers/compaction.ts'],
    ['piscina'],
  ),
  // The entry points that package.json exports.
  defineBundle(
    'dist/src/public',
    ['src/index.ts', 'src/client.ts', 'src/simulate.ts'],
    ['piscina', 'comlink'],
  ),
]);
