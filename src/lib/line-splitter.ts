/** Splits a byte stream into lines. It takes linear time for chunks of any size, and buffers at most one line. */

import { assert } from './assert.ts';
import { concatBytes } from './bytes.ts';

const LF = 0x0a;
const CR = 0x0d;
const EMPTY = new Uint8Array(0);
/** A buffer larger than this is released when its line is complete. */
const RETAINED_BYTES_MAX = 65_536;

/** Call {@link push} with each chunk, then {@link next} until it returns undefined. */
export class LineSplitter {
  readonly #lineBytesMax: number;
  #chunk: Uint8Array = EMPTY;
  #offset = 0;
  /** The first `#partialBytes` bytes of this buffer hold the unfinished line. */
  #partialLine: Uint8Array = EMPTY;
  #partialBytes = 0;
  #hasOverflowed = false;

  /** @param lineBytesMax the maximum length of a line, excluding its terminator */
  constructor(lineBytesMax: number) {
    assert(lineBytesMax > 0, 'The maximum line length must be positive');
    this.#lineBytesMax = lineBytesMax;
  }

  /** Whether a line has exceeded the limit. After that, no more lines are returned. */
  get hasOverflowed(): boolean {
    return this.#hasOverflowed;
  }

  /**
   * The bytes of the unfinished line. Read this only after {@link next} has returned undefined. Any later call of
   * {@link next} may overwrite the bytes.
   */
  get unfinishedLine(): Uint8Array {
    return this.#partialLine.subarray(0, this.#partialBytes);
  }

  /** Appends bytes, which must not change until {@link next} has returned undefined. */
  push(bytes: Uint8Array): void {
    if (this.#hasOverflowed) return;
    const hasUnreadBytes = this.#offset < this.#chunk.length;
    this.#chunk = hasUnreadBytes ? concatBytes([this.#chunk.subarray(this.#offset), bytes]) : bytes;
    this.#offset = 0;
  }

  /**
   * Returns the next line without its LF or CR LF, or undefined if no line is complete. The next call may overwrite the
   * returned bytes.
   */
  next(): Uint8Array | undefined {
    const end = this.#chunk.indexOf(LF, this.#offset);
    if (end >= 0 && this.#partialBytes === 0 && end - this.#offset <= this.#lineBytesMax) {
      const line = this.#chunk.subarray(this.#offset, end);
      this.#offset = end + 1;
      return stripCarriageReturn(line);
    }
    this.#appendToPartialLine(end < 0 ? this.#chunk.length : end);
    if (end < 0 || this.#hasOverflowed) return undefined;
    this.#offset += 1;
    const line = this.unfinishedLine;
    this.#partialBytes = 0;
    if (this.#partialLine.length > RETAINED_BYTES_MAX) this.#partialLine = EMPTY;
    return stripCarriageReturn(line);
  }

  /** Moves the chunk's bytes up to `end` to the unfinished line. */
  #appendToPartialLine(end: number): void {
    const bytes = this.#chunk.subarray(this.#offset, end);
    const total = this.#partialBytes + bytes.length;
    this.#offset = end;
    if (total > this.#lineBytesMax) return this.#handleOverflow();
    if (total > this.#partialLine.length) this.#grow(total);
    this.#partialLine.set(bytes, this.#partialBytes);
    this.#partialBytes = total;
    if (end === this.#chunk.length) this.#releaseChunk();
  }

  #grow(requiredBytes: number): void {
    const newBuffer = new Uint8Array(
      Math.min(this.#lineBytesMax, Math.max(requiredBytes, 2 * this.#partialLine.length, 256)),
    );
    newBuffer.set(this.unfinishedLine);
    this.#partialLine = newBuffer;
  }

  #handleOverflow(): void {
    this.#hasOverflowed = true;
    this.#partialLine = EMPTY;
    this.#partialBytes = 0;
    this.#releaseChunk();
  }

  #releaseChunk(): void {
    this.#chunk = EMPTY;
    this.#offset = 0;
  }
}

function stripCarriageReturn(line: Uint8Array): Uint8Array {
  return line.at(-1) === CR ? line.subarray(0, -1) : line;
}
