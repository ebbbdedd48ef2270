/** Starts the process that compiles a student's node. The tests that need Python or Go are long tests. */

import { dirname } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { compile } from '../../../src/lab/adapters/compile.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { writeFiles } from '../student-files.ts';

test('the compiler says what to install if Python is missing', async () => {
  const path = writeFiles({ 'raft.py': '' });
  vi.stubEnv('PATH', dirname(path));
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await compile(path, temporaryDirectory())).toMatchObject({
    error: { kind: 'lab', message: expect.stringContaining('Install Python') },
  });
});
