/**
 * Builds dist/ before the tests that start threads or programs, because those run the build and not the sources. If no
 * such test is selected, nothing is built, and so a test of one rule starts at once.
 *
 * Two Vitest projects, of which only one has this set-up, could make the same choice. But each project compiles and
 * loads the sources by itself, and `npm test` would take a tenth longer.
 */

import { execFileSync, spawnSync } from 'node:child_process';
import { posix } from 'node:path';
import type { TestProject } from 'vitest/node';

/** No test in these folders starts a thread or a program of ours, and so none needs the build. */
const BUILDLESS_FOLDERS = /^test\/(?:raft|kv|node)\//;
/** In these folders, only the files of long tests need it. */
const MOSTLY_BUILDLESS_FOLDERS = /^test\/(?:lib|net|sim\/[^/]+|learn\/lessons)\//;

export default function setup(project: TestProject): void {
  if (process.env['OXIDE_KV_SKIP_BUILD'] === '1') return;

  const { config, state } = project.vitest;
  const needsBuild = (files: readonly string[]): boolean =>
    files.some((file) => !isBuildless(posix.relative(config.root, file)));

  if (!config.watch) {
    if (needsBuild(state.getPaths())) execFileSync(process.execPath, ['bin/setup.mjs'], { stdio: 'inherit' });
    return;
  }

  // An exception would end the watch, so require-build.ts fails each test file with the compiler's message instead.
  const prepareRun = (files: readonly string[]): void => {
    project.provide('buildError', needsBuild(files) ? tryBuild() : undefined);
  };
  prepareRun(state.getPaths());
  project.onTestsRerun((specifications) => prepareRun(specifications.map(({ moduleId }) => moduleId)));
}

function isBuildless(path: string): boolean {
  return BUILDLESS_FOLDERS.test(path) || (MOSTLY_BUILDLESS_FOLDERS.test(path) && !path.includes('.long.test.'));
}

/** Builds dist/, and returns the compiler's message if that has failed. */
function tryBuild(): string | undefined {
  const { status, stderr } = spawnSync(process.execPath, ['bin/setup.mjs'], { encoding: 'utf8' });
  return status === 0 ? undefined : stderr;
}
