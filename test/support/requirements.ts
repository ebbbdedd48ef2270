/**
 * Options that skip a test or a suite on a machine that lacks something, and record the reason. `.ci/run` prints the
 * reasons. As root, it treats a skipped test as a failure, except for `requireKernel()`. When a
 * test requires a new program, add that program to `.ci/run` too.
 *
 * @example
 *   test('responds to curl', requirePrograms('curl'), async () => { … });
 */

import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import type { TestOptions } from 'vitest';

declare module 'vitest' {
  interface TaskMeta {
    skipReason?: string;
    isUnavoidable?: boolean;
  }
}

/** Skips the test and records `reason`, unless `reason` is undefined. */
export function skipBecause(reason: string | undefined): TestOptions {
  return reason === undefined ? {} : { skip: true, meta: { skipReason: reason } };
}

function describeMissing(programs: readonly string[]): string | undefined {
  const folders = (process.env['PATH'] ?? '').split(delimiter);
  const missing = programs.filter((name) => !folders.some((folder) => existsSync(join(folder, name))));
  return missing.length === 0 ? undefined : `not installed: ${missing.join(', ')}`;
}

/** Skips unless all the programs are on PATH. */
export function requirePrograms(...programs: readonly string[]): TestOptions {
  return skipBecause(describeMissing(programs));
}

/** Skips unless this is Linux and all the programs are on PATH. */
export function requireLinux(...programs: readonly string[]): TestOptions {
  return skipBecause(process.platform === 'linux' ? describeMissing(programs) : 'needs Linux');
}

/**
 * Like `requireLinux()`, and also skips if the kernel refuses a privileged operation, as it does in most containers.
 *
 * @param probe tries the operation with these programs, and throws if it is refused
 */
export function requireKernel(programs: readonly string[], probe: () => void): TestOptions {
  const options = requireLinux(...programs);
  if (options.skip === true) return options;
  try {
    probe();
    return {};
  } catch (error) {
    const skipReason = `the kernel refuses: ${String(error).replaceAll(/\s+/g, ' ').trim()}`;
    return { skip: true, meta: { skipReason, isUnavoidable: true } };
  }
}

/** Throws unless a file system can be mounted here. */
export function probeMount(): void {
  const mountPoint = mkdtempSync(join(tmpdir(), 'oxide-kv-mount-'));
  try {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=1m', 'tmpfs', mountPoint], { stdio: 'pipe' });
    execFileSync('umount', [mountPoint]);
  } finally {
    rmSync(mountPoint, { recursive: true, force: true });
  }
}
