/** A request that is arriving: the received part takes memory, and the rest has a deadline. */
import type { Gates } from './admission.ts';

/** Tracks the received bytes of one HTTP request, or of a stream of requests. */
export class Arrival {
  readonly #gates: Gates;
  readonly #nowMs: () => number;
  /** Since when a request is incomplete; undefined between those of a stream, Infinity after the only one. */
  #sinceMs: number | undefined;
  /** Of the incomplete request: the bytes received, and when the last piece arrived. */
  #bytes = 0;
  #activeAtMs = 0;
  /** See {@link Gates.hold}. */
  #heldBytes = 0;

  /** @param isAwaited whether one request must arrive. A stream may stay silent */
  constructor(gates: Gates, nowMs: () => number, isAwaited: boolean) {
    this.#gates = gates;
    this.#nowMs = nowMs;
    this.#sinceMs = isAwaited ? nowMs() : undefined;
  }

  /** Whether a request has stalled, or is too slow: each byte received gives the rest a millisecond more. */
  get isLate(): boolean {
    const sinceMs = this.#sinceMs ?? Infinity;
    const beginMs = Math.max(sinceMs, Math.min(this.#activeAtMs, sinceMs + this.#bytes));
    return this.#nowMs() - beginMs > this.#gates.limits.lineMs;
  }

  /** Keeps a piece. @returns false when the memory limit is reached, and the request must be rejected */
  take(bytes: number): boolean {
    const heldBytes = this.#gates.hold(bytes);
    if (heldBytes === undefined) return false;
    this.#heldBytes += heldBytes;
    this.#bytes += bytes;
    this.#activeAtMs = this.#nowMs();
    this.#sinceMs ??= this.#activeAtMs;
    return true;
  }

  /** The only request is complete. It takes memory until {@link release}. */
  complete(): void {
    this.#sinceMs = Infinity;
  }

  /** The complete requests of a stream were taken out. @param restBytes received of the next one */
  leave(restBytes: number): void {
    this.#release(Math.max(0, this.#heldBytes - restBytes));
    this.#bytes = restBytes;
    this.#sinceMs = restBytes === 0 ? undefined : this.#nowMs();
  }

  /** Frees the memory; no further piece is expected. */
  release(): void {
    this.#release(this.#heldBytes);
    this.complete();
  }

  #release(bytes: number): void {
    this.#gates.release(bytes);
    this.#heldBytes -= bytes;
  }
}
