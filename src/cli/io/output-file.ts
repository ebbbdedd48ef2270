/**
 * Writes the output file of a command. A regular file has a temporary name until it is complete. Pipes and devices are
 * written directly.
 */

import {
  type Stats,
  accessSync,
  closeSync,
  constants,
  copyFileSync,
  fchmodSync,
  fchownSync,
  fsyncSync,
  lstatSync,
  openSync,
  readlinkSync,
  realpathSync,
  statSync,
  writeSync,
} from 'node:fs';
import { basename, dirname, isAbsolute, join } from 'node:path';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { getErrorCode, getErrorMessage } from '../../lib/errors.ts';
import { discardPath, renamePath } from '../../storage/fs.ts';
import type { Context, StopSignal } from '../command.ts';
import { CommandError, UsageError } from '../failure.ts';
import { type CliOutput, writeAll } from './output.ts';

const SYMLINKS_MAX = 40;
const RETRY_MS_MAX = 32;
const STDOUT_PATHS: ReadonlySet<string> = new Set(['-', '/dev/stdout', '/dev/fd/1', '/proc/self/fd/1']);

/** An output that is open for writing. The caller must finish it with {@link commit} or {@link abort}. */
interface OutputFile {
  /**
   * The stream for messages to the user. It is standard error if the data goes to standard output, so that the two do
   * not mix.
   */
  readonly messageOutput: CliOutput;
  /** Resolves when the output can accept more data. */
  write(chunk: string | Uint8Array): Promise<void>;
  /** Makes the file durable and renames it to its final name, replacing any existing file. */
  commit(): Promise<void>;
  /** Closes the output, and removes the file if it has not been committed. */
  abort(): void;
}

/**
 * Opens `path` for writing, where `-` is standard output. Symbolic links are followed, and only regular files are
 * replaced. When `signal` fires, writes stop waiting for the reader of a pipe. Throws a {@link CommandError} if a
 * system call fails.
 */
