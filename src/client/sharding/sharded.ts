/** A client for several clusters, called shards. Each key is on one shard, and transactions may span shards (two-phase.ts). */
import type {
  KeyChange,
  ClusterClient,
  Data,
  FencedClient,
  LockOptions,
  LockCallback,
  Scan,
  ScanOptions,
  SetOptions,
  Transaction,
  WatchOptions,
} from '../api.ts';
import { assert, at, defined } from '../../lib/assert.ts';
import { fromLatin1, getPrefixEnd } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import { type OxideError, throwBadRequest, ignoreExpectedError } from '../../lib/errors.ts';
import { type KeyRange, createPrefixRange, getSingleKey } from '../../lib/key-range.ts';
import { type NoOptions, checkFunction, checkNoOptions } from '../../lib/options.ts';
import { iterateAbortable } from '../abort.ts';
import { type Clock, waitAtMost } from '../clock.ts';
import { buildCasOperation, parseData, buildSetOperation } from '../data.ts';
import { deleteInBatches } from '../delete-range.ts';
import { Locks, warnIfLockEnded } from '../lock.ts';
import { mergeByArrival, mergeSorted } from '../merge.ts';
import { SHARDED_KEY_RULES, isValidShardedKey, excludeReservedKeys } from './reserved-keys.ts';
import { rethrow } from '../rethrow.ts';
import { PagedScan, type StoreScan, flattenPages, captureScanArguments } from '../scan.ts';
import { discoverShards } from './shard-ids.ts';
import { StoreClient } from '../store-client.ts';
import { type Attempt, type Committed, type TransactionHost, prepareIncrement } from '../transaction.ts';
import { TwoPhaseCommit } from './two-phase.ts';
import { checkWatch } from '../watch.ts';

/** How often each client sweeps the locks and records of dead clients. */
const SWEEP_MS = 300_000;
/** How often a client with a watch looks for committed transactions that their clients have not finished. */
const APPLY_COMMITTED_MS = 1000;
const CLOSE_MS_MAX = 1000;
/** The text in the first braces of a key decides its shard. */
const TAG = /^[^{]*\{([^}]+)\}/;

/**
 * Combines the clients of several clusters into one sharded client. Closing it closes them too. While some clusters are down, the
 * keys on the others stay available. Keys that contain the same `{tag}` are on the same shard.
 *
 * @param clients one for each cluster, in any order, from `cluster.client()` or `connect()`
 * @throws OxideError `bad_request` for fewer than two clients. The first request also fails with `bad_request` if the clusters
 * are neither empty nor the shards of one store
 * @example
 * import { connect, sharded } from 'oxide-kv/client';
 *
 * const client = sharded([await connect('10.0.0.1:9001'), await connect('10.0.0.2:9001')]);
 * await client.set('user/{42}/name', 'Ada');
 */
export function sharded(clients: readonly ClusterClient[]): ClusterClient {
  const stores = checkStoreClients(clients);
  if (stores.length < 2)
    throwBadRequest('sharded() takes two clients or more, from cluster.client() or connect()');
  return new ShardedClient(stores);
}

/** Narrows the type of the clients. @throws OxideError `bad_request` for a client that this package did not create */
export function checkStoreClients(clients: readonly ClusterClient[]): readonly StoreClient[] {
  return clients.map((client) =>
    client instanceof StoreClient
      ? client
      : throwBadRequest('Each shard must be a client from cluster.client() or connect()'),
  );
}

/** The clients of all shards, and the two-phase commit protocol that spans them. */
class Shards {
  readonly clients: readonly StoreClient[];
  readonly clock: Clock;
  readonly protocol: TwoPhaseCommit;
  /** The shards in order of their numbers; empty before `open`. A shard that has not responded yet has a placeholder. */
  readonly #hosts: Map<number, TransactionHost> = new Map();
  /** The discovery of the shards that is in progress. All concurrent calls share it. */
  #discovery: Promise<ReadonlyMap<number, StoreClient | OxideError>> | undefined;
  /** The number of watches that wait for their next change. */
  #waitingWatches = 0;
  /** Whether the timer of {@link settleWhile} is running. */
  #isTimerScheduled = false;
  /** The shards on which the last {@link TwoPhaseCommit.applyOnAllShards} has not returned yet. */
  readonly #applyingShards: Set<number> = new Set();

