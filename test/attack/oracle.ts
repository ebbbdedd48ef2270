/**
 * Tracks which contents a restart may find while a scenario runs. New contents become possible before the call that may write
 * them. Older contents become illegal once the storage has reported that the new ones are durable.
 */
import { StorageError } from '../../src/lib/errors.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../src/storage/fs.ts';

/** An attack found behaviour that the storage must never show. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

/** A short workload for a part of the storage, with a function that recovers the resulting contents. */
export interface Scenario {
  readonly name: string;
  /** Writes the initial files to an empty disk. They count as durable. */
  readonly setUp: (fs: CrashFileSystem) => void;
  /** Opens the storage, uses it, and closes it even after an error. It records the expected contents in `oracle`. */
  readonly run: (fs: FileSystem, oracle: Oracle) => void;
  /** Opens the storage as a restart does, reads everything, checks that no files are left over, and closes it. */
  readonly recover: (fs: FileSystem) => string;
  /** Whether the scenario needs its initial state, and so cannot run again on the disk that it has left. */
  readonly isRunOnce?: boolean;
  /** Whether the scenario runs a whole node. A restart then changes files, and a failed start may leave files open. */
  readonly isProcess?: boolean;
}

/** The inclusive range of indexes into `Oracle.candidates` that a restart may find. */
export interface LegalRange {
  readonly from: number;
  readonly to: number;
}

export class Oracle {
  readonly candidates: string[];
  #from = 0;
  readonly #onChange: (legal: LegalRange) => void;
  readonly #triesMax: number;

  /**
   * @param first the initial contents
   * @param onChange called whenever {@link legal} changes
   * @param triesMax the maximum number of attempts for a step that fails with a disk error
   */
  constructor(first: string, onChange: (legal: LegalRange) => void = () => {}, triesMax = 1) {
    this.candidates = [first];
    this.#onChange = onChange;
    this.#triesMax = triesMax;
    onChange(this.legal);
  }

  get legal(): LegalRange {
    return { from: this.#from, to: this.candidates.length - 1 };
  }

  /** Allows a restart to find these contents from now on. */
  addCandidate(contents: string): void {
    if (this.candidates.at(-1) === contents) return;
    this.candidates.push(contents);
    this.#onChange(this.legal);
  }

  /** Disallows the latest contents again, because their write was rejected and certainly had no effect. */
  dropCandidate(): void {
    if (this.candidates.length - 1 === this.#from) return;
    this.candidates.pop();
    this.#onChange(this.legal);
  }

  /** Marks the latest contents as durable, so that a restart must not find older ones. */
  markDurable(): void {
    this.#from = this.candidates.length - 1;
    this.#onChange(this.legal);
  }

  allows(contents: string, { from, to }: LegalRange = this.legal): boolean {
    return this.candidates.slice(from, to + 1).includes(contents);
  }

  /** Runs an operation, and retries it after a StorageError until `triesMax` attempts have failed. */
  runWithRetries(run: () => void): void {
    for (let tries = 1; ; tries++) {
      try {
        run();
        return;
      } catch (error) {
        if (!(error instanceof StorageError) || tries >= this.#triesMax) throw error;
      }
    }
  }
}

/** Describes what is wrong with the recovered contents, or returns undefined if they are legal. */
export function checkContents(oracle: Oracle, legal: LegalRange, found: string): string | undefined {
  if (oracle.allows(found, legal)) return undefined;
  const candidateIndex = oracle.candidates.lastIndexOf(found);
  const shown = found.length > 300 ? `${found.slice(0, 300)}…` : found;
  if (candidateIndex < 0) return `found what never was: ${shown}`;
  return candidateIndex < legal.from
    ? `lost what was acknowledged: found state ${candidateIndex}, expected ${legal.from} at least: ${shown}`
    : `found state ${candidateIndex} before it was offered`;
}
