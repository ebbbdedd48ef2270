/** Worker threads run bundled code. Tests that source maps map their stack traces back to `src/`. */

import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { Worker } from 'node:worker_threads';
import { expect, test } from 'vitest';
import { resolvePackageFile } from '../../src/cluster/package-files.ts';

test('a stack trace from a node’s thread points to the line in the TypeScript source', async () => {
  // The worker data contains no message ports, so the start fails, and the thread throws at the line that reports the
  // failure.
  const thread = new Worker(resolvePackageFile('#workers/node'), {
    workerData: {},
    execArgv: ['--enable-source-maps'],
  });
  const [error]: readonly unknown[] = await once(thread, 'error');
  const stack = error instanceof Error ? (error.stack ?? '') : '';
  const [, path = '', line = '0'] = /\((\S+\/src\/cluster\/thread\/node-thread\.ts):(\d+):/.exec(stack) ?? [];
  expect(path, stack).not.toBe('');
  expect(readFileSync(path, 'utf8').split('\n')[Number(line) - 1]).toContain('config.reportPort.postMessage');
});
