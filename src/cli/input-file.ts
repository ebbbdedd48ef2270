/**
 * Lets a command read its input more than once. A file is read again by name, and the content of a pipe is buffered.
 */
import { createReadStream, existsSync, statSync } from 'node:fs';
import { getErrorMessage } from '../lib/errors.ts';
import type { Context } from './command.ts';
import { readAll } from './context.ts';
import { CommandError, UsageError } from './failure.ts';

const STREAM_BYTES_MAX = 1_073_741_824;

/** Buffers standard input (`-`) or a pipe. Returns undefined for a regular file, which can be read again. */
export async function readIfStream(path: string, action: string, context: Context): Promise<Uint8Array | undefined> {
  if (path === '-') return await context.readStdin(STREAM_BYTES_MAX);
  try {
    return statSync(path).isFile() ? undefined : await readAll(createReadStream(path), STREAM_BYTES_MAX);
  } catch (error) {
    throw new CommandError('bad_request', `Cannot ${action}: ${getErrorMessage(error)}`, { cause: error });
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