export function openOutput(path: string, context: Context, signal: StopSignal): OutputFile {
  if (path === '') throw new UsageError('The file name is empty');
  if (STDOUT_PATHS.has(path)) return openStandardOutput(context);

  const target = resolveLinks(path);
  const stats = wrapSystemCall('open', path, () => statSync(path, { throwIfNoEntry: false }));
  // A path below /dev or /proc may lead to a regular file that is already open, so that file must not be replaced. For
  // example, the shell may have redirected /dev/stderr to a file.
  const shouldReplace = stats === undefined || (stats.isFile() && !/^\/(?:dev(?!\/shm\/)|proc)\//.test(path));
  if (!shouldReplace) {
    rejectIfPlanted(target, stats);
    return new StreamFile(path, context, signal);
  }

  // The new file inherits the owner and the mode of the old one, unless a stranger has chosen them.
  const oldStats = lstatSync(target, { throwIfNoEntry: false });
  if (oldStats === undefined || isPlanted(target, oldStats)) return new AtomicFile(target, undefined, context);
  wrapSystemCall('write', path, () => accessSync(path, constants.W_OK));
  return new AtomicFile(target, oldStats, context);
}

/**
 * Follows all symbolic links to a file or directory, which need not exist.
 *
 * @throws CommandError if another user has put one of the links into a shared directory
 */
export function resolveLinks(path: string): string {
  rejectPlantedLinks(path, new Set());

  let target = path;
  for (let linkCount = 0; linkCount < SYMLINKS_MAX; linkCount++) {
    const next = readTrustedLink(target);
    if (next === undefined) break;
    target = isAbsolute(next) ? next : join(dirname(target), next);
  }
  return target;
}

/** Checks each link on the way to `path`, and each link on the way to their targets. `visitedLinks` ends a cycle. */
function rejectPlantedLinks(path: string, visitedLinks: Set<string>): void {
  for (let part = path; part !== dirname(part); part = dirname(part)) {
    // With a trailing slash, the system would describe the target instead of the link.
    const target = readTrustedLink(part.replace(/\/+$/, ''));
    if (target === undefined) continue;

    const parent = realpathSync.native(dirname(part));
    const link = join(parent, basename(part));
    if (visitedLinks.has(link)) continue;
    visitedLinks.add(link);
    rejectPlantedLinks(isAbsolute(target) ? target : `${parent}/${target}`, visitedLinks);
  }
}

/** Returns the target of a symbolic link, or undefined if `path` is none. Throws if the link {@link isPlanted}. */
function readTrustedLink(path: string): string | undefined {
  let stats: Stats;
  try {
    stats = lstatSync(path);
  } catch {
    return undefined; // If the error matters, it occurs again when the path is used.
  }

  if (!stats.isSymbolicLink()) return undefined;
  rejectIfPlanted(path, stats);
  return readlinkSync(path);
}

/**
 * Whether another user may have created `path` in order to receive our data: that user owns it, and it lies in a
 * directory that several users can write to, or in a directory that this user has created there.
 */
function isPlanted(path: string, { uid }: Stats): boolean {
  if (uid === 0 || uid === process.geteuid?.()) return false;

  let parent = realpathSync(dirname(path));
  while (statSync(parent).uid === uid && parent !== dirname(parent)) parent = dirname(parent);
  return (statSync(parent).mode & (constants.S_IWGRP | constants.S_IWOTH)) !== 0;
}

/** @throws CommandError if `path` {@link isPlanted} */
export function rejectIfPlanted(path: string, stats: Stats): void {
  if (!isPlanted(path, stats)) return;
  const reason = 'it belongs to another user, and is in a shared directory; choose another name';
  throw new CommandError('storage_failed', `Cannot use "${path}": ${reason}`);
}

/**
 * Removes an incomplete file when the process exits, even after a second Ctrl-C. Returns a function that does the
 * removal immediately.
 */
export function removeOnExit(path: string): () => void {
  const remove = (): void => {
    process.off('exit', remove);
    discardPath(path);
  };
  process.on('exit', remove);
  return remove;
}

function openStandardOutput({ out, err }: Context): OutputFile {
  const throwIfFailed = (): void => {
    const reason = out.isClosed ? 'the reader has closed the pipe' : out.failure && getErrorMessage(out.failure);
    if (reason !== undefined) {
      throw new CommandError('storage_failed', `Cannot write to standard output: ${reason}`, {
        cause: out.failure,
      });
    }
  };

  return {
    messageOutput: err,
    async write(chunk) {
      await out.writeAndWait(chunk);
      throwIfFailed();
    },
    async commit() {
      await out.flush();
      throwIfFailed();
    },
    abort: () => undefined,
  };
}

/** Writes to a pipe or a device. It makes no blocking calls, because Node.js would not handle signals during them. */
class StreamFile implements OutputFile {
  readonly messageOutput: CliOutput;
  readonly #path: string;
  readonly #signal: StopSignal;
  #descriptor: number | undefined;

  constructor(path: string, { out }: Context, signal: StopSignal) {
    this.#path = path;
    this.#signal = signal;
    this.messageOutput = out;
  }

  async write(chunk: string | Uint8Array): Promise<void> {
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
    let unwrittenPart: Uint8Array = bytes;
    let waitMs = 1;
    // The loop runs even without data, because the reader of a named pipe waits until the pipe is opened.
    while ((unwrittenPart.length > 0 || this.#descriptor === undefined) && !this.#signal.isStopped) {
      const writtenBytes = wrapSystemCall('write to', this.#path, () => this.#writeSome(unwrittenPart));
      unwrittenPart = unwrittenPart.subarray(writtenBytes);
      waitMs = writtenBytes > 0 ? 1 : Math.min(2 * waitMs, RETRY_MS_MAX);
      if (writtenBytes === 0) await sleep(waitMs);
    }
  }

  async commit(): Promise<void> {
    this.abort();
  }

  abort(): void {
    if (this.#descriptor !== undefined) closeSync(this.#descriptor);
    this.#descriptor = undefined;
  }

  /** Returns the number of bytes written, which is 0 if the pipe is full or has no reader. */
  #writeSome(bytes: Uint8Array): number {
    const { O_WRONLY, O_APPEND, O_NONBLOCK } = constants;
    try {
      this.#descriptor ??= openSync(this.#path, O_WRONLY | O_APPEND | O_NONBLOCK);
      return writeSync(this.#descriptor, bytes);
    } catch (error) {
      const code = getErrorCode(error);
      const shouldRetry = code === 'EAGAIN' || (code === 'ENXIO' && statSync(this.#path).isFIFO());
      if (shouldRetry) return 0;
      throw error;
    }
  }
}

class AtomicFile implements OutputFile {
  readonly messageOutput: CliOutput;
  readonly #path: string;
  readonly #temporaryPath: string;
  readonly #oldStats: Stats | undefined;
  readonly #removeTemporaryFile: () => void;
  readonly #descriptor: number;
  #isOpen = true;

  /** @param oldStats describes the file that will be replaced, if there is one */
  constructor(path: string, oldStats: Stats | undefined, { out }: Context) {
    this.messageOutput = out;
    this.#path = path;
    this.#oldStats = oldStats;
    // The name is unique because two commands may write the same file at the same time.
    this.#temporaryPath = `${path}.part-${crypto.randomUUID().slice(0, 8)}`;
    this.#descriptor = wrapSystemCall('create', path, () => openSync(this.#temporaryPath, 'wx', 0o600));
    this.#removeTemporaryFile = removeOnExit(this.#temporaryPath);
  }

  async write(chunk: string | Uint8Array): Promise<void> {
    wrapSystemCall('write', this.#path, () => writeAll(this.#descriptor, chunk));
    // Yielding to the event loop lets it handle signals and sockets.
    await setImmediate();
  }

  async commit(): Promise<void> {
    wrapSystemCall('finish', this.#path, () => {
      if (this.#oldStats !== undefined) copyPermissions(this.#descriptor, this.#oldStats);
      fsyncSync(this.#descriptor);
      closeSync(this.#descriptor);
      this.#isOpen = false;
      try {
        renamePath(this.#temporaryPath, this.#path);
      } catch (error) {
        // A file that is a mount point, as in a container, can be written but not replaced. On Windows, the code means
        // a held file.
        if (getErrorCode(error) !== 'EBUSY' || process.platform === 'win32') throw error;
        copyFileSync(this.#temporaryPath, this.#path);
      }
    });
  }

  abort(): void {
    if (this.#isOpen) closeSync(this.#descriptor);
    this.#isOpen = false;
    this.#removeTemporaryFile();
  }
}

/** Gives the new file the access rights of the old one. */
function copyPermissions(descriptor: number, { mode, uid, gid }: Stats): void {
  try {
    fchownSync(descriptor, uid, gid);
  } catch {
    return; // Only the owner and root may change the ownership of a file.
  }
  fchmodSync(descriptor, mode);
}

function wrapSystemCall<T>(action: string, path: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw new CommandError('storage_failed', `Cannot ${action} "${path}": ${getErrorMessage(error)}`, {
      cause: error,
    });
  }
}
