/**
 * Compacts a node's LSM tables on a separate thread, so that the node never waits for a compaction. Node.js ends the
 * compaction thread together with the node's thread, so nothing writes to the directory afterwards.
 */
import type { Piscina } from 'piscina';
import { getErrorMessage, getExhaustedResource } from '../../lib/errors.ts';
import type { CompactionJob, CompactionResult, Compactor } from '../../storage/lsm/table-format.ts';
import { openPool } from '../thread-pool.ts';

/** An idle thread ends after this long. */
const IDLE_TIMEOUT_MS = 30_000;

export interface CompactionTask {
  readonly job: CompactionJob;
  /**
   * The shared buffer that holds the node's injected disk faults (see `SharedHardwareFaults`), or undefined if faults
   * cannot be injected.
   */
  readonly diskFaults: SharedArrayBuffer | undefined;
}

export class ThreadCompactor implements Compactor {
  readonly #onResult: () => void;
  readonly #diskFaults: SharedArrayBuffer | undefined;
  #pool: Promise<Piscina<CompactionTask, CompactionResult>> | undefined;

  /** @param onResult called after each result, to wake the node */
  constructor(onResult: () => void, diskFaults?: SharedArrayBuffer) {
    this.#diskFaults = diskFaults;
    this.#onResult = onResult;
  }

  run(job: CompactionJob, onDone: (result: CompactionResult) => void): void {
    const mergeAndReport = async (): Promise<void> => {
      onDone(await this.#merge(job));
      this.#onResult();
    };
    void mergeAndReport();
  }

  /** Aborts the running compaction, and ends the thread. */
  async close(): Promise<void> {
    await (await this.#pool)?.destroy();
  }

  /** The promise never rejects, because a failure is returned as a result. */
  async #merge(job: CompactionJob): Promise<CompactionResult> {
    try {
      this.#pool ??= openPool('compaction', { minThreads: 0, maxThreads: 1, idleTimeout: IDLE_TIMEOUT_MS });
      return await (await this.#pool).run({ job, diskFaults: this.#diskFaults });
    } catch (error) {
      const message = `Cannot merge tables: ${getErrorMessage(error)}`;
      return { kind: 'failed', exhaustedResource: getExhaustedResource(error), message };
    }
  }
}
