/** Finds out whether this process may use its terminal. Node.js has no `tcgetpgrp`, so the process table is read. */

import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';

/**
 * Whether another process group has the terminal of this process. The kernel stops a process in the background when it
 * reads the terminal or changes its mode, and a stopped process handles no signal. If the answer is unknown, the result
 * is false.
 */
export function isInBackground(): boolean {
  if (process.platform === 'win32') return false;
  // Small Linux containers have no `ps`, and macOS has no /proc.
  const [, group, foregroundGroup] =
    (existsSync('/proc/self/stat')
      ? /^.*\) \S+ \S+ (\d+) \S+ \S+ (\d+)/s.exec(readFileSync('/proc/self/stat', 'utf8'))
      : /(\d+) +(\d+)/.exec(String(spawnSync('ps', ['-o', 'pgid=', '-o', 'tpgid=', '-p', `${process.pid}`]).stdout))) ??
    [];
  return Number(foregroundGroup) > 0 && group !== foregroundGroup;
}
