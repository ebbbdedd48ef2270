/** Defines the error that is thrown when a node fails to start. */

import { CorruptionError, OxideError, StorageError } from '../lib/errors.ts';

/**
 * The node could not be started, for example because its directory is in use, its port is taken, or its data is
 * damaged.
 */
export class StartError extends Error {
  override readonly name = 'StartError';
  /** The system's code (`EADDRINUSE`) or the name of the error's class (`CorruptionError`). */
  readonly code: string;

  constructor(code: string, message: string) {
    super(message);
    this.code = code;
  }
}

/** A client port is taken or blocked, and only `strict` keeps the cluster from moving to other ports. */
export class BlockedPortError extends OxideError {}

/** A store was to begin on a disk that cannot make it durable. Trying again does not help. */
export class UnsafeDiskError extends OxideError {}

/**
 * Converts a storage error into a {@link StartError}, so that callers get the same error whether the start failed in
 * the supervisor or in the node's thread.
 */
export function toStartError(error: unknown): unknown {
  if (!(error instanceof StorageError || error instanceof CorruptionError)) return error;
  return new StartError(error.name, error.message);
}
