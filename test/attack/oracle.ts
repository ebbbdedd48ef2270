/**
 * Tracks which contents of the storage a restart may find while a scenario runs. New contents are allowed from just
 * before the call that may write them. Older contents are no longer allowed once the storage has reported that the new
 * ones are durable.
 */

import { StorageError } from '../../src/lib/errors.ts';
import type { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import type { FileSystem } from '../../src/storage/fs.ts';

/** Thrown when an attack finds that the storage has broken one of its guarantees. */
export class Violation extends Error {
  override readonly name = 'Violation';
}

/** A short workload for a part of the storage, with a function that recovers the resulting contents. */
export interface Scenario {
  readonly name: string;
  /** Writes the initial files to an empty disk. These files count as durable. */
  readonly setUp: (fs: CrashFileSystem) => void;
  /** Opens the storage, uses it, and closes it even after an error. The expected contents are recorded in `oracle`. */
  readonly run: (fs: FileSystem, oracle: Oracle) => void;
  /** Opens the storage as a restart does, reads everything, checks that no files are left over, and closes it. */
  readonly recover: (fs: FileSystem) => string;
  /** Whether the scenario works only on the disk from `setUp`, and so cannot run again after a power cut. */
  readonly needsInitialDisk?: boolean;
  /**
   * Whether the scenario runs a whole node. If so, every restart changes files, and a failed start may leave files
   * open.
   */
  readonly runsWholeNode?: boolean;
}

/** The contents that a restart may find, as an inclusive range of indexes into `Oracle.candidates`. */
export interface CandidateRange {
  readonly from: number;
  readonly to: number;
}

export class Oracle {
  /** The successive contents of the storage, oldest first. Each is a candidate for what a restart will find. */
  readonly candidates: string[];
  #durableIndex = 0;
  readonly #onChange: (allowedCandidates: CandidateRange) => void;
  readonly #triesMax: number;

  /**
   * @param onChange called whenever {@link allowedCandidates} changes
   * @param triesMax the maximum number of attempts for a step that fails with a disk error
   */
  constructor(initialContents: string, onChange: (allowedCandidates: CandidateRange) => void = () => {}, triesMax = 1) {
    this.candidates = [initialContents];
    this.#onChange = onChange;
    this.#triesMax = triesMax;
    onChange(this.allowedCandidates);
  }

  get allowedCandidates(): CandidateRange {
    return { from: this.#durableIndex, to: this.candidates.length - 1 };
  }

  /** Allows a restart to find these contents from now on. */
  addCandidate(contents: string): void {
    if (this.candidates.at(-1) === contents) return;
    this.candidates.push(contents);
    this.#onChange(this.allowedCandidates);
  }

  /** Disallows the latest contents again, because their write was rejected and certainly had no effect. */
  dropCandidate(): void {
    if (this.candidates.length - 1 === this.#durableIndex) return;
    this.candidates.pop();
    this.#onChange(this.allowedCandidates);
  }

  /** Marks the latest contents as durable, so that a restart must not find older ones. */
  markDurable(): void {
    this.#durableIndex = this.candidates.length - 1;
    this.#onChange(this.allowedCandidates);
  }

  allows(contents: string, { from, to }: CandidateRange = this.allowedCandidates): boolean {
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
export function checkContents(oracle: Oracle, allowedCandidates: CandidateRange, contents: string): string | undefined {
  if (oracle.allows(contents, allowedCandidates)) return undefined;
  const candidateIndex = oracle.candidates.lastIndexOf(contents);
  const excerpt = contents.length > 300 ? `${contents.slice(0, 300)}…` : contents;
  if (candidateIndex < 0) return `found contents that were never written: ${excerpt}`;
  return candidateIndex < allowedCandidates.from
    ? `lost an acknowledged write: found candidate ${candidateIndex}, expected ${allowedCandidates.from} or later: ${excerpt}`
    : `found candidate ${candidateIndex} before it was written`;
}
