/**
 * Splits a stream of JSON texts into objects, and emits each as soon as it is complete. It leaves validation to the
 * parser.
 */

import { concatBytes } from '../lib/bytes.ts';
import { OxideError } from '../lib/errors.ts';

const [QUOTE, BACKSLASH, OPEN_BRACE, CLOSE_BRACE, OPEN_BRACKET, CLOSE_BRACKET] = Array.from('"\\{}[]', (char) =>
  char.charCodeAt(0),
);
const SPACES: ReadonlySet<number> = new Set(Array.from(' \t\r\n', (char) => char.charCodeAt(0)));

export class JsonSplitter {
  readonly #bytesMax: number;
  readonly #onObject: (text: Uint8Array) => void;
  /** The parts of the incomplete object. They are copies, because a view would keep its whole chunk in memory. */
  #parts: Uint8Array[] = [];
  #bytes = 0;
  #depth = 0;
  #isInString = false;
  #isEscaped = false;

  /**
   * @param bytesMax the size limit of one object
   * @param onObject is called with each complete object
   */
  constructor(bytesMax: number, onObject: (text: Uint8Array) => void) {
    this.#bytesMax = bytesMax;
    this.#onObject = onObject;
  }

  /** The number of bytes received of the incomplete object. */
  get pendingBytes(): number {
    return this.#bytes;
  }

  /**
   * Processes the next chunk.
   *
   * @returns how many objects the chunk completes
   * @throws OxideError if the input is not an object, or is too long
   */
  push(chunk: Uint8Array): number {
    let count = 0;
    let start = 0;
    for (const [i, byte] of chunk.entries()) {
      if (this.#depth === 0) {
        start = i;
        if (SPACES.has(byte)) continue;
        if (byte !== OPEN_BRACE) throw new OxideError('bad_request', 'Cannot parse JSON: a message must begin with {');
      }
      this.#scanByte(byte);
      if (this.#depth > 0) continue;

      this.#bufferPart(chunk.subarray(start, i + 1));
      const text = concatBytes(this.#parts);
      this.#parts = [];
      this.#bytes = 0;
      count += 1;
      this.#onObject(text);
    }

    if (this.#depth > 0) this.#bufferPart(chunk.subarray(start));
    return count;
  }

  #scanByte(byte: number): void {
    if (this.#isEscaped) {
      this.#isEscaped = false;
    } else if (this.#isInString) {
      if (byte === QUOTE) this.#isInString = false;
      this.#isEscaped = byte === BACKSLASH;
    } else if (byte === QUOTE) {
      this.#isInString = true;
    } else if (byte === OPEN_BRACE || byte === OPEN_BRACKET) {
      this.#depth += 1;
    } else if (byte === CLOSE_BRACE || byte === CLOSE_BRACKET) {
      this.#depth -= 1;
    }
  }

  #bufferPart(part: Uint8Array): void {
    this.#parts.push(new Uint8Array(part));
    this.#bytes += part.length;
    if (this.#bytes > this.#bytesMax) {
      throw new OxideError('too_large', `Cannot read request: it is over ${this.#bytesMax} bytes`);
    }
  }
}
