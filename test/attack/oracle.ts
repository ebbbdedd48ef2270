/**
 * Tracks which contents of the storage a restart may find while a scenario runs. New contents are allowed from just before the
 * call that may write them. Older contents are no longer allowed once the storage has reported that the new ones are durable.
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
  /** Writes the initial files to an empty disk. These files count as durable. */
  readonly setUp: (fs: CrashFileSystem) => void;
  /** Opens the storage, uses it, and closes it even after an error. It records the expected contents in `oracle`. */
  readonly run: (fs: FileSystem, oracle: Oracle) => void;
  /** Opens the storage as a restart does, reads everything, checks that no files are left over, and closes it. */
  readonly recover: (fs: FileSystem) => string;
  /** Whether the scenario needs its initial state, and so cannot run again on the disk that results from an earlier run. */
  readonly isRunOnce?: boolean;
  /** Whether the scenario runs a whole node. If so, every restart changes files, and a failed start may leave files open. */
  readonly runsWholeNode?: boolean;
}

/** The states that a restart may find, as an inclusive range of indexes into `Oracle.candidates`. */
export interface AllowedStateRange {
  readonly from: number;
  readonly to: number;
}

export class Oracle {
  /** The successive contents of the storage, oldest first. */
  readonly candidates: string[];
  #durableIndex = 0;
  readonly #onChange: (allowedStates: AllowedStateRange) => void;
  readonly #triesMax: number;

  /**
   * @param onChange called whenever {@link allowedStates} changes
   * @param triesMax the maximum number of attempts for a step that fails with a disk error
   */
  constructor(initialContents: string, onChange: (allowedStates: AllowedStateRange) => void = () => {}, triesMax = 1) {
    this.candidates = [initialContents];
    this.#onChange = onChange;
    this.#triesMax = triesMax;
    onChange(this.allowedStates);
  }

  get allowedStates(): AllowedStateRange {
    return { from: this.#durableIndex, to: this.candidates.length - 1 };
  }

  /** Allows a restart to find these contents from now on. */
  addCandidate(contents: string): void {
    if (this.candidates.at(-1) === contents) return;
    this.candidates.push(contents);
    this.#onChange(this.allowedStates);
  }

  /** Disallows the latest contents again, because their write was rejected and certainly had no effect. */
  dropCandidate(): void {
    if (this.candidates.length - 1 === this.#durableIndex) return;
    this.candidates.pop();
    this.#onChange(this.allowedStates);
  }

  /** Marks the latest contents as durable, so that a restart must not find older ones. */
  markDurable(): void {
    this.#durableIndex = this.candidates.length - 1;
    this.#onChange(this.allowedStates);
  }

  allows(contents: string, { from, to }: AllowedStateRange = this.allowedStates): boolean {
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

/** Describes what is wrong with the recovered contents, or returns undefined if they are allowed. */
export function checkContents(oracle: Oracle, allowedStates: AllowedStateRange, contents: string): string | undefined {
  if (oracle.allows(contents, allowedStates)) return undefined;
  const candidateIndex = oracle.candidates.lastIndexOf(contents);
  const excerpt = contents.length > 300 ? `${contents.slice(0, 300)}…` : contents;
  if (candidateIndex < 0) return `found contents that were never written: ${excerpt}`;
  return candidateIndex < allowedStates.from
    ? `lost what was acknowledged: found state ${candidateIndex}, expected ${allowedStates.from} at least: ${excerpt}`
    : `found state ${candidateIndex} before it was written`;
}
