import { readFileSync, readdirSync } from 'node:fs';
import { dirname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { defaultExclude, defineConfig } from 'vitest/config';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const ROOT = fileURLToPath(new URL('.', import.meta.url));

/**
 * Redirects the tests' imports of the sources to the build, which Node.js loads by itself. Otherwise Vitest would compile the
 * sources again, and send each module to each of its processes. Source maps lead from errors back to the sources.
 */
const compiled = {
  name: 'compiled-sources',
  enforce: 'pre',
  resolveId(source: string, importer: string | undefined): string | undefined {
    if (importer === undefined || !source.startsWith('.')) return undefined;
    const path = resolve(dirname(importer), source);
    // The sources of the page are only bundled, so Vitest compiles them.
    if (!path.startsWith(`${ROOT}src/`) || dirname(path) === `${ROOT}src/demo/web`) return undefined;
    return `${ROOT}dist/${path.slice(ROOT.length).replace(/\.tsx?$/, '.js')}`;
  },
} as const;

/** Whether a file is small but slow, like simulations, models, reruns of other tests and recorded conversations. */
function isDeep(file: TestSpecification): boolean {
  return /\/test\/(?:sim\/(?:fuzz|engine)\/|random|server\/etcd\/etcdctl|client\/sharding\/|demo\/lessons\/(?:levels|random-games))/.test(
    file.moduleId,
  );
}

/** Starts the slow files first. Without the timings of an earlier run, Vitest would begin with the largest files. */
class DeepFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    // oxlint-disable-next-line unicorn/no-array-sort -- it is no array
    const sorted = await super.sort(files);
    return [...sorted.filter(isDeep), ...sorted.filter((file) => !isDeep(file))];
  }
}

/** Lists the ordinary files that have long tests, except those that random.long.test.ts runs as a whole. */
function listMixedFiles(): string[] {
  const rerun = readFileSync(`${ROOT}test/random.long.test.ts`, 'utf8');
  return readdirSync(`${ROOT}test`, { recursive: true, encoding: 'utf8' })
    .filter((path) => /\.test\.tsx?$/.test(path) && !rerun.includes(`'${path.replace('.test.ts', '')}'`))
    .map((path) => `test/${path}`)
    .filter((path) => readFileSync(`${ROOT}${path}`, 'utf8').includes('support/long.ts'));
}

// `npm test` uses the mode `quick`, and `npm run test:long` the mode `long`. Without a mode, Vitest runs the tests of both.
export default defineConfig(({ mode }) => ({
  plugins: [compiled],
  oxc: { jsx: { runtime: 'automatic', development: false } },
  // A change in dist/ only follows a change in the sources, so it must not trigger another run.
  server: { watch: { ignored: [`${ROOT}dist/**`] } },
  test: {
    include:
      mode === 'long'
        ? ['test/**/*.long.test.ts', ...listMixedFiles()]
        : ['test/**/*.test.ts', 'test/**/*.test.tsx'],
    exclude: mode === 'quick' ? [...defaultExclude, '**/*.long.test.ts'] : defaultExclude,
    runner: 'test/support/runner.ts',
    globalSetup: ['test/support/build.ts'],
    // The timeout is far above what any test takes, so that a machine that stalls for seconds fails no test.
    testTimeout: 60_000,
    hookTimeout: 60_000,
    expect: { poll: { interval: 10, timeout: 20_000 } },
    server: { deps: { external: [/\/dist\/src\//] } },
    // Vitest does not see which tests a changed source belongs to.
    forceRerunTriggers: [`${ROOT}src/**`, `${ROOT}vitest.config.ts`],
    // Loading the sources anew for each file would take a fifth of all the time.
    isolate: false,
    env: {
      // React's development build is several times slower, and users never get it.
      NODE_ENV: 'production',
    },
    // Random runs and simulations create much short-lived garbage.
    execArgv: ['--max-semi-space-size=32'],
    sequence: { sequencer: DeepFirst },
    // Tests of real nodes wait for half of their time, so four workers keep two cores busy.
    maxWorkers: 4,
    // Concurrent tests mostly wait, so many can run at once.
    maxConcurrency: 20,
  },
}));
