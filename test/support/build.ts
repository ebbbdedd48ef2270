/** Builds dist/ before the tests that start threads or programs, because those run the build and not the sources. */
import { execFileSync, spawnSync } from 'node:child_process';
import type { TestProject } from 'vitest/node';

export default function setup(project: TestProject): void {
  if (process.env['OXIDE_KV_SKIP_BUILD'] === '1') return;
  if (!project.vitest.config.watch) {
    execFileSync(process.execPath, ['bin/setup.mjs'], { stdio: 'inherit' });
    return;
  }

  // An exception would end the watch, so require-build.ts fails each test file with the compiler's message instead.
  const build = (): void => {
    const { status, stderr } = spawnSync(process.execPath, ['bin/setup.mjs'], { encoding: 'utf8' });
    project.provide('buildError', status === 0 ? undefined : stderr);
  };
  build();
  project.onTestsRerun(build);
}
