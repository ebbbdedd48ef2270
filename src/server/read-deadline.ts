/** Limits a request that is still arriving. The received part counts against the memory budget, and the rest has a deadline. */
import type { ConnectionAdmission } from './admission.ts';

/** Tracks the received bytes of one HTTP request, or of a stream of requests. */
export class ReadDeadline {
  readonly #admission: ConnectionAdmission;
  readonly #nowMs: () => number;
  /**
   * When the incomplete request began. It is undefined between the requests of a stream, and Infinity once no more are expected.
   */
  #sinceMs: number | undefined;
  /** The bytes received of the incomplete request, and the time of its last chunk. */
  #bytes = 0;
  #activeAtMs = 0;
  /** See {@link ConnectionAdmission.hold}. */
  #heldBytes = 0;

  /** @param isAwaited whether a request must arrive; a stream may stay silent */
  constructor(admission: ConnectionAdmission, nowMs: () => number, isAwaited: boolean) {
    this.#admission = admission;
    this.#nowMs = nowMs;
    this.#sinceMs = isAwaited ? nowMs() : undefined;
  }

  /** Whether a request has stalled or is too slow. Each byte received extends the deadline by a millisecond. */
  get isLate(): boolean {
    const sinceMs = this.#sinceMs ?? Infinity;
    const beginMs = Math.max(sinceMs, Math.min(this.#activeAtMs, sinceMs + this.#bytes));
    return this.#nowMs() - beginMs > this.#admission.limits.lineMs;
  }

  /** Reserves memory for a chunk. Returns false if the memory limit is reached, and the request must be rejected. */
  take(bytes: number): boolean {
    const heldBytes = this.#admission.hold(bytes);
    if (heldBytes === undefined) return false;
    this.#heldBytes += heldBytes;
    this.#bytes += bytes;
    this.#activeAtMs = this.#nowMs();
    this.#sinceMs ??= this.#activeAtMs;
    return true;
  }

  /** Restarts the deadline of an incomplete request, because the server keeps the client from sending the rest. */
  postpone(): void {
    if (this.#sinceMs !== undefined) this.#sinceMs = Math.max(this.#sinceMs, this.#nowMs());
  }

  /** Clears the deadline once the only request is complete. The request holds its memory until {@link release}. */
  complete(): void {
    this.#sinceMs = Infinity;
  }

  /** Frees the memory of a stream's complete requests. `restBytes` is the part of the next request that has already arrived. */
  leave(restBytes: number): void {
    this.#release(Math.max(0, this.#heldBytes - restBytes));
    this.#bytes = restBytes;
    this.#sinceMs = restBytes === 0 ? undefined : this.#nowMs();
  }

  /** Frees the memory when no further chunk is expected. */
  release(): void {
    this.#release(this.#heldBytes);
    this.complete();
  }

  #release(bytes: number): void {
    this.#admission.release(bytes);
    this.#heldBytes -= bytes;
  }
}