  constructor(clients: readonly StoreClient[]) {
    this.clients = clients;
    this.clock = at(clients, 0).clock;
    const findShard = (range: KeyRange): number => {
      const [shard, second] = this.listShards(range);
      return shard !== undefined && second === undefined
        ? shard
        : throwBadRequest(
            'In a transaction over shards, scan() needs a prefix that contains a complete {tag}',
          );
    };
    this.protocol = new TwoPhaseCommit(this.#hosts, { findShard, clock: this.clock });
  }

  /** Checks before the first request that the clusters belong together. The shards that hold `range` must be reachable. */
  async open(range?: KeyRange): Promise<this> {
    if (this.#hosts.size === 0) await this.#discover();
    for (const shard of range === undefined ? [] : this.listShards(range))
      if (!(this.#hosts.get(shard) instanceof StoreClient)) await this.#connectShard(shard);
    return this;
  }

  #discover(): Promise<ReadonlyMap<number, StoreClient | OxideError>> {
    const discover = async (): Promise<ReadonlyMap<number, StoreClient | OxideError>> => {
      const found = await discoverShards(this.clients, this.clock);
      for (const [shard, store] of found) {
        if (store instanceof StoreClient) this.#hosts.set(shard, store);
        else if (!this.#hosts.has(shard)) this.#hosts.set(shard, this.#createPlaceholder(shard));
      }
      return found;
    };
    this.#discovery ??= discover().finally(() => (this.#discovery = undefined));
    return this.#discovery.catch(rethrow);
  }

  /**
   * Creates the placeholder for an unreachable shard. Another cluster may come up at its address, so each use checks all clusters
   * again.
   */
  #createPlaceholder(shard: number): TransactionHost {
    return {
      query: async (query) => (await this.#connectShard(shard)).query(query),
      operate: async (operation) => (await this.#connectShard(shard)).operate(operation),
    };
  }

  /** @throws OxideError if the shard is unreachable */
  async #connectShard(shard: number): Promise<StoreClient> {
    const found = defined((await this.#discover()).get(shard), 'shard');
    return found instanceof StoreClient ? found : rethrow(found);
  }

  /**
   * Finishes committed transactions at intervals, as long as a watch waits for `next`. If a client dies after its decision, its writes
   * stay in their locks until another client applies them, and a watch would not see them. All watches share one timer.
   */
  settleWhile<T>(next: Promise<T>): Promise<T> {
    this.#waitingWatches += 1;
    if (!this.#isTimerScheduled) this.#scheduleApplyCommitted();
    return next.finally(() => (this.#waitingWatches -= 1));
  }

  #scheduleApplyCommitted(): void {
    this.#isTimerScheduled = true;
    const applyOnAllShards = (): void => {
      stop();
      this.#isTimerScheduled = false;
      for (const [shard, host] of this.#hosts)
        if (host instanceof StoreClient) void this.#applyCommitted(shard);
      if (this.#waitingWatches > 0) this.#scheduleApplyCommitted();
    };
    const stop = this.clock.every(APPLY_COMMITTED_MS, applyOnAllShards, false);
  }

  async #applyCommitted(shard: number): Promise<void> {
    if (this.#applyingShards.has(shard)) return;
    this.#applyingShards.add(shard);
    await this.protocol.settle(shard, excludeReservedKeys(createPrefixRange(''))).catch(ignoreExpectedError);
    this.#applyingShards.delete(shard);
  }

  /** Returns the client of a shard, which must have responded before. */
  getClient(shard: number): StoreClient {
    const host = this.#hosts.get(shard);
    assert(host instanceof StoreClient, 'Expected a shard that has responded');
    return host;
  }

  /** Lists the shards that may hold keys of a range. @throws OxideError `bad_request` for reserved keys */
  listShards(range: KeyRange): readonly number[] {
    const { start, end } = range;
    const key = getSingleKey(range);
    if (key === undefined ? start.startsWith('\0') : !isValidShardedKey(key)) rejectKey();
    const [taggedPrefix = '', tag] = TAG.exec(start) ?? [];
    const isWithinOneTag = end !== undefined && end <= (getPrefixEnd(taggedPrefix) ?? '');
    const routingKey = isWithinOneTag ? tag : key;
    const shardNumbers = [...this.#hosts.keys()];
    return routingKey === undefined
      ? shardNumbers
      : [at(shardNumbers, crc32(fromLatin1(routingKey)) % shardNumbers.length)];
  }
}

/** The held lock on which the writes of a fenced client depend. */
interface Fence {
  readonly key: string;
  readonly token: number;
  readonly lose: () => OxideError;
}

/** Reads and writes keys. With a fence, writes take effect only while the lock is held. */
class ShardedKeys implements FencedClient {
  readonly #shards: Shards;
  readonly #fence: Fence | undefined;

  constructor(shards: Shards, fence?: Fence) {
    this.#shards = shards;
    this.#fence = fence;
  }

  /* Arguments are validated and copied at the call, so that a retry does not see later changes to the caller's buffers. */

  async set(key: Data, value: Data, options?: SetOptions): Promise<number> {
    const put = buildSetOperation(parseShardedKey(key), value, options);
    return (await this.#transact((tx) => tx.put(put))).revision;
  }

  async get(key: Data, options?: NoOptions): Promise<Buffer | undefined> {
    checkNoOptions('get()', options);
    const name = parseShardedKey(key);
    return this.#run((tx) => tx.get(name));
  }

  async getText(key: Data, options?: NoOptions): Promise<string | undefined> {
    checkNoOptions('getText()', options);
    const name = parseShardedKey(key);
    return this.#run((tx) => tx.getText(name));
  }

  async delete(key: Data, options?: NoOptions): Promise<boolean> {
    checkNoOptions('delete()', options);
    const name = parseShardedKey(key);
    return this.#run(async (tx) => {
      const exists = (await tx.get(name)) !== undefined;
      if (exists) tx.delete(name);
      return exists;
    });
  }

  async cas(
    key: Data,
    expected: Data | null | undefined,
    value: Data,
    options?: SetOptions,
  ): Promise<boolean> {
    const put = buildCasOperation(parseShardedKey(key), expected, value, options);
    return this.#run((tx) => tx.cas(put));
  }

  async increment(key: Data, by = 1, options?: NoOptions): Promise<number> {
    return this.#run(prepareIncrement(parseShardedKey(key), by, options));
  }

  async transaction<T>(run: (tx: Transaction) => T | Promise<T>, options?: NoOptions): Promise<T> {
    checkNoOptions('transaction()', options);
    checkFunction('transaction()', run);
    return this.#run(run);
  }

  async #run<T>(run: (tx: Attempt) => T | Promise<T>): Promise<T> {
    return (await this.#transact(run)).value;
  }

  async #transact<T>(run: (tx: Attempt) => T | Promise<T>): Promise<Committed<T>> {
    warnIfLockEnded();
    const fence = this.#fence;
    const { protocol } = await this.#shards.open();
    return protocol.transact(async (tx) => {
      const value = await run(tx);
      if (fence !== undefined && tx.hasWrites && (await tx.readModRevision(fence.key)) !== fence.token)
        throw fence.lose();
      return value;
    });
  }

  async clear(prefix: Data, options?: NoOptions): Promise<number> {
    warnIfLockEnded();
    checkNoOptions('clear()', options);
    const range = excludeReservedKeys(createPrefixRange(parseData(prefix, 'prefix')));
    if (this.#fence !== undefined)
      throwBadRequest('A sharded client cannot clear() within a lock: delete keys in transactions');
    const deletion = { kind: 'deleteRange', range, prevKv: false } as const;
    this.#shards.protocol.checkNoSelfConflict(deletion);
    const shards = await this.#shards.open();
    const deletedCounts = shards.listShards(range).map((shard) =>
      deleteInBatches(
        range,
        (query) => shards.getClient(shard).query(query),
        async (batch) => {
          const result = await shards.protocol.write(shard, batch, { ...deletion, range: batch });
          return result.kind === 'deleteRange' ? result.deleted : 0;
        },
      ),
    );
    return (await Promise.all(deletedCounts)).reduce((sum, count) => sum + count, 0);
  }

  scan(prefix: Data, options: ScanOptions = {}): Scan {
    warnIfLockEnded();
    const getArguments = captureScanArguments(prefix, options);
    const startShardScans = (): ReturnType<ShardedKeys['scans']> =>
      this.scans(getArguments().range, getArguments().limit);
    return new PagedScan(async function* merged() {
      let remainingCount = getArguments().limit ?? Infinity;
      for await (const keyValue of mergeSorted(
        (await startShardScans()).map(({ pages }) => flattenPages(pages)),
        ({ key }) => key,
      )) {
        yield { revision: 0, rows: [keyValue] };
        if (--remainingCount === 0) return;
      }
    });
  }

  /**
   * Starts one scan per shard (see {@link StoreClient.startShardScans}), after applying the committed transactions that still lock these
   * keys.
   */
  async scans(requestedRange: KeyRange, limit?: number): Promise<readonly StoreScan[]> {
    const range = excludeReservedKeys(requestedRange);
    const shards = await this.#shards.open(range);
    const scans = shards.listShards(range).map(async (shard) => {
      await shards.protocol.settle(shard, range);
      return shards.getClient(shard).scans(range, limit);
    });
    return (await Promise.all(scans)).flat();
  }

  watch(prefix: Data, options: WatchOptions = {}): AsyncIterable<KeyChange> {
    const begin = async (): Promise<readonly AsyncIterator<KeyChange>[]> => {
      checkWatch(options);
      const name = parseData(prefix, 'prefix');
      const [start, range] = [fromLatin1(name), excludeReservedKeys(createPrefixRange(name))];
      const shardNumbers = (await this.#shards.open(range)).listShards(range);
      if (shardNumbers.length > 1 && (options.after ?? 0) !== 0)
        throwBadRequest(
          'watch() over shards can resume after a revision only if the prefix contains a complete {tag}',
        );
      return shardNumbers.map((shard) =>
        this.#shards.getClient(shard).watch(start, options)[Symbol.asyncIterator](),
      );
    };
    const changes = mergeByArrival(begin(), ({ key }) => key[0] !== 0);
    const applyingIterator: AsyncIterableIterator<KeyChange> = {
      ...changes,
      next: () => this.#shards.settleWhile(changes.next()),
    };
    return iterateAbortable(options, applyingIterator);
  }
}

/** The client that {@link sharded} returns. */
export class ShardedClient extends ShardedKeys implements ClusterClient {
  readonly #shards: Shards;
  readonly #locks: Locks;
  readonly #stopSweepTimer: () => void;

  constructor(clients: readonly StoreClient[]) {
    const shards = new Shards(clients);
    super(shards);
    const { protocol, clock } = shards;
    this.#shards = shards;
    this.#locks = new Locks({
      operate: async (txn) => {
        const { range } = at(txn.compares, 0);
        const shard = at((await shards.open(range)).listShards(range), 0);
        return protocol.write(shard, range, txn);
      },
      subscribe: (request) => shards.getClient(at(shards.listShards(request.range), 0)).subscribe(request),
      createFencedClient: (key, token, markLockLost) =>
        new ShardedKeys(shards, { key, token, lose: markLockLost }),
      clock,
    });
    this.#stopSweepTimer = clock.every(SWEEP_MS, () => void this.sweep().catch(ignoreExpectedError), false);
  }

  /** Checks now that the clusters belong together. @throws OxideError `bad_request` if they do not */
  async open(): Promise<void> {
    await this.#shards.open();
  }

  /** Resolves the transactions that dead clients left behind. The client also does this every few minutes. */
  async sweep(): Promise<void> {
    await (await this.#shards.open()).protocol.sweep();
  }

  lock<T>(name: Data, run: LockCallback<T>, options: LockOptions = {}): Promise<T> {
    return this.#locks.hold(name, run, options);
  }

  async close(): Promise<void> {
    this.#stopSweepTimer();
    await this.#locks.close();
    // If this times out, other clients resolve the remaining locks.
    await waitAtMost(CLOSE_MS_MAX, this.#shards.protocol.close());
    await Promise.all(this.#shards.clients.map((client) => client.close()));
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}

/** Validates and copies a key. @throws OxideError `bad_request` if a sharded store does not allow the key */
function parseShardedKey(data: Data): Uint8Array {
  const key = parseData(data, 'key');
  return isValidShardedKey(key) ? fromLatin1(key) : rejectKey();
}

function rejectKey(): never {
  throwBadRequest(`Cannot use this key: ${SHARDED_KEY_RULES}`);
}
