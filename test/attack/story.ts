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
  /** Opens the storage, uses it, and closes it even after an error. It records the expected contents in `story`. */
  readonly run: (fs: FileSystem, story: Story) => void;
  /** Opens the storage as a restart does, reads everything, checks that no files are left over, and closes it. */
  readonly recover: (fs: FileSystem) => string;
  /** Whether the scenario needs its initial state, and so cannot run again on the disk that it has left. */
  readonly isRunOnce?: boolean;
  /** Whether the scenario runs a whole node. A restart then changes files, and a failed start may leave files open. */
  readonly isProcess?: boolean;
}

/** The inclusive range of indexes into `Story.offers` that a restart may find. */
export interface Legal {
  readonly from: number;
  readonly to: number;
}

export class Story {
  readonly offers: string[];
  #from = 0;
  readonly #onTold: (legal: Legal) => void;
  readonly #triesMax: number;

  /**
   * @param first the initial contents
   * @param onTold called whenever {@link legal} changes
   * @param triesMax the maximum number of attempts for a step that fails with a disk error
   */
  constructor(first: string, onTold: (legal: Legal) => void = () => {}, triesMax = 1) {
    this.offers = [first];
    this.#onTold = onTold;
    this.#triesMax = triesMax;
    onTold(this.legal);
  }

  get legal(): Legal {
    return { from: this.#from, to: this.offers.length - 1 };
  }

  /** Allows a restart to find these contents from now on. */
  offer(contents: string): void {
    if (this.offers.at(-1) === contents) return;
    this.offers.push(contents);
    this.#onTold(this.legal);
  }

  /** Disallows the latest contents again, because their write was rejected and certainly had no effect. */
  withdraw(): void {
    if (this.offers.length - 1 === this.#from) return;
    this.offers.pop();
    this.#onTold(this.legal);
  }

  /** Marks the latest contents as durable, so that a restart must not find older ones. */
  settle(): void {
    this.#from = this.offers.length - 1;
    this.#onTold(this.legal);
  }

  allows(contents: string, { from, to }: Legal = this.legal): boolean {
    return this.offers.slice(from, to + 1).includes(contents);
  }

  /** Runs an operation, and retries it after a StorageError until `triesMax` attempts have failed. */
  step(run: () => void): void {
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
export function judge(story: Story, legal: Legal, found: string): string | undefined {
  if (story.allows(found, legal)) return undefined;
  const place = story.offers.lastIndexOf(found);
  const shown = found.length > 300 ? `${found.slice(0, 300)}…` : found;
  if (place < 0) return `found what never was: ${shown}`;
  return place < legal.from
    ? `lost what was acknowledged: found state ${place}, expected ${legal.from} at least: ${shown}`
    : `found state ${place} before it was offered`;
}
