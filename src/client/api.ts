/** The interface of a client of the store, in this process or elsewhere. */
import type { KeyMetadata } from '../kv/operation.ts';

export interface ClientOptions {
  /**
   * Timeout of a request, counted from when it is sent: a busy client queues requests first. A request that times out fails with
   * `unknown` if it may have written, otherwise with `unavailable`. Default 10 s.
   */
  readonly timeoutMs?: number;
  /** Always send requests to this node instead of the leader. */
  readonly node?: number;
  /** Never retry a write that may have happened: it fails with `unknown`. Default false. */
  readonly atMostOnce?: boolean;
}

/**
 * Keys and values are text (UTF-8) or bytes. Reads return `Buffer`s that share no memory; the `…Text` methods return text.
 */
export type Data = string | Uint8Array;

export interface KeyValue extends KeyMetadata {
  readonly key: Buffer;
  readonly value: Buffer;
}

/** Rows at one revision. `await` returns all of them; `for await` yields them one by one, and fetches them in pages. */
export interface Scan extends Promise<readonly KeyValue[]>, AsyncIterable<KeyValue> {}

export interface SetOptions {
  /**
   * Time to live: the key expires after this time, unless it is set again. Without this option, `set` writes a key that never
   * expires, and `cas` keeps the key's remaining time to live.
   */
  readonly ttlMs?: number;
}

/** A transaction reads one revision of the store, and sees its own writes. It may read up to 128 keys and write up to 128. */
export interface Transaction {
  get(key: Data): Promise<Buffer | undefined>;
  getText(key: Data): Promise<string | undefined>;
  /** All keys with a prefix, in byte order. */
  scan(prefix: Data): Promise<readonly Pick<KeyValue, 'key' | 'value'>[]>;
  set(key: Data, value: Data, options?: SetOptions): void;
  delete(key: Data): void;
}

export interface ScanOptions {
  /** Maximum number of rows. Default: all. */
  readonly limit?: number;
  /** Start after this key, such as the last key of the previous page. The key need not exist. */
  readonly after?: Data;
}

/** A change of a key, as its new row. For a deletion `value` is undefined, and `created` and `version` are 0. */
export interface KeyChange extends Omit<KeyValue, 'value'> {
  readonly value: Buffer | undefined;
  /**
   * The revision of this change. Pass it as `after` to resume a watch. All changes of a transaction share one revision: if you
   * may have seen only some of them, pass `revision - 1`.
   */
  readonly revision: number;
  /** With the option `previous`: the previous value; undefined if the key was absent, or if that value was compacted. */
  readonly previous?: Buffer | undefined;
}

export interface WatchOptions {
  /** Report the changes after this revision. 0: first report all existing keys, oldest first. Default: the current revision. */
  readonly after?: number;
  /** Whether each change includes the previous value. Default false. */
  readonly previous?: boolean;
  /** Aborts the watch: the iteration throws the signal's reason. */
  readonly signal?: AbortSignal;
}

export interface LockOptions {
  /** Time to live of the lock. The client renews it; if the holder dies, the lock expires. Default 10,000; at least 1,000. */
  readonly ttlMs?: number;
  /** Aborts the wait: `lock()` rejects with the signal's reason. The signal has no effect once the lock is held. */
  readonly signal?: AbortSignal;
}

