/**
 * Tests bit rot by flipping each bit of a file in turn, and by truncating the file at every length. Reading the file must then
 * fail with an error, or return what was written. Only a log may end earlier, and only if nothing proves that the rest was
 * durable.
 */
import { type Image, restoreDisk } from './images.ts';
import { isExpectedError, formatError } from './restart.ts';
import { Violation } from './oracle.ts';
import type { FileSystem } from '../../src/storage/fs.ts';

/** A file to damage. The other files of the image stay intact. */
export interface FlipTarget {
  readonly name: string;
  readonly image: Image;
  readonly path: string;
  /** Opens the storage, and returns all of its contents. */
  readonly recover: (fs: FileSystem) => string;
  /** The contents other than the original ones that may be found after a bit flip, such as a log without its last batch. */
  readonly afterFlip: readonly string[];
  /** The contents that may be found after a truncation. */
  readonly afterCut: readonly string[];
}

export interface FlipResult {
  readonly target: string;
  readonly bytes: number;
  readonly flips: number;
  readonly lengths: number;
  /** The number of flips and truncations that were rejected with an expected error. */
  readonly rejected: number;
  /** The number of flips after which a log ended earlier. */
  readonly shortened: number;
  /** The number of truncations after which a log ended earlier. */
  readonly shortenedByCut: number;
  /** The number of flips and truncations after which the contents were still complete. */
  readonly unchanged: number;
  readonly violations: readonly string[];
}

const VIOLATIONS_MAX = 20;

/**
 * @param stride 1 tests every bit and every length, and n tests every nth. It must be odd, to reach all bit positions of a byte.
 */
export function attackByFlips(target: FlipTarget, stride: number): FlipResult {
  // Tens of thousands of errors are thrown, and capturing their stack traces would take most of the time.
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = 0;
  try {
    return new FlipAttack(target).run(stride);
  } finally {
    Error.stackTraceLimit = stackTraceLimit;
  }
}

class FlipAttack {
  readonly #target: FlipTarget;
  readonly #bytes: Uint8Array;
  readonly #original: string;
  readonly #violations: string[] = [];
  #rejected = 0;
  #shortened = 0;
  #shortenedByCut = 0;
  #unchanged = 0;

  constructor(target: FlipTarget) {
    this.#target = target;
    this.#bytes = target.image.files.get(target.path) ?? new Uint8Array(0);
    this.#original = target.recover(restoreDisk(target.image));
  }

  run(stride: number): FlipResult {
    const { name, afterFlip, afterCut } = this.#target;
    const { length } = this.#bytes;
    let flips = 0;
    for (let bit = 0; bit < length * 8; bit += stride) {
      const bytes = this.#bytes.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      flips += 1;
      this.#restart(bytes, afterFlip, () => `bit ${bit & 7} of byte ${bit >> 3} flipped`);
    }
    let lengths = 0;
    for (let end = 0; end < length; end += stride) {
      lengths += 1;
      this.#restart(this.#bytes.slice(0, end), afterCut, () => `cut at ${end} of ${length} bytes`);
    }
    return {
      target: name,
      bytes: length,
      flips,
      lengths,
      rejected: this.#rejected,
      shortened: this.#shortened,
      shortenedByCut: this.#shortenedByCut,
      unchanged: this.#unchanged,
      violations: this.#violations,
    };
  }

  #restart(bytes: Uint8Array, legal: readonly string[], what: () => string): void {
    const { image, path, recover, name } = this.#target;
    const fs = restoreDisk({ directories: image.directories, files: new Map(image.files).set(path, bytes) });
    try {
      const found = recover(fs);
      if (found === this.#original) this.#unchanged += 1;
      else if (!legal.includes(found)) throw new Violation(`a wrong answer: ${found.slice(0, 300)}`);
      else if (bytes.length < this.#bytes.length) this.#shortenedByCut += 1;
      else this.#shortened += 1;
    } catch (error) {
      if (isExpectedError(error)) this.#rejected += 1;
      else if (this.#violations.length < VIOLATIONS_MAX)
        this.#violations.push(`${name}: ${what()}: ${formatError(error)}`);
    }
    if (fs.openFileCount > 0 && this.#violations.length < VIOLATIONS_MAX)
      this.#violations.push(`${name}: ${what()}: ${fs.openFileCount} files are left open`);
  }
}
