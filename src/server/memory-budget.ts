/**
 * The memory that all clients of a server may use together. The budget is divided among requests, responses and streams, so that
 * clients that exhaust one part do not block the other parts. admission.ts makes the reservations for each connection.
 */

/** The limits of a server that the budget enforces. `SERVER_LIMITS` in connection.ts describes them. */
interface BudgetLimits {
  readonly memoryBudgetBytes: number;
  readonly evictionMs: number;
}

/** A connection may have this many bytes of unread responses even while others have exhausted the pool. */
export const GUARANTEED_RESPONSE_BYTES = 65_536;
/**
 * A connection may have this many bytes of pending requests even while others have used up the part of the budget for requests.
 * It is enough for the largest request in base64.
 */
const GUARANTEED_REQUEST_BYTES = 4_194_304;
/** The interval at which waiting connections are checked. Sockets emit no event when a client reads in small steps. */
const POLL_MS_MIN = 10;
/** The interval doubles up to this limit while nothing changes, so that stalled clients cost little CPU. */
const POLL_MS_MAX = 160;
/**
 * Before a slow client is evicted to free memory for a watch, the watch waits this many times longer than a request would. A
 * delay does no harm to a watch, because it can read its changes again later.
 */
const STREAM_EVICTION_FACTOR = 5;

/** Counts the bytes of pending requests, and holds the pools for responses. */
export class MemoryBudget {
  /** The pool for responses to single requests. */
  readonly responses: ResponsePool;
  /** The pool for the messages of long-lived calls, such as watches. */
  readonly streams: ResponsePool;
  readonly #bytesMax: number;
  #requestBytes = 0;

  constructor({ memoryBudgetBytes, evictionMs }: BudgetLimits) {
    this.#bytesMax = memoryBudgetBytes;
    // The budget is divided as follows: 1/4 for requests, 3/8 for responses, 3/16 for streams, and the remaining 3/16 for the
    // shares that are guaranteed to each connection.
    this.responses = new ResponsePool((memoryBudgetBytes * 3) / 8, evictionMs);
    this.streams = new ResponsePool((memoryBudgetBytes * 3) / 16, STREAM_EVICTION_FACTOR * evictionMs);
  }

  get usedBytes(): number {
    return this.#requestBytes + this.responses.usedBytes + this.streams.usedBytes;
  }

  /**
   * Whether the server rejects new requests from all clients. It does so when the budget is used up, or when requests alone take
   * three quarters of it. The remaining quarter lets partly received requests complete.
   */
  get isFull(): boolean {
    return this.#requestBytes >= 0.75 * this.#bytesMax || this.usedBytes >= this.#bytesMax;
  }

