/** Limits the memory and the time that a partly received request may take. */

import type { ConnectionAdmission } from './admission.ts';

/** Tracks the received bytes of one HTTP request, or of a stream of requests. */
export class ReadDeadline {
  readonly #admission: ConnectionAdmission;
  readonly #nowMs: () => number;
  /**
   * When the incomplete request began. The value is undefined between the requests of a stream, and Infinity once no
   * more requests are expected.
   */
  #startedAtMs: number | undefined;
  /** The number of bytes of the incomplete request that have arrived. */
  #receivedBytes = 0;
  #lastChunkAtMs = 0;
  /** The memory that was reserved with {@link ConnectionAdmission.reserve}. */
  #reservedBytes = 0;

  /**
   * @param isRequestRequired whether the deadline starts at once. It is false for a stream, which may stay open without
   *   sending any request.
   */
  constructor(admission: ConnectionAdmission, nowMs: () => number, isRequestRequired: boolean) {
    this.#admission = admission;
    this.#nowMs = nowMs;
    this.#startedAtMs = isRequestRequired ? nowMs() : undefined;
  }

  /**
   * Whether a request has stalled or arrives too slowly. A request is late if no chunk has arrived for
   * `partialRequestMs`, or if it has taken longer than `partialRequestMs` plus 1 ms per byte received.
   */
  get isLate(): boolean {
    const startedAtMs = this.#startedAtMs ?? Infinity;
    const timeoutStartMs = Math.max(startedAtMs, Math.min(this.#lastChunkAtMs, startedAtMs + this.#receivedBytes));
    return this.#nowMs() - timeoutStartMs > this.#admission.limits.partialRequestMs;
  }

  /** Reserves memory for a chunk. Returns false if the memory limit is reached, and the request must be rejected. */
  reserveChunk(bytes: number): boolean {
    const reservedBytes = this.#admission.reserve(bytes);
    if (reservedBytes === undefined) return false;
    this.#reservedBytes += reservedBytes;
    this.#receivedBytes += bytes;
    this.#lastChunkAtMs = this.#nowMs();
    this.#startedAtMs ??= this.#lastChunkAtMs;
    return true;
  }

  /**
   * Restarts the deadline of an incomplete request. Call it while the server is not reading, because that delay is not
   * the client's fault.
   */
  postpone(): void {
    if (this.#startedAtMs !== undefined) this.#startedAtMs = Math.max(this.#startedAtMs, this.#nowMs());
  }

  /**
   * Clears the deadline when the request is complete and no other will follow. The request holds its memory until
   * {@link release}.
   */
  complete(): void {
    this.#startedAtMs = Infinity;
  }

  /**
   * Frees the memory of a stream's complete requests. `pendingBytes` is the part of the next request that has already
   * arrived.
   */
  releaseCompleted(pendingBytes: number): void {
    this.#release(Math.max(0, this.#reservedBytes - pendingBytes));
    this.#receivedBytes = pendingBytes;
    this.#startedAtMs = pendingBytes === 0 ? undefined : this.#nowMs();
  }

  /** Frees the memory when no further chunk is expected. */
  release(): void {
    this.#release(this.#reservedBytes);
    this.complete();
  }

  #release(bytes: number): void {
    this.#admission.release(bytes);
    this.#reservedBytes -= bytes;
  }
}
