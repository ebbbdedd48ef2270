/** Runs `npm test` on one file, and compares its last lines with what Vitest itself finds. */

import { execSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { ROOT } from './packed-package.ts';

function runInClone(command: string): string {
  const env = { PATH: process.env['PATH'], NO_COLOR: '1', OXIDE_KV_SKIP_BUILD: '1' };
  return execSync(command, { cwd: ROOT, env, encoding: 'utf8' }).trimEnd();
}

function countTestFiles(options: string): number {
  return runInClone(`node_modules/.bin/vitest list --filesOnly ${options}`).split('\n').length;
}

test('npm test ends by counting the tests and the files that it has left out', () => {
  const leftOutFileCount = countTestFiles('') - countTestFiles('--mode quick');
  const output = runInClone('npm test -- test/cluster/thread/thread-compactor');
  const skippedCount = /Tests .* (\d+) skipped/.exec(output)?.[1];
  expect(output.split('\n').at(-3)).toBe(
    ` Left out: ${skippedCount} slow tests in these files, and all ${leftOutFileCount} files of long tests.`,
  );
});
