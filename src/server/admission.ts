/**
 * Admission control (back-pressure) for one connection of any protocol. A response is encoded in parts, and memory is reserved
 * before each part. A part is one result from the node, one page of a list, or one batch of changes. If a part does not fit in
 * memory, it is dropped and is read from the node again when memory is available. The result of a write cannot be read again, so
 * it is kept unencoded until it fits.
 */
import { type HistoryPosition, type Operation, RANGE_BYTES_MAX } from '../kv/operation.ts';
import { Deque } from '../lib/deque.ts';
import {
  ENDED_WATCH,
  NO_MEMORY,
  type NodeService,
  type Reply,
  type Request,
  type SubmitOptions,
  type Watch,
  type WatchEvent,
  type WatchRequest,
  createErrorReply,
} from '../net/protocol.ts';
import { decodeWriteOperation } from '../net/request-kinds.ts';
import type { ServerLimits } from './connection.ts';
import { GUARANTEED_RESPONSE_BYTES, MemoryBudget, type PooledConnection, type ResponsePool } from './memory-budget.ts';
import { estimateMaxResultBytes, measureReply } from './response-bytes.ts';

/** The overhead of each chunk of a request or response, which is a separate buffer. */
const CHUNK_OVERHEAD_BYTES = 256;
/**
 * Each write reserves memory for its result. After a result that is smaller than expected, the next reservation shrinks by this
 * factor.
 */
const RESERVATION_DECAY = 7 / 8;
/** The error code is `unknown`, because clients do not retry after it, and this write must not be repeated. */
const RESULT_DROPPED = createErrorReply(
  'unknown',
  'The write was applied, but the node has no memory for its result: send fewer writes with large results at once',
);
/** The memory that an open watch takes in the server and in the node, not counting the keys that bound its range. */
const WATCH_BYTES = 1024;
const TOO_MANY_WATCHES = createErrorReply(
  'overloaded',
  'The node has no memory for more watches on this connection: cancel some, or watch a prefix',
);

interface OpenStream {
  readonly unsentBytes: number;
}

/**
 * A request for memory, like the permit of a semaphore. It is granted when there is memory for the response, and the work then
 * begins.
 */
export class Permit {
  /** Begins the work. */
  readonly onGranted: () => void;
  /** The bytes of keys and values for which memory is reserved when the work begins. */
  readonly bytes: number;
  /** The unused part of that reservation. Only {@link AdmissionController} changes this field. */
  reservedBytes = 0;
  /** Whether the work has begun and is not finished yet. Only {@link AdmissionController} changes this field. */
  isGranted = false;

  constructor(onGranted: () => void, bytes = 0) {
    this.onGranted = onGranted;
    this.bytes = bytes;
  }
}

/** Wraps a watch of the node, and releases the memory that was reserved for the watch when it is canceled. */
class BudgetedWatch implements Watch {
  readonly #source: Watch;
  readonly #release: () => void;

  constructor(source: Watch, release: () => void) {
    this.#source = source;
    this.#release = release;
  }

  get revision(): number {
    return this.#source.revision;
  }

  requestMore(from?: HistoryPosition): void {
    this.#source.requestMore(from);
  }

  cancel(): void {
    this.#release();
    this.#source.cancel();
  }
}

/** The connection whose work is subject to admission control. */
export interface AdmittedConnection {
  /** Measures the responses that the client has not read. */
  readonly unsentBytes: () => number;
  /** Closes the connection at once. */
  readonly destroy: () => void;
  /** The number of bytes that one byte of a key or value can take in an encoded response. Default: 1. */
  readonly encodingExpansionFactor?: number;
}

/**
 * Holds one connection's admission controllers, one for ordinary requests and one for streams. It also accounts for the memory of
 * the requests themselves.
 */
export class ConnectionAdmission {
  readonly limits: ServerLimits;
  /** All clients of the server share this budget. */
  readonly budget: MemoryBudget;
  readonly requests: AdmissionController;
  /**
   * Admits long-lived calls, such as watches. Their unread responses count only in this controller, so that a slow watch does not
   * delay ordinary requests.
   */
  readonly streams: AdmissionController;
  readonly #openStreams: Set<OpenStream> = new Set();
  #reservedBytes = 0;

