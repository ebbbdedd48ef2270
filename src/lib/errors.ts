/** The kinds of errors. A bug is an assertion (assert.ts), an expected failure has a code, and all others stop the node. */

/**
 * The codes of failed requests. Every code but `unknown` means that the request certainly had no effect. Nodes send a code as its
 * position in this list: new ones come last.
 */
export const ERROR_CODES = [
  'bad_request', // malformed, wrong type, ill-formed UTF-8
  'too_large', // over a named limit
  'not_leader', // sent to a follower that does not forward
  'unavailable', // no leader, never proposed
  'overloaded', // a bounded queue is full; retry later
  'compare_failed', // compare-and-set saw another value, or a lock is lost
  'session_expired', // the session is not in the table any more
  'storage_failed', // the node's disk failed; it serves nothing
  'closed', // the client or the cluster was closed
  'unknown', // the write may or may not have happened
  'already_member', // the node to add is a member already
  'not_member', // the node to change or remove is no member
  'cannot_remove_last_server', // a cluster needs a voter
  'too_many_members', // the cluster has its maximum of members
  'change_pending', // another membership change is in progress; retry later
  'storage_full', // no majority can write: disks are full, or directories were deleted; reads still work
  'paused', // the cluster's virtual time is stopped until its user resumes it
  'other_cluster', // the node belongs to another cluster than the client
  'simulation_incomplete', // a simulation ran out of time before it had tried everything
] as const;

export type ErrorCode = (typeof ERROR_CODES)[number];

/** Whether a value is one of {@link ERROR_CODES}. */
export function isErrorCode(value: unknown): value is ErrorCode {
  return ERROR_CODES.some((code) => code === value);
}

/** An expected failure. Text may change; `code` is the API. */
export class OxideError extends Error {
  override readonly name = 'OxideError';
  readonly code: ErrorCode;

  constructor(code: ErrorCode, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.code = code;
  }
}

/** Whether a request that failed like this certainly had no effect. */
export function hadNoEffect(error: unknown): boolean {
  return error instanceof OxideError && error.code !== 'unknown';
}

/** Refuses a call. @throws OxideError `bad_request` */
export function refuse(why: string): never {
  throw new OxideError('bad_request', why);
}

/** Ignores an expected failure. @throws any other error: it is a bug */
export function unlessExpected(error: unknown): void {
  if (!(error instanceof OxideError)) throw error;
}

/** Data that are invalid or contradict each other. The node stops, names file and offset, and leaves its files alone. */
export class CorruptionError extends Error {
  override readonly name = 'CorruptionError';
}

/**
 * A checksum or the framing of a file proves that the data are not those that were written. Only this error lets a node discard its
 * data and get them again from its peers. Disks fail independently, but invalid data with a valid checksum come from a bug, which
 * may affect all nodes at once.
 */
export class DiskDamageError extends CorruptionError {}

/** A resource that has run out. The disk is intact, and the operation may succeed later. */
export type Shortage = 'space' | 'descriptors' | 'memory';

const SHORTAGES: ReadonlyMap<unknown, Shortage> = new Map([
  ['ENOSPC', 'space'],
  ['EDQUOT', 'space'],
  ['EMFILE', 'descriptors'],
  ['ENFILE', 'descriptors'],
  ['ENOMEM', 'memory'],
  ['EAGAIN', 'memory'],
  ['EINTR', 'memory'],
  // A thread could not be started.
  ['ERR_WORKER_INIT_FAILED', 'descriptors'],
  ['ERR_WORKER_OUT_OF_MEMORY', 'memory'],
]);

/** The shortage that caused an error; undefined for any other failure. */
export function shortageOf(error: unknown): Shortage | undefined {
  return error instanceof StorageError ? shortageOf(error.cause) : SHORTAGES.get(codeOf(error));
}

/** The errors of file systems that cannot sync a directory. With any other error the sync has failed. */
export const CANNOT_SYNC: ReadonlySet<unknown> = new Set(['EINVAL', 'ENOTSUP', 'EOPNOTSUPP', 'ENOSYS']);

/** The file system refused an operation. After a shortage it may work later; any other failure is final. */
export class StorageError extends Error {
  override readonly name = 'StorageError';

  /** Whether a {@link Shortage} was the cause. */
  get isShortage(): boolean {
    return shortageOf(this) !== undefined;
  }
}

/**
 * A failure in the middle of a change that can be neither undone nor repeated. The data on disk are intact: if a {@link Shortage}
 * was the cause, the node continues after a restart.
 */
export class InterruptedError extends StorageError {}

/** Another replica has committed other entries: acknowledged writes are lost. This one stops, and keeps its data. */
export class ContradictionError extends Error {
  override readonly name = 'ContradictionError';
}

/** Runs an operation that must not be retried: any {@link StorageError} becomes final, even after a shortage. */
export function onlyOnce<T>(run: () => T): T {
  try {
    return run();
  } catch (error) {
    throw error instanceof StorageError ? new StorageError(error.message) : error;
  }
}

/* System errors are recognized by their fields: a test runner may create them with another class `Error` than the global one. */

/** The `code` of anything thrown: `ENOENT`, for one. */
export function codeOf(error: unknown): unknown {
  return typeof error === 'object' && error !== null && 'code' in error ? error.code : undefined;
}

/** The `message` of anything thrown. */
export function messageOf(error: unknown): string {
  const hasMessage = typeof error === 'object' && error !== null && 'message' in error;
  return hasMessage ? String(error.message) : String(error);
}
