/** Deletes the temporary directories of dead processes. */

import { lstatSync, readdirSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { removePath } from '../../storage/fs.ts';
import { isAbandoned } from './directory-lock.ts';
import { TEMPORARY_PREFIX } from './temporary-directory.ts';

/** Removes the temporary directories whose locks show that their owner is dead. The promise never rejects. */
export async function removeAbandonedDirectories(): Promise<void> {
  try {
    const names = readdirSync(tmpdir()).filter((name) => name.startsWith(TEMPORARY_PREFIX));
    // Failures are ignored, because another process may be removing the same directories.
    await Promise.allSettled(names.map((name) => removeIfAbandoned(join(tmpdir(), name))));
  } catch {
    // The system's temporary directory is missing or unreadable, so there is nothing to remove.
  }
}

async function removeIfAbandoned(path: string): Promise<void> {
  // Another user could swap a part of their directory for a link while it is being removed. Windows has no user ids.
  const stats = lstatSync(path);
  const isOwnDirectory = stats.isDirectory() && stats.uid === (process.geteuid?.() ?? stats.uid);
  if (isOwnDirectory && (await isAbandoned(path))) removePath(path);
}
