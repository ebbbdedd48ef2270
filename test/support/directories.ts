/** Temporary directories, which are removed even if a test fails. */

import { randomBytes } from 'node:crypto';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, onTestFinished } from 'vitest';

const PREFIX = 'oxide-kv-test-';

/** Creates a directory that is removed when the test ends, after whatever the test starts later has been stopped. */
export function temporaryDirectory(prefix = PREFIX): string {
  const path = mkdtempSync(join(tmpdir(), prefix));
  onTestFinished(() => removeDirectory(path));
  return path;
}

/** Returns the path of a directory that exists while the tests of the calling file or suite run. */
export function sharedDirectory(): string {
  const path = join(tmpdir(), PREFIX + randomBytes(4).toString('hex'));
  // A suite whose tests are all skipped runs no hooks, so it would leave behind a directory that was created now.
  beforeAll(() => mkdirSync(path, { mode: 0o700 }));
  afterAll(() => removeDirectory(path));
  return path;
}

function removeDirectory(path: string): void {
  // A process that has just been killed may still create a file.
  rmSync(path, { recursive: true, force: true, maxRetries: 5 });
}