  /** @param budget the memory budget that all clients share; by default, the connection gets its own */
  constructor(limits: ServerLimits, connection: AdmittedConnection, budget: MemoryBudget = new MemoryBudget(limits)) {
    this.limits = limits;
    this.budget = budget;
    const measureStreams = (): number => {
      let bytes = 0;
      for (const stream of this.#openStreams) bytes += stream.unsentBytes;
      return bytes;
    };
    const measureResponses = (): number => Math.max(0, connection.unsentBytes() - measureStreams());
    const destroy = (): void => {
      this.close();
      connection.destroy();
    };
    this.requests = new AdmissionController(
      limits,
      { ...connection, destroy, unsentBytes: measureResponses },
      budget,
      'responses',
    );
    this.streams = new AdmissionController(
      limits,
      { ...connection, destroy, unsentBytes: measureStreams },
      budget,
      'streams',
    );
  }

  /** Registers a long-lived call. Its unsent bytes count against `streams` until {@link closeStream} is called. */
  openStream(stream: OpenStream): void {
    this.#openStreams.add(stream);
  }

  closeStream(stream: OpenStream): void {
    this.#openStreams.delete(stream);
  }

  poll(): void {
    this.requests.poll();
    this.streams.poll();
  }

  /** Drops the waiting work of a client that has disconnected, and frees the memory of its responses. */
  close(): void {
    this.requests.close();
    this.streams.close();
  }

  /**
   * Reserves memory for a chunk of a request.
   *
   * @returns the bytes to pass to {@link release}, or undefined if a limit is reached and the request must be rejected
   */
  reserve(chunkBytes: number): number | undefined {
    const bytes = chunkBytes + CHUNK_OVERHEAD_BYTES;
    const isOverLimit = this.#reservedBytes + bytes > this.limits.readBufferBytesMax;
    if (isOverLimit || !this.budget.reserve(bytes, this.#reservedBytes)) return undefined;
    this.#reservedBytes += bytes;
    return bytes;
  }

  release(bytes: number): void {
    this.#reservedBytes -= bytes;
    this.budget.release(bytes);
  }
}

/** A request for the node, with the bytes of keys and values that must be reserved before it is submitted. */
interface Submission {
  readonly service: Pick<NodeService, 'submit'>;
  readonly request: Request;
  readonly options: SubmitOptions;
  readonly onReply: (reply: Reply) => void;
  bytes: number;
}

/** The reply to a write, kept until there is memory to encode it. `bytes` is the size of its keys and values. */
interface DeferredResult extends Pick<Submission, 'onReply' | 'bytes'> {
  readonly reply: Reply;
}

/** Reserves memory for a connection's responses from one pool, and delays work until memory is available for it. */
export class AdmissionController implements PooledConnection {
  readonly #limits: ServerLimits;
  readonly #connection: AdmittedConnection;
  readonly #budget: MemoryBudget;
  readonly #pool: ResponsePool;
  readonly #waitingPermits: Set<Permit> = new Set();
  /**
   * The oldest waiting permit, and the iterator that found it. The iterator is kept because in V8 a new iterator would have to
   * skip all deleted entries of the set again.
   */
  #oldestPermit: Permit | undefined;
  #cursor: Iterator<Permit, undefined> | undefined;
  #grantedCount = 0;
  /** Reads whose results did not fit in memory. They are repeated one at a time, which keeps their order. */
  readonly #rereads: Deque<Submission> = new Deque(Infinity);
  #isRereading = false;
  /** Writes that wait for a reservation because their results may be large, and all writes queued behind them. */
  readonly #waitingWrites: Deque<Submission> = new Deque(Infinity);
  /**
   * The upper limit on the reservation for one write's result. The value falls while results are small, and rises with a large
   * result. Its only purpose is to throttle writes, so that few results have to be deferred. The memory limit is enforced
   * regardless of this value.
   */
  #writeReservationBytesMax: number = RANGE_BYTES_MAX;
  /** Results of writes that wait for memory to be encoded. No further write begins until they are sent. */
  readonly #deferredResults: Deque<DeferredResult> = new Deque(Infinity);
  /**
   * The size of `#deferredResults`. These bytes count against the budget for requests, not against the response pool. Otherwise
   * the results would occupy the pool in which they are waiting for free space.
   */
  #deferredBytes = 0;
  /** The bytes of responses that the client had not read at the last `poll`, plus all response parts reserved since then. */
  #unreadBytes = 0;
  /** The reservations for results that the node has not delivered yet. */
  #reservedBytes = 0;
  /** The memory of the connection's open watches. */
  #watchBytes = 0;
  #isAdmitting = false;
  #isPollScheduled = false;
  #isClosed = false;

  constructor(
    limits: ServerLimits,
    connection: AdmittedConnection,
    budget: MemoryBudget,
    pool: 'responses' | 'streams',
  ) {
    this.#limits = limits;
    this.#connection = connection;
    this.#budget = budget;
    this.#pool = budget[pool];
  }

  get unreadBytes(): number {
    return this.#unreadBytes;
  }

  get isWaiting(): boolean {
    return this.#waitingPermits.size > 0 || this.#rereads.length > 0 || this.#hasWaitingWrites;
  }

  get isStarved(): boolean {
    if (this.#reservedBytes > 0 || this.#unreadBytes > GUARANTEED_RESPONSE_BYTES) return false;
    const permit = this.#findOldestPermit();
    const bytes =
      (this.#deferredResults.peek() ?? this.#rereads.peek())?.bytes ?? this.#nextWriteBytes ?? permit?.bytes;
    return bytes !== undefined && !this.#fits(this.#estimateEncodedBytes(bytes), 0);
  }

  /** Whether a new request may begin now. If not, the connection can wait for capacity with {@link acquire}. */
  get canAcceptRequest(): boolean {
    return !this.#hasWaitingWrites && this.#hasMemoryForRead();
  }

  /** Grants a permit now, or once the limits allow it. The caller must call {@link release} afterwards. */
  acquire(permit: Permit): void {
    if (this.#isClosed) return;
    // Most permits are granted at once, and never enter the waiting set.
    if (this.#isAdmitting || this.#waitingPermits.size > 0) this.#waitingPermits.add(permit);
    else {
      this.#isAdmitting = true;
      if (!this.#grantPermit(permit)) this.#waitingPermits.add(permit);
      this.#isAdmitting = false;
    }
    this.#admit();
  }

  /** Frees the unused reservation of a permit whose work is done or canceled. */
  release(permit: Permit): void {
    if (permit.isGranted) this.#grantedCount -= 1;
    else this.#stopWaiting(permit);
    permit.isGranted = false;
    this.#adjustUsage(0, -permit.reservedBytes);
    permit.reservedBytes = 0;
    this.#admit();
  }

  /**
   * Reserves memory for a part of a response. The caller must write that part to the connection in this iteration of the event
   * loop.
   *
   * @param bytes the size of the part's keys and values
   * @param permit a permit that has already reserved memory for the part
   * @returns false if the part does not fit. The caller then drops it, and waits with a permit for that many bytes.
   */
  reserve(bytes: number, permit?: Permit): boolean {
    const encodedBytes = this.#estimateEncodedBytes(bytes);
    const prereservedBytes = Math.min(encodedBytes, permit?.reservedBytes ?? 0);
    if (prereservedBytes < encodedBytes && !this.#fits(encodedBytes - prereservedBytes, 0)) return false;
    if (permit !== undefined) permit.reservedBytes -= prereservedBytes;
    this.#adjustUsage(encodedBytes + CHUNK_OVERHEAD_BYTES, -prereservedBytes);
    return true;
  }

  /**
   * Submits a request to the node, and calls `onReply` once memory is reserved for the reply. Writes keep their order. After
   * {@link close}, `onReply` may never be called.
   *
   * @param operation the operation of a write, if the caller has it: this saves decoding the request
   */
  submit(
    service: Submission['service'],
    request: Request,
    options: SubmitOptions,
    onReply: (reply: Reply) => void,
    operation: Operation | undefined = decodeWriteOperation(request)?.operation,
  ): void {
    if (request.kind === 'query') {
      // The options are copied field by field, because in V8 an object spread with an extra field would make a small read about
      // 10% slower.
      const { forward, timeoutMs } = options;
      return service.submit(request, { forward, timeoutMs, hasMemoryForResult: this.#hasMemoryForRead }, (reply) => {
        const bytes = measureReply(reply);
        const canDeliver =
          reply.kind === 'read' ? this.#rereads.length === 0 && this.reserve(bytes) : reply !== NO_MEMORY;
        if (canDeliver) onReply(reply);
        else this.#enqueue(this.#rereads, { service, request, options, onReply, bytes });
      });
    }
    const bytes = operation === undefined ? 0 : estimateMaxResultBytes(operation);
    if (request.kind === 'write' && (bytes > 0 || this.#waitingWrites.length > 0))
      return this.#enqueue(this.#waitingWrites, { service, request, options, onReply, bytes });
    this.#adjustUsage(CHUNK_OVERHEAD_BYTES, 0);
    service.submit(request, options, onReply);
  }

  /** Opens a watch that counts against the budget until it ends. If memory is exhausted, the watch fails with `overloaded`. */
  watch(
    service: Pick<NodeService, 'watch'>,
    request: WatchRequest,
    options: SubmitOptions,
    onEvent: (event: WatchEvent) => void,
  ): Watch {
    let bytes = WATCH_BYTES + request.range.start.length + (request.range.end?.length ?? 0);
    if (!this.#budget.reserveForWatch(bytes, this.#watchBytes)) {
      onEvent(TOO_MANY_WATCHES);
      return ENDED_WATCH;
    }
    this.#watchBytes += bytes;
    const release = (): void => {
      this.#watchBytes -= bytes;
      this.#budget.release(bytes);
      bytes = 0;
    };
    const source = service.watch(request, options, (event) => {
      if (event.kind !== 'changes' && event.kind !== 'started') release();
      onEvent(event);
    });
    return new BudgetedWatch(source, release);
  }

  /**
   * Replaces the reservations for earlier response parts with the number of bytes that are actually unread. Then it begins the
   * waiting work that fits. This method must not be called between reserving memory for a part and writing that part.
   */
  poll(): void {
    if (this.#isClosed) return;
    const deltaBytes = this.#connection.unsentBytes() - this.#unreadBytes;
    this.#unreadBytes += deltaBytes;
    this.#pool.usedBytes += deltaBytes;
    if (deltaBytes < 0) this.#pool.pollSooner();
    this.#admit();
    if (this.#unreadBytes > 0) this.#pool.add(this);
    else if (!this.isWaiting) this.#pool.remove(this);
  }

  evict(): void {
    this.#connection.destroy();
  }

  close(): void {
    this.#adjustUsage(-this.#unreadBytes, -this.#reservedBytes);
    this.#isClosed = true;
    for (const permit of this.#waitingPermits) this.#stopWaiting(permit);
    this.#rereads.clear();
    this.#waitingWrites.clear();
    this.#deferredResults.clear();
    this.#releaseDeferred(this.#deferredBytes);
    this.#pool.remove(this);
  }

  readonly #hasMemoryForRead = (): boolean => this.#rereads.length === 0 && this.#fits(0, 0);

  get #hasWaitingWrites(): boolean {
    return this.#waitingWrites.length > 0 || this.#deferredResults.length > 0;
  }

  /** The reservation that the first waiting write needs. */
  get #nextWriteBytes(): number | undefined {
    const write = this.#waitingWrites.peek();
    return write && Math.min(write.bytes, this.#writeReservationBytesMax);
  }

  #estimateEncodedBytes(bytes: number): number {
    return this.#pool.clamp(bytes * (this.#connection.encodingExpansionFactor ?? 1));
  }

  /**
   * Whether `bytes` more fit into the pool.
   *
   * @param reservedBytes the connection's existing reservations, which count against its share of the pool. For a result that has
   * already arrived, callers pass 0, so that the result has priority over new work.
   */
  #fits(bytes: number, reservedBytes: number): boolean {
    if (this.#isClosed || this.#unreadBytes >= this.#limits.writeBufferBytesMax) return false;
    return this.#pool.fits(bytes, this.#unreadBytes + (bytes > 0 ? reservedBytes : 0));
  }

  #adjustUsage(unreadBytesDelta: number, reservedBytesDelta: number): void {
    if (this.#isClosed) return;
    this.#unreadBytes += unreadBytesDelta;
    this.#reservedBytes += reservedBytesDelta;
    this.#pool.usedBytes += unreadBytesDelta + reservedBytesDelta;
    // While few bytes are unread, no poll is scheduled, so that small responses stay cheap.
    if (unreadBytesDelta <= 0 || this.#isPollScheduled || this.#unreadBytes < GUARANTEED_RESPONSE_BYTES / 4) return;
    this.#isPollScheduled = true;
    setImmediate(() => {
      this.#isPollScheduled = false;
      this.poll();
    });
  }

  /**
   * Reserves memory for a result that the node has yet to deliver. Returns the reserved bytes, or undefined if the result would
   * not fit.
   */
  #reserveForResult(bytes: number): number | undefined {
    const reservedBytes = this.#estimateEncodedBytes(bytes);
    if (!this.#fits(reservedBytes, this.#reservedBytes)) return undefined;
    this.#adjustUsage(0, reservedBytes);
    if (reservedBytes > 0) this.#pool.markServed(this);
    return reservedBytes;
  }

  #enqueue(queue: Deque<Submission>, submission: Submission): void {
    if (this.#isClosed) return;
    queue.push(submission);
    this.#admit();
  }

  /** Begins the waiting work that fits. Requests that are already in progress go first. */
  #admit(): void {
    // Work that completes synchronously re-enters this method. The outer call's loop then continues.
    if (this.#isAdmitting || !this.isWaiting) return;
    this.#isAdmitting = true;
    while (this.#sendDeferredResult() || this.#beginReread() || this.#beginWrite() || this.#grantWaitingPermit());
    this.#isAdmitting = false;
    if (this.isWaiting) this.#pool.add(this);
  }

  #beginReread(): boolean {
    const read = this.#isRereading ? undefined : this.#rereads.peek();
    const reservedBytes = read && this.#reserveForResult(read.bytes);
    if (read === undefined || reservedBytes === undefined) return false;
    this.#isRereading = true;
    read.service.submit(read.request, read.options, (reply) => {
      this.#isRereading = false;
      this.#adjustUsage(0, -reservedBytes);
      read.bytes = measureReply(reply);
      const encodedBytes = this.#estimateEncodedBytes(read.bytes);
      // The result may have grown beyond its reservation.
      if (encodedBytes <= reservedBytes || this.#fits(encodedBytes, 0)) {
        this.#adjustUsage(encodedBytes + CHUNK_OVERHEAD_BYTES, 0);
        this.#rereads.shift();
        read.onReply(reply);
      }
      this.#admit();
    });
    return true;
  }

  #beginWrite(): boolean {
    const write = this.#waitingWrites.peek();
    if (write === undefined || this.#deferredResults.length > 0) return false;
    const reservedBytes = this.#reserveForResult(this.#nextWriteBytes ?? 0);
    if (reservedBytes === undefined) return false;
    this.#waitingWrites.shift();
    write.service.submit(write.request, write.options, (reply) => {
      const bytes = measureReply(reply);
      const encodedBytes = this.#estimateEncodedBytes(bytes);
      if (write.bytes > 0 && reply.kind === 'done')
        this.#writeReservationBytesMax = Math.max(
          bytes,
          Math.floor(this.#writeReservationBytesMax * RESERVATION_DECAY),
        );
      this.#adjustUsage(0, -reservedBytes);
      if (encodedBytes <= reservedBytes || this.#fits(encodedBytes, 0)) {
        this.#adjustUsage(encodedBytes + CHUNK_OVERHEAD_BYTES, 0);
        write.onReply(reply);
      } else this.#deferResult({ reply, bytes, onReply: write.onReply });
      this.#admit();
    });
    return true;
  }

  /**
   * Keeps the result of a write until there is memory to encode it. The result is charged at its full size, even if its strings
   * are shared with the node's in-memory store and so take no extra memory.
   */
  #deferResult(result: DeferredResult): void {
    if (this.#isClosed || !this.#budget.reserve(result.bytes, this.#deferredBytes))
      return result.onReply(RESULT_DROPPED);
    this.#deferredBytes += result.bytes;
    this.#deferredResults.push(result);
  }

  #sendDeferredResult(): boolean {
    const result = this.#deferredResults.peek();
    if (result === undefined || !this.reserve(result.bytes)) return false;
    this.#deferredResults.shift();
    this.#releaseDeferred(result.bytes);
    this.#pool.markServed(this);
    result.onReply(result.reply);
    return true;
  }

  #releaseDeferred(bytes: number): void {
    this.#deferredBytes -= bytes;
    this.#budget.release(bytes);
  }

  #findOldestPermit(): Permit | undefined {
    if (this.#waitingPermits.size === 0) return undefined;
    this.#cursor ??= this.#waitingPermits.values();
    this.#oldestPermit ??= this.#cursor.next().value;
    return this.#oldestPermit;
  }

  #stopWaiting(permit: Permit): void {
    if (this.#waitingPermits.size === 0 || !this.#waitingPermits.delete(permit)) return;
    // An iterator that does not advance would keep all of the set's outdated hash tables alive.
    if (permit !== this.#oldestPermit || this.#waitingPermits.size === 0) this.#cursor = undefined;
    this.#oldestPermit = undefined;
  }

  #grantWaitingPermit(): boolean {
    const permit = this.#findOldestPermit();
    return permit !== undefined && this.#grantPermit(permit);
  }

  #grantPermit(permit: Permit): boolean {
    if (this.#grantedCount >= this.#limits.inFlightMax) return false;
    if (this.#rereads.length > 0 || this.#hasWaitingWrites) return false;
    const reservedBytes = this.#reserveForResult(permit.bytes);
    if (reservedBytes === undefined) return false;
    this.#stopWaiting(permit);
    if (!permit.isGranted) this.#grantedCount += 1;
    permit.isGranted = true;
    permit.reservedBytes = reservedBytes;
    permit.onGranted();
    return true;
  }
}
