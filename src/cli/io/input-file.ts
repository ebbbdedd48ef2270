/**
 * Lets a command read its input more than once. A file is read again by name, and the content of a pipe is buffered.
 */

import { constants, createReadStream, existsSync, openSync, statSync } from 'node:fs';
import { Socket } from 'node:net';
import { dirname } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { concatBytes } from '../../lib/bytes.ts';
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import type { Context } from '../command.ts';
import { CommandError, UsageError } from '../failure.ts';

const STREAM_BYTES_MAX = 1_073_741_824;
const CHUNK_BYTES = 65_536;

/** Reads a stream to its end. Rejects with `too_large` as soon as it exceeds `bytesMax`. */
export async function readAll(stream: AsyncIterable<unknown>, bytesMax: number): Promise<Uint8Array> {
  const parts: Uint8Array[] = [];
  let totalBytes = 0;
  for await (const chunk of stream) {
    const part = chunk instanceof Uint8Array ? chunk : Buffer.from(String(chunk));
    totalBytes += part.length;
    if (totalBytes > bytesMax) throw new OxideError('too_large', `The input is longer than ${bytesMax} bytes`);
    parts.push(part);
  }
  return concatBytes(parts);
}

/** Buffers standard input (`-`) or a pipe. Returns undefined for a regular file, which can be read again. */
export async function readIfStream(path: string, action: string, context: Context): Promise<Uint8Array | undefined> {
  if (path === '-') return await context.readStdin(STREAM_BYTES_MAX);
  try {
    const stats = statSync(path);
    if (stats.isFile()) return undefined;
    return await readAll(stats.isFIFO() ? openPipe(path) : createReadStream(path), STREAM_BYTES_MAX);
  } catch (error) {
    throw new CommandError('bad_request', `Cannot ${action}: ${getErrorMessage(error)}`, { cause: error });
  }
}

/**
 * Opens a pipe so that no thread blocks on it, because the process could not exit until the writer sends more. Only
 * Linux is known to report the end of a named pipe to the event loop.
 */
function openPipe(path: string): AsyncIterable<unknown> {
  if (process.platform !== 'linux') return createReadStream(path);
  return new Socket({ fd: openSync(path, constants.O_RDONLY | constants.O_NONBLOCK), writable: false });
}

/** Yields the content of a file, or else `pipedBytes`, which {@link readIfStream} has returned for it. */
export async function* readChunks(
  path: string,
  pipedBytes: Uint8Array | undefined,
  action: string,
): AsyncGenerator<Uint8Array> {
  if (pipedBytes === undefined) {
    try {
      for await (const chunk of createReadStream(path)) {
        const bytes: unknown = chunk;
        if (bytes instanceof Uint8Array) yield bytes;
      }
    } catch (error) {
      throw new CommandError('bad_request', `Cannot ${action}: ${getErrorMessage(error)}`, { cause: error });
    }
  } else {
    // A signal is handled only between two turns of the event loop.
    for (let offset = 0; offset < pipedBytes.length; offset += CHUNK_BYTES) {
      await yieldToEventLoop();
      yield pipedBytes.subarray(offset, offset + CHUNK_BYTES);
    }
  }
}

/**
 * Throws a {@link UsageError} if `path` is a directory. The system's error would come late, and often without the path.
 */
export function rejectDirectory(path: string, hint = ''): void {
  if (path !== '-' && existsSync(path) && statSync(path).isDirectory()) {
    throw new UsageError(`"${path}" is a directory, not a file`, hint);
  }
}

/**
 * Returns whether a message may quote the name of a file that could not be read. A key or a secret that was given in
 * place of its file can look like anything, so the text must show that it is a path: it exists, it names a directory
 * that exists, or it has the extension of a PEM file.
 */
export function isEvidentPath(text: string): boolean {
  const directory = dirname(text);
  const hasKnownDirectory = /\w/.test(directory) && existsSync(directory);
  return existsSync(text) || hasKnownDirectory || /^[\w./-]+\.(?:pem|crt|key)$/.test(text);
}
