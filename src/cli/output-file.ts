/**
 * Writes the output file of a command, which has a temporary name until it is complete. Pipes and devices are written directly.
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
  openSync,
  readlinkSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { dirname, isAbsolute, join } from 'node:path';
import { getErrorCode, getErrorMessage } from '../lib/errors.ts';
import type { Context, StopSignal } from './command.ts';
import { CommandError, UsageError } from './failure.ts';
import { type CliOutput, writeAll } from './output.ts';

const LINKS_MAX = 40;
const RETRY_MS_MAX = 32;
const STANDARD_OUTPUT: ReadonlySet<string> = new Set(['-', '/dev/stdout', '/dev/fd/1', '/proc/self/fd/1']);

/** The caller must end the output with {@link commit} or {@link abort}. */
export interface OutputFile {
  /** The stream for messages, which must not mix with the data. */
  readonly report: CliOutput;
  /** Resolves when the output can accept more data. */
  write(chunk: string | Uint8Array): Promise<void>;
  /** Makes the file durable, and gives it its name. Replaces an older file. */
  commit(): Promise<void>;
  /** Ends the output. Removes an uncommitted file. */
  abort(): void;
}

/**
 * Opens `path`, where `-` is standard output. Symbolic links are followed, and only regular files are replaced. `signal` ends the
 * wait for the reader of a pipe. Throws a {@link CommandError} if a system call fails.
 */
export function openOutput(path: string, context: Context, signal: StopSignal): OutputFile {
  if (path === '') throw new UsageError('FILE is empty');
  if (STANDARD_OUTPUT.has(path)) return openStandardOutput(context);
  const stats = wrapSystemCall('open', path, () => statSync(path, { throwIfNoEntry: false }));
  // A file below /dev is not replaced because it is already in use. For example, a shell may have redirected /dev/stderr to it.
  const isReplaced = stats === undefined || (stats.isFile() && !/^\/(?:dev|proc)\//.test(path));
  if (!isReplaced) return new StreamFile(path, context, signal);
  if (stats !== undefined) wrapSystemCall('write', path, () => accessSync(path, constants.W_OK));
  return new AtomicFile(resolveLinks(path), stats, context);
}

/** Follows all symbolic links to a file or directory, which need not exist. */
export function resolveLinks(path: string): string {
  let target = path;
  for (let links = 0; links < LINKS_MAX; links++) {
    try {
      const next = readlinkSync(target);
      target = isAbsolute(next) ? next : join(dirname(target), next);
    } catch {
      return target; // The path is not a symbolic link.
    }
  }
  return target;
}

/**
 * Removes an incomplete file or directory when the process exits, even after a second Ctrl-C. Returns a function that removes it
 * at once.
 */
export function removeOnExit(path: string): () => void {
  const remove = (): void => {
    process.off('exit', remove);
    rmSync(path, { recursive: true, force: true });
  };
  process.on('exit', remove);
  return remove;
}

function openStandardOutput({ out, err }: Context): OutputFile {
  const check = (): void => {
    const why = out.isClosed ? 'the reader has closed the pipe' : out.failure && getErrorMessage(out.failure);
    if (why !== undefined)
      throw new CommandError('storage_failed', `Cannot write to standard output: ${why}`, {
        cause: out.failure,
      });
  };
  return {
    report: err,
    async write(chunk) {
      const hasBufferSpace = out.write(chunk);
      if (!hasBufferSpace && !out.isClosed)
        await Promise.race([out.closed, new Promise<void>((resolve) => out.once('drain', () => resolve()))]);
      check();
    },
    async commit() {
      await out.flush();
      check();
    },
    abort: () => undefined,
  };
}

/** Writes to a pipe or a device. It makes no blocking calls, because Node.js would not handle signals during them. */
class StreamFile implements OutputFile {
  readonly report: CliOutput;
  readonly #path: string;
  readonly #signal: StopSignal;
  #descriptor: number | undefined;

  constructor(path: string, { out }: Context, signal: StopSignal) {
    this.#path = path;
    this.#signal = signal;
    this.report = out;
  }

  async write(chunk: string | Uint8Array): Promise<void> {
    const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
    let rest: Uint8Array = bytes;
    let waitMs = 1;
    // The loop runs even without data, because the reader of a named pipe waits until the pipe is opened.
    while ((rest.length > 0 || this.#descriptor === undefined) && !this.#signal.isStopped) {
      const written = wrapSystemCall('write to', this.#path, () => this.#writeSome(rest));
      rest = rest.subarray(written);
      waitMs = written > 0 ? 1 : Math.min(2 * waitMs, RETRY_MS_MAX);
      if (written === 0) await new Promise<void>((resolve) => void setTimeout(resolve, waitMs));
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
  readonly report: CliOutput;
  readonly #path: string;
  readonly #temporaryPath: string;
  readonly #oldStats: Stats | undefined;
  readonly #remove: () => void;
  readonly #descriptor: number;
  #isOpen = true;

  /** @param old the file that is replaced */
  constructor(path: string, old: Stats | undefined, { out }: Context) {
    this.report = out;
    this.#path = path;
    this.#oldStats = old;
    // The name is unique because two commands may write the same file at the same time.
    this.#temporaryPath = `${path}.part-${crypto.randomUUID().slice(0, 8)}`;
    this.#descriptor = wrapSystemCall('create', path, () => openSync(this.#temporaryPath, 'wx', 0o600));
    this.#remove = removeOnExit(this.#temporaryPath);
  }

  async write(chunk: string | Uint8Array): Promise<void> {
    wrapSystemCall('write', this.#path, () => writeAll(this.#descriptor, chunk));
    // Yielding to the event loop lets it handle signals and sockets.
    await new Promise<void>((resolve) => void setImmediate(resolve));
  }

  async commit(): Promise<void> {
    wrapSystemCall('finish', this.#path, () => {
      if (this.#oldStats !== undefined) copyPermissions(this.#descriptor, this.#oldStats);
      fsyncSync(this.#descriptor);
      closeSync(this.#descriptor);
      this.#isOpen = false;
      try {
        renameSync(this.#temporaryPath, this.#path);
      } catch (error) {
        // A file that is a mount point, as in a container, can be written but not replaced.
        if (getErrorCode(error) !== 'EBUSY') throw error;
        copyFileSync(this.#temporaryPath, this.#path);
      }
    });
  }

  abort(): void {
    if (this.#isOpen) closeSync(this.#descriptor);
    this.#isOpen = false;
    this.#remove();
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
