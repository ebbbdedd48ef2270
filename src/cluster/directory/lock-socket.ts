/** Unix sockets that show whether a process is alive. The process listens, and others try to connect. */

import { existsSync, symlinkSync } from 'node:fs';
import { type Server, connect, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { resolve } from 'node:path';
import { clearTimeout, setTimeout } from 'node:timers';
import { TEMPORARY_PREFIX, makeTemporaryDirectory, removeTemporaryDirectory } from './temporary-directory.ts';

/**
 * The longest portable socket path (macOS allows 104 bytes including the terminating zero, and Linux 108). Node.js
 * truncates longer paths.
 */
const PATH_BYTES_MAX = 103;
/**
 * POSIX requires this directory. It holds the symbolic link if the user's temporary directory is missing or has a long
 * path.
 */
const SHORT_DIRECTORY = '/tmp';
/**
 * How long a probe waits for a live process to respond. The timeout is long because many short probes would fill the
 * listen backlog of a stopped process. macOS would then refuse connections, and the process would appear to be dead.
 */
const PROBE_TIMEOUT_MS = 3000;

/**
 * The result of connecting to a holder:
 *
 * - `held`: the process has confirmed that it holds the lock.
 * - `unconfirmed`: the kernel accepted the connection, but the process did not confirm. It may be busy, stopped or
 *   exiting.
 * - `dead`: no process on this machine listens on the socket.
 * - `gone`: the file no longer exists.
 * - `unknown`: the connection failed for another reason, such as missing permission.
 */
export type ProbeResult = 'held' | 'unconfirmed' | 'dead' | 'gone' | 'unknown';

const RESULT_BY_ERROR_CODE: Readonly<Record<string, ProbeResult>> = {
  ECONNREFUSED: 'dead',
  // macOS reports this for a file that is not a socket, as in some copies of a directory.
  ENOTSOCK: 'dead',
  ENOENT: 'gone',
  // The backlog is full, because the process does not accept connections.
  EAGAIN: 'unconfirmed',
  // The process has exited or stopped listening meanwhile, which the next attempt will show.
  ECONNRESET: 'unconfirmed',
  EPIPE: 'unconfirmed',
};

/**
 * Listens on a new socket, which does not keep the process alive. `isHeld` tells whether to confirm that the lock is
 * held.
 */
export async function listenAt(path: string, isHeld: () => boolean): Promise<Server> {
  const server = createServer((socket) => {
    socket.on('error', () => undefined);
    socket.unref().end(isHeld() ? '1' : '');
  });

  await new Promise<void>((resolveListening, reject) => {
    server.once('error', reject);
    // Without `exclusive`, the primary process of node:cluster would listen on behalf of its worker, and outlive it.
    server.listen({ path, exclusive: true }, resolveListening);
  });
  return server.unref();
}

/** Connects to the socket at `path` to see whether a process listens. */
export async function probe(path: string): Promise<ProbeResult> {
  const tryConnect = (address: string): Promise<ProbeResult> =>
    new Promise((resolveProbe) => {
      let result: ProbeResult = 'unconfirmed';
      const socket = connect(address);
      const timer = setTimeout(() => socket.destroy(), PROBE_TIMEOUT_MS);

      socket.on('data', () => {
        result = 'held';
        socket.destroy();
      });
      socket.on('error', (error) => {
        result = ('code' in error ? RESULT_BY_ERROR_CODE[String(error.code)] : undefined) ?? 'unknown';
      });
      socket.on('close', () => {
        clearTimeout(timer);
        resolveProbe(result);
      });
    });

  return await withShortPath(path, 0, tryConnect);
}

/**
 * Calls `run` with a path to `target` that is short enough for a socket, even with `suffixBytes` more bytes appended.
 * If necessary, the path leads through a temporary symbolic link.
 */
export async function withShortPath<T>(
  target: string,
  suffixBytes: number,
  run: (path: string) => Promise<T>,
): Promise<T> {
  const isShort = (path: string): boolean => Buffer.byteLength(path) + suffixBytes <= PATH_BYTES_MAX;
  if (isShort(target)) return await run(target);

  const isTmpdirUsable = existsSync(tmpdir()) && isShort(resolve(tmpdir(), `${TEMPORARY_PREFIX}XXXXXX/to`));
  const linkDirectory = makeTemporaryDirectory(isTmpdirUsable ? tmpdir() : SHORT_DIRECTORY);
  try {
    symlinkSync(resolve(target), `${linkDirectory}/to`);
    return await run(`${linkDirectory}/to`);
  } finally {
    removeTemporaryDirectory(linkDirectory);
  }
}
