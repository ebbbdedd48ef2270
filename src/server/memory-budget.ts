/**
 * The memory that all clients of a server may use together. The budget is divided among requests, responses and streams, so that
 * clients that exhaust one part do not block the other parts. admission.ts makes the reservations for each connection.
 */

/** The limits of a server that the budget enforces. `SERVER_LIMITS` in connection.ts describes them. */
interface BudgetLimits {
  readonly clientsBytesMax: number;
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
 * A watch loses nothing by waiting. So before another client is evicted to free memory, a watch waits this many times longer than
 * a request does.
 */
const STREAM_EVICTION_FACTOR = 5;

/** Counts the bytes of pending requests, and holds the pools for responses. */
export class MemoryBudget {
  /** The pool for responses to single requests. */
  readonly responses: ResponsePool;
  /** The pool for the messages of open-ended calls, such as watches. */
  readonly streams: ResponsePool;
  readonly #bytesMax: number;
  #requestBytes = 0;

  constructor({ clientsBytesMax, evictionMs }: BudgetLimits) {
    this.#bytesMax = clientsBytesMax;
    // The budget is divided as follows: 1/4 for requests, 3/8 for responses, 3/16 for streams, and the remaining 3/16 for the
    // shares that are guaranteed to each connection.
    this.responses = new ResponsePool((clientsBytesMax * 3) / 8, evictionMs);
    this.streams = new ResponsePool((clientsBytesMax * 3) / 16, STREAM_EVICTION_FACTOR * evictionMs);
  }

  get usedBytes(): number {
    return this.#requestBytes + this.responses.usedBytes + this.streams.usedBytes;
  }

  /**
   * Whether the server rejects new requests of all clients. It does so as soon as requests take three quarters of the whole
   * budget, which leaves memory for partly received requests to complete.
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
   * requests. They can stay open indefinitely, so a connection's watches may use only as much of that quarter as remains free.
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

/** One connection, as its pool sees it. */
export interface PoolMember {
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
 * For each of two states, the time of the periodic check that first saw the member in that state. The time is Infinity while the
 * member is not in the state.
 */
interface MemberTimes {
  /** A member is behind while its unread responses exceed the guaranteed share. */
  behindSinceMs: number;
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
  /** The members that use memory or wait for it. */
  readonly #members: Map<PoolMember, MemberTimes> = new Map();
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

  /** Registers a member until {@link remove}. While any member is waiting, the pool polls all members. */
  add(member: PoolMember): void {
    if (!this.#members.has(member)) this.#members.set(member, { behindSinceMs: Infinity, starvedSinceMs: Infinity });
    if (!member.isWaiting || this.#isPollScheduled) return;
    this.#isPollScheduled = true;
    setTimeout(() => this.#pollAll(), this.#pollMs).unref();
  }

  remove(member: PoolMember): void {
    this.#members.delete(member);
  }

  /** Resets the polling interval after a client has read something, because waiting work may soon fit. */
  pollSooner(): void {
    this.#pollMs = POLL_MS_MIN;
  }

  /** Records that a member was granted memory and so is not starved, and moves it behind the other waiting members. */
  markServed(member: PoolMember): void {
    this.pollSooner();
    const times = this.#members.get(member);
    if (times === undefined) return;
    times.starvedSinceMs = Infinity;
    this.#members.delete(member);
    this.#members.set(member, times);
  }

  /**
   * If a member has been starved for `evictionMs`, or the whole budget is full, evicts the members that have left responses
   * unread for `evictionMs`. Those with the most unread bytes go first.
   */
  check(nowMs: number, isFull: () => boolean): void {
    const starvedMembers: PoolMember[] = [];
    const slowMembers: PoolMember[] = [];
    for (const [member, times] of this.#members) {
      const isBehind = member.unreadBytes > GUARANTEED_RESPONSE_BYTES;
      times.behindSinceMs = isBehind ? Math.min(times.behindSinceMs, nowMs) : Infinity;
      times.starvedSinceMs = member.isStarved ? Math.min(times.starvedSinceMs, nowMs) : Infinity;
      if (nowMs - times.behindSinceMs >= this.#evictionMs) slowMembers.push(member);
      if (nowMs - times.starvedSinceMs >= this.#evictionMs) starvedMembers.push(member);
    }
    for (const member of slowMembers.toSorted((a, b) => b.unreadBytes - a.unreadBytes)) {
      if (!isFull() && !starvedMembers.some(({ isStarved }) => isStarved)) return;
      member.evict();
    }
  }

  #pollAll(): void {
    this.#isPollScheduled = false;
    this.#pollMs = Math.min(2 * this.#pollMs, POLL_MS_MAX);
    for (const member of Array.from(this.#members.keys())) member.poll();
  }
}
