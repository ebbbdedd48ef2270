/**
 * The second step of `npm run build` bundles what must start quickly, because one file loads faster than hundreds. Node.js runs
 * this file directly: `rolldown --config` has no way to leave out its list of every chunk.
 */
import { build } from 'rolldown';

function bundle(dir, input, external) {
  return build({
    input,
    external,
    platform: 'node',
    output: { dir, chunkFileNames: '[name].js', sourcemap: true },
  });
}

// The programs of worker threads, which the sources find as `#workers/*`.
await bundle('dist/threads', ['workers/node.ts', 'workers/seeds.ts', 'workers/compaction.ts'], ['piscina']);

// The entry points that package.json exports.
await bundle('dist/src/public', ['src/index.ts', 'src/client.ts', 'src/simulate.ts'], ['piscina', 'comlink']);