/** A client of the store. Writes happen exactly once, reads are linearizable. Failures are {@link OxideError}s with a code. */
export interface ClusterClient {
  /** @returns the revision of this write, which {@link watch} accepts as `after` */
  set(key: Data, value: Data, options?: SetOptions): Promise<number>;
  get(key: Data): Promise<Buffer | undefined>;
  getText(key: Data): Promise<string | undefined>;
  /** @returns whether the key existed */
  delete(key: Data): Promise<boolean>;
  /**
   * Deletes all keys with this prefix; '' deletes every key. The deletion is atomic up to the limits of one request (200,000 keys,
   * 64 MiB of keys, 1 GiB with their values). More than that is deleted in batches, in key order.
   *
   * @returns the number of deleted keys
   */
  clear(prefix: Data): Promise<number>;
  /** Keys with this prefix in byte order: all of them, or a page. */
  scan(prefix: Data, options?: ScanOptions): Scan;
  /** Compare-and-set: sets `key` if its value is `expected` (null or undefined: if it is absent). @returns whether it did */
  cas(key: Data, expected: Data | null | undefined, value: Data, options?: SetOptions): Promise<boolean>;
  /**
   * All changes of keys with this prefix, from now on or after a revision, in order and exactly once, across failures of nodes
   * and connections. The watch sees every write that this client makes after the call. It ends when the client is closed.
   *
   * @throws OxideError `unavailable` when the next changes were compacted, or `after` is a revision of another store. If `after`
   * is 0 or absent, also when the store is unreachable at the start
   */
  watch(prefix: Data, options?: WatchOptions): AsyncIterable<KeyChange>;
  /**
   * Runs `run`, which reads one revision of the store, and commits its writes atomically. If a key that it read has changed
   * meanwhile, `run` is called again, so it should have no side effects. After a conflict, this client retries its transactions
   * on the same keys one at a time. @returns the result of `run`
   *
   * @throws OxideError `bad_request` when `run` returns without awaiting one of its reads, or when it reads a key in the
   * transaction and writes that key directly through the client. The transaction then writes nothing
   */
  transaction<T>(run: (transaction: Transaction) => T | Promise<T>): Promise<T>;
  /**
   * Adds `by`, by default 1, to the integer that a key holds as text; an absent key counts as 0. The key keeps its time to
   * live. @returns the sum
   *
   * @throws OxideError `bad_request` when the value or the sum is not a safe integer (at most 2^53 - 1)
   */
  increment(key: Data, by?: number): Promise<number>;
  /**
   * Runs `run` while holding the lock `name`, which is a key of the store. Waits while the lock is taken, and while the store is
   * unreachable. The lock is released when `run` ends. If the process dies, the lock expires `ttlMs` after its last renewal.
   * `run` must await all its work: if code that it started uses a client after the release, the process gets a warning.
   *
   * @throws OxideError `bad_request` when `run` requests the same lock again: locks are not reentrant
   */
  lock<T>(name: Data, run: LockCallback<T>, options?: LockOptions): Promise<T>;
  /**
   * Releases the client's locks and aborts their signals. Pending requests fail: writes that were already sent with `unknown`,
   * all others with `closed`. Idempotent.
   */
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
}

/** A committed write: its `revision` in the store, and the `index` of its entry in the Raft log. */
export interface WriteResult {
  readonly revision: number;
  readonly index: number;
}

/** The result of a read: the `revision` of the store, and the `modRevision` that set the value, which is 0 for an absent key. */
export interface ReadResult {
  readonly value: string | undefined;
  readonly revision: number;
  readonly modRevision: number;
}

/** A client that also reports the position of a write in the Raft log, and the revision of a read. */
export interface LogClient extends ClusterClient {
  /** {@link ClusterClient.set}, which also returns the index of the write in the log. */
  write(key: Data, value: Data): Promise<WriteResult>;
  /** {@link ClusterClient.getText}, which also returns revisions. */
  read(key: Data): Promise<ReadResult>;
}

/**
 * The function that runs while a lock is held.
 *
 * @param signal is aborted when the lock may soon be lost. If renewals fail, a third of `ttlMs` is then left to stop the work
 * @param token a fencing token, higher than those of all earlier holders
 * @param store the same client, but once the lock is lost, the store refuses its writes with `compare_failed`
 */
export type LockCallback<T> = (signal: AbortSignal, token: number, store: FencedClient) => T | Promise<T>;

/** The client that a lock's function gets. Its writes also check the lock, so its transactions may use one key fewer. */
export type FencedClient = Omit<ClusterClient, 'lock' | 'close' | typeof Symbol.asyncDispose>;
