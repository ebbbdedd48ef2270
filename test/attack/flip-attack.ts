/**
 * Tests bit rot by flipping each bit of a file in turn, and by truncating the file at every length. Reading the file
 * must then fail with an error, or return what was written. The exception is a log, which may lose its last records if
 * nothing on disk proves that those records were durable.
 */

import type { FileSystem } from '../../src/storage/fs.ts';
import { type DiskImage, restoreDisk } from './images.ts';
import { Violation } from './oracle.ts';
import { isExpectedError, formatError } from './restart.ts';

/** A file to damage. The other files of the image stay intact. */
export interface FlipTarget {
  readonly name: string;
  readonly image: DiskImage;
  readonly path: string;
  /** Opens the storage, and returns all of its contents. */
  readonly recover: (fs: FileSystem) => string;
  /**
   * Besides the original contents, recovery may return these contents after a bit flip. An example is a log without its
   * last batch.
   */
  readonly allowedAfterFlip: readonly string[];
  /** Besides the original contents, recovery may return these contents after a truncation. */
  readonly allowedAfterTruncation: readonly string[];
}

export interface FlipResult {
  readonly target: string;
  readonly bytes: number;
  readonly flipCount: number;
  readonly truncationCount: number;
  /** The number of flips and truncations that were rejected with an expected error. */
  readonly rejectedCount: number;
  /** The number of flips after which a log had lost its last records. */
  readonly tailLostByFlipCount: number;
  /** The number of truncations after which a log had lost its last records. */
  readonly tailLostByTruncationCount: number;
  /** The number of flips and truncations after which the contents were still complete. */
  readonly unchangedCount: number;
  readonly violations: readonly string[];
}

const VIOLATIONS_MAX = 20;

/**
 * @param stride 1 tests every bit and every length, and n tests every nth. The stride must be odd, so that it reaches
 *   all bit positions of a byte.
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
  readonly #originalContents: string;
  readonly #violations: string[] = [];
  #rejectedCount = 0;
  #tailLostByFlipCount = 0;
  #tailLostByTruncationCount = 0;
  #unchangedCount = 0;

  constructor(target: FlipTarget) {
    this.#target = target;
    this.#bytes = target.image.files.get(target.path) ?? new Uint8Array(0);
    this.#originalContents = target.recover(restoreDisk(target.image));
  }

  run(stride: number): FlipResult {
    const { name, allowedAfterFlip, allowedAfterTruncation } = this.#target;
    const { length } = this.#bytes;
    let flipCount = 0;
    for (let bit = 0; bit < length * 8; bit += stride) {
      const bytes = this.#bytes.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      flipCount += 1;
      this.#checkDamagedFile(bytes, allowedAfterFlip, () => `bit ${bit & 7} of byte ${bit >> 3} flipped`);
    }
    let truncationCount = 0;
    for (let end = 0; end < length; end += stride) {
      truncationCount += 1;
      this.#checkDamagedFile(
        this.#bytes.slice(0, end),
        allowedAfterTruncation,
        () => `truncated to ${end} of ${length} bytes`,
      );
    }
    return {
      target: name,
      bytes: length,
      flipCount,
      truncationCount,
      rejectedCount: this.#rejectedCount,
      tailLostByFlipCount: this.#tailLostByFlipCount,
      tailLostByTruncationCount: this.#tailLostByTruncationCount,
      unchangedCount: this.#unchangedCount,
      violations: this.#violations,
    };
  }

  #checkDamagedFile(bytes: Uint8Array, allowedContents: readonly string[], describeDamage: () => string): void {
    const { image, path, recover, name } = this.#target;
    const fs = restoreDisk({ directories: image.directories, files: new Map(image.files).set(path, bytes) });
    try {
      const contents = recover(fs);
      if (contents === this.#originalContents) this.#unchangedCount += 1;
      else if (!allowedContents.includes(contents)) throw new Violation(`wrong contents: ${contents.slice(0, 300)}`);
      else if (bytes.length < this.#bytes.length) this.#tailLostByTruncationCount += 1;
      else this.#tailLostByFlipCount += 1;
    } catch (error) {
      if (isExpectedError(error)) {
        this.#rejectedCount += 1;
      } else if (this.#violations.length < VIOLATIONS_MAX) {
        this.#violations.push(`${name}: ${describeDamage()}: ${formatError(error)}`);
      }
    }
    if (fs.openFileCount > 0 && this.#violations.length < VIOLATIONS_MAX) {
      this.#violations.push(`${name}: ${describeDamage()}: ${fs.openFileCount} files are left open`);
    }
  }
}