  /**
   * Reserves memory for a part of a request until {@link release}.
   *
   * @param ownBytes the bytes that the connection holds already
   * @returns false if the bytes do not fit, and the request must be rejected
   */
  reserve(bytes: number, ownBytes = 0): boolean {
    if (this.usedBytes + bytes > this.#bytesMax) return false;
    const isGuaranteed = ownBytes + bytes <= Math.min(GUARANTEED_REQUEST_BYTES, this.#bytesMax / 16);
    if (!isGuaranteed && this.#requestBytes + bytes > this.#bytesMax / 4) return false;
    this.#requestBytes += bytes;
    return true;
  }

  /**
   * Reserves memory for a watch until {@link release}. Watches count against the quarter of the budget that is meant for
   * requests. A watch can stay open indefinitely, so one connection must not take the whole quarter: its watches may hold at most
   * as many bytes as are still free.
   *
   * @param ownBytes the bytes that the connection's watches hold already
   */
  reserveForWatch(bytes: number, ownBytes: number): boolean {
    const freeBytes = this.#bytesMax / 4 - this.#requestBytes;
    return ownBytes + bytes <= Math.max(GUARANTEED_RESPONSE_BYTES, freeBytes) && this.reserve(bytes);
  }

  release(bytes: number): void {
    this.#requestBytes -= bytes;
  }

  /** Evicts clients whose unread responses keep others from being served. The server calls it periodically. */
  check(nowMs: number): void {
    for (const pool of [this.responses, this.streams]) pool.check(nowMs, () => this.isFull);
  }
}

/** The interface through which a pool monitors and controls one connection. */
export interface PooledConnection {
  /** The bytes of responses that the client has not read. */
  readonly unreadBytes: number;
  /** Whether the connection has work that waits for memory or for the client. */
  readonly isWaiting: boolean;
  /** Whether the waiting work is blocked only because other connections have used up the pool. */
  readonly isStarved: boolean;
  /** Measures the unread bytes, and begins the waiting work that fits. */
  poll(): void;
  /** Closes the connection, and frees its memory at once. */
  evict(): void;
}

/**
 * When a periodic check first found the connection to be slow or starved. A time is Infinity while the connection is not in that
 * state.
 */
interface EvictionTimes {
  /** A connection is slow while its unread responses exceed `GUARANTEED_RESPONSE_BYTES`. */
  slowSinceMs: number;
  starvedSinceMs: number;
}

/**
 * Memory for responses. A connection may use at most as many bytes as remain free in the pool. This is the dynamic threshold
 * scheme that network switches use for their shared buffers (Choudhury and Hahne, 1998).
 */
export class ResponsePool {
  usedBytes = 0;
  readonly #bytesMax: number;
  readonly #evictionMs: number;
  /** The connections that use memory or wait for it. */
  readonly #connections: Map<PooledConnection, EvictionTimes> = new Map();
  #isPollScheduled = false;
  #pollMs = POLL_MS_MIN;

  constructor(bytesMax: number, evictionMs: number) {
    this.#bytesMax = bytesMax;
    this.#evictionMs = evictionMs;
  }

  /** Limits a reservation to what the pool can grant, so that even the largest response is sent eventually. */
  clamp(bytes: number): number {
    return Math.min(bytes, 0.75 * this.#bytesMax);
  }

  /** Whether a connection that uses `ownBytes` may reserve `bytes` more. */
  fits(bytes: number, ownBytes: number): boolean {
    return ownBytes + bytes <= Math.max(GUARANTEED_RESPONSE_BYTES, this.#bytesMax - this.usedBytes);
  }

  /** Registers a connection until {@link remove}. While any connection is waiting, the pool polls all of them. */
  add(connection: PooledConnection): void {
    if (!this.#connections.has(connection))
      this.#connections.set(connection, { slowSinceMs: Infinity, starvedSinceMs: Infinity });
    if (!connection.isWaiting || this.#isPollScheduled) return;
    this.#isPollScheduled = true;
    setTimeout(() => this.#pollAll(), this.#pollMs).unref();
  }

  remove(connection: PooledConnection): void {
    this.#connections.delete(connection);
  }

  /** Resets the polling interval after a client has read something, because waiting work may soon fit. */
  pollSooner(): void {
    this.#pollMs = POLL_MS_MIN;
  }

  /** Records that a connection was granted memory and so is not starved, and moves it behind the other waiting connections. */
  markServed(connection: PooledConnection): void {
    this.pollSooner();
    const times = this.#connections.get(connection);
    if (times === undefined) return;
    times.starvedSinceMs = Infinity;
    this.#connections.delete(connection);
    this.#connections.set(connection, times);
  }

  /**
   * Evicts slow connections when memory is short. A connection is evicted only if it has left responses unread for `evictionMs`,
   * and those with the most unread bytes go first. Memory is short if the whole budget is full, or if some connection has been
   * starved for `evictionMs`.
   */
  check(nowMs: number, isFull: () => boolean): void {
    const starvedConnections: PooledConnection[] = [];
    const slowConnections: PooledConnection[] = [];
    for (const [connection, times] of this.#connections) {
      const isSlow = connection.unreadBytes > GUARANTEED_RESPONSE_BYTES;
      times.slowSinceMs = isSlow ? Math.min(times.slowSinceMs, nowMs) : Infinity;
      times.starvedSinceMs = connection.isStarved ? Math.min(times.starvedSinceMs, nowMs) : Infinity;
      if (nowMs - times.slowSinceMs >= this.#evictionMs) slowConnections.push(connection);
      if (nowMs - times.starvedSinceMs >= this.#evictionMs) starvedConnections.push(connection);
    }
    for (const connection of slowConnections.toSorted((a, b) => b.unreadBytes - a.unreadBytes)) {
      if (!isFull() && !starvedConnections.some(({ isStarved }) => isStarved)) return;
      connection.evict();
    }
  }

  #pollAll(): void {
    this.#isPollScheduled = false;
    this.#pollMs = Math.min(2 * this.#pollMs, POLL_MS_MAX);
    for (const connection of Array.from(this.#connections.keys())) connection.poll();
  }
}
