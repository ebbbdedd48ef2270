/** The memory that all clients of a server may take together. gate.ts limits each of them. */

/** Counts the bytes of pending requests and of unread answers. */
export class MemoryBudget {
  readonly #bytesMax: number;
  #requestBytes = 0;
  #answerBytes = 0;

  constructor({ clientsBytesMax }: { readonly clientsBytesMax: number }) {
    this.#bytesMax = clientsBytesMax;
  }

  /**
   * To be called at intervals with the unread bytes of each client. One client alone never exhausts the budget, so that a large
   * response blocks no other client, however slowly it is read.
   */
  countAnswers(unsentBytes: readonly number[]): void {
    this.#answerBytes = unsentBytes.reduce((sum, bytes) => sum + Math.min(bytes, this.#bytesMax / 2), 0);
  }

  /** Whether new requests are rejected. The last quarter is for those that have begun. */
  get isFull(): boolean {
    return this.#requestBytes + this.#answerBytes >= 0.75 * this.#bytesMax;
  }

  /** Whether requests take half of the budget. */
  get isHalfFull(): boolean {
    return this.#requestBytes >= 0.5 * this.#bytesMax;
  }

  /** Keeps a part of a request until {@link release}. @returns false when the budget is exhausted, and the request must be rejected */
  hold(bytes: number): boolean {
    if (this.#requestBytes + this.#answerBytes + bytes > this.#bytesMax) return false;
    this.#requestBytes += bytes;
    return true;
  }

  release(bytes: number): void {
    this.#requestBytes -= bytes;
  }
}
