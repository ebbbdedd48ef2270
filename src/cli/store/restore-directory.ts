/**
 * The directory into which a backup is restored. It may be a mount point, or lie in a parent that is not writable, so
 * it cannot be built elsewhere and renamed. The cluster is built in a staging folder inside it instead. No store starts
 * while that folder exists (see cluster/directory/directory-lock.ts), so its removal is what completes the restore.
 */

import { lstatSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { DirectoryLock, RESTORED_NAME_PATTERN, RESTORE_STAGING_NAME } from '../../cluster/directory/directory-lock.ts';
import { rejectUnsafeDisk } from '../../cluster/directory/disk-kind.ts';
import { isIgnoredInNewDirectory } from '../../storage/data-directory.ts';
import { NodeFileSystem, removeEmptyDirectory, removePath } from '../../storage/fs.ts';
import { CommandError } from '../failure.ts';
import { rejectIfPlanted } from '../io/output-file.ts';

const fs = new NodeFileSystem();

/** @throws CommandError unless `directory` is missing, is empty, or holds only what an interrupted restore has left */
export function checkRestoreDirectory(directory: string): void {
  if (!fs.exists(directory)) return;

  const stats = statSync(directory);
  if (!stats.isDirectory() || isOccupied(directory)) {
    const remedy = stats.isDirectory() ? '; choose an empty one, or a new subfolder' : '';
    throw new CommandError(
      'bad_request',
      `Cannot restore to "${directory}": it exists, and is not an empty directory${remedy}`,
    );
  }
  rejectIfPlanted(directory, stats);
}

function isOccupied(directory: string): boolean {
  const names = fs.list(directory).filter((name) => !isIgnoredInNewDirectory(fs, directory, name));
  if (!names.includes(RESTORE_STAGING_NAME)) return names.length > 0;
  return names.some((name) => name !== RESTORE_STAGING_NAME && !RESTORED_NAME_PATTERN.test(name));
}

/**
 * Lets `build` write a cluster into the staging folder, and then moves it into `directory`, durably. If that fails, the
 * partial data are removed. The empty staging folder stays, so that a service that starts next does not found an empty
 * store.
 */
export async function fillRestoreDirectory<T>(directory: string, build: (staging: string) => Promise<T>): Promise<T> {
  rejectUnsafeDisk(directory, '--data');
  const lock = await DirectoryLock.takeForRestore(directory);
  try {
    // A store may have been started there since the first check.
    checkRestoreDirectory(directory);
    return await stageAndCommit(directory, build);
  } finally {
    lock.release();
  }
}

async function stageAndCommit<T>(directory: string, build: (staging: string) => Promise<T>): Promise<T> {
  const staging = join(directory, RESTORE_STAGING_NAME);
  fs.makeDirectory(staging);
  checkStaging(staging);
  fs.syncDirectory(directory);
  removePartialData(directory, staging);

  let result: T;
  try {
    result = await build(staging);
  } catch (error) {
    removePartialData(directory, staging);
    throw error;
  }

  // All parts must be durable in their places before the staging folder disappears.
  for (const name of fs.list(staging)) fs.rename(join(staging, name), join(directory, name));
  fs.syncDirectory(directory);
  removeEmptyDirectory(staging);
  fs.syncDirectory(directory);
  return result;
}

/**
 * A restore deletes what is in its staging folder and beside it, so it must not take a link or a stranger's folder for
 * one.
 */
function checkStaging(staging: string): void {
  const stats = lstatSync(staging);
  if (!stats.isDirectory()) throw new CommandError('bad_request', `Cannot use "${staging}": it is not a directory`);
  rejectIfPlanted(staging, stats);
}

function removePartialData(directory: string, staging: string): void {
  for (const name of fs.list(staging)) removePath(join(staging, name));
  for (const name of fs.list(directory)) {
    if (RESTORED_NAME_PATTERN.test(name)) removePath(join(directory, name));
  }
}
