import { dirname, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import { defineConfig } from 'vitest/config';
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

export default defineConfig({
  plugins: [compiled],
  oxc: { jsx: { runtime: 'automatic', development: false } },
  // A change in dist/ only follows a change in the sources, so it must not trigger another run.
  server: { watch: { ignored: [`${ROOT}dist/**`] } },
  test: {
    include: ['test/**/*.test.ts', 'test/**/*.test.tsx'],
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
});
