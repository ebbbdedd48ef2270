/** Detects whether other machines may use the disk of a directory, and whether that disk can sync directories. */

import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, statSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname } from 'node:path';
import { NodeFileSystem, removeEmptyDirectory, syncDirectory } from '../../storage/fs.ts';
import { UnsafeDiskError } from '../start-error.ts';

/**
 * The mount id for a disk that only one kernel can mount at a time. Unlike other mount ids, it stays the same after a
 * reboot.
 */
const LOCAL_MOUNT_ID = 'local';

/**
 * The statfs(2) types of file systems that only one Linux kernel mounts at a time. Others, such as NFS, may be shared.
 */
const LOCAL_FILE_SYSTEM_TYPES: ReadonlySet<number> = new Set([
  0xef53, // ext2, ext3, ext4
  0x5846_5342, // XFS
  0x9123_683e, // Btrfs
  0x2fc1_2fc1, // ZFS
  0xca45_1a4e, // bcachefs
  0xf2f5_2010, // F2FS
  0x794c_7630, // overlayfs, of containers
  0x0102_1994, // tmpfs
  0x8584_58f6, // ramfs
  0xf15f, // eCryptfs, of home directories
  0x3153_464a, // JFS
  0x5265_4973, // ReiserFS
  0x3434, // NILFS
  0x7366_746e, // NTFS
  0x2011_bab0, // exFAT
  0x4d44, // FAT
]);

/**
 * Returns the mount id of `path`, which must exist. The id identifies the running kernel and the mounted device, or is
 * `local` if the disk cannot be shared between machines.
 *
 * A lock holder on another machine never responds on its socket. A holder that does not respond is therefore considered
 * dead only if it has the same mount id as this process.
 */
export function readMountId(path: string): string {
  const { dev } = statSync(path);
  if (isLocal(path, dev)) return LOCAL_MOUNT_ID;
  return `${readMachineBootId().replaceAll('-', '').toLowerCase()}-${dev.toString(36)}`;
}

/** Returns a warning if the disk of `path` cannot sync directories. The path must exist. */
export function checkDirectorySync(path: string): string | undefined {
  if (syncDirectory(path)) return undefined;
  const problem = 'cannot sync directories, which is common for network drives and shared folders';
  const consequence = 'a power cut may lose new files, including acknowledged writes';
  return `The disk of "${path}" ${problem}: ${consequence}`;
}

/**
 * Keeps a store from beginning in `path`, if its disk cannot sync directories. Call it before anything is written
 * there, so that the next start does not find an existing store. A missing directory is created, and is removed again
 * if it is refused.
 *
 * @param option the option with which the user has chosen the path
 */
export function rejectUnsafeDisk(path: string, option: '--data' | 'dataDir'): void {
  const missingPaths = listMissingDirectories(path);
  new NodeFileSystem().makeDirectory(path);
  const warning = checkDirectorySync(path);
  if (warning === undefined) return;

  for (const missingPath of missingPaths) removeEmptyDirectory(missingPath);
  const remedy = `To begin a store, give ${option} a directory on a local disk`;
  throw new UnsafeDiskError('storage_failed', `${warning}. ${remedy}`);
}

/** Lists `path` and its parents as far as they do not exist, innermost first. */
function listMissingDirectories(path: string): readonly string[] {
  return existsSync(path) || dirname(path) === path ? [] : [path, ...listMissingDirectories(dirname(path))];
}

function isLocal(path: string, device: number): boolean {
  if (process.platform === 'linux') return LOCAL_FILE_SYSTEM_TYPES.has(statfsSync(path).type >>> 0);
  // On other systems the type numbers have no fixed meaning, but the disk of the temporary directory is known to be
  // local.
  return device === statSync(tmpdir()).dev;
}

/** Returns an id of the machine's current boot, which is the same in all its containers. */
function readMachineBootId(): string {
  try {
    return process.platform === 'linux'
      ? readFileSync('/proc/sys/kernel/random/boot_id', 'latin1').trim()
      : execFileSync('sysctl', ['-n', 'kern.bootsessionuuid'], { encoding: 'latin1', stdio: 'pipe' }).trim();
  } catch {
    // A unique id matches no other, so no holder is considered dead.
    return crypto.randomUUID();
  }
}
