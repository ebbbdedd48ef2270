/** Tables on a real disk, for the tests of compaction on another thread. */
import { onTestFinished } from 'vitest';
import { SharedHardwareFaults } from '../../src/cluster/hardware.ts';
import { ThreadCompactor } from '../../src/cluster/thread/thread-compactor.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import {
  type CompactionJob,
  type CompactionResult,
  DEFAULT_LSM_OPTIONS,
  type LsmOptions,
} from '../../src/storage/lsm/table-format.ts';
import { temporaryDirectory } from './support.ts';

export const TINY_OPTIONS: LsmOptions = {
  ...DEFAULT_LSM_OPTIONS,
  memtableBytesMax: 8 * 1024,
  tableBytesMax: 4 * 1024,
  blockBytes: 512,
  level0CompactionTrigger: 2,
  level0TablesMax: 50,
  level1Bytes: 16 * 1024,
};

/** An LSM tree on the real disk that compacts on a separate thread. */
export class CompactionFixture {
  readonly directory = `${temporaryDirectory()}/lsm`;
  readonly jobs: CompactionJob[] = [];
  resultCount = 0;
  readonly hardware = new SharedHardwareFaults();
  readonly compactor = new ThreadCompactor(() => {
    this.resultCount += 1;
  }, this.hardware.buffer);
  readonly store: LsmStore;
  #revision = 0;

  /** @param shouldOnlyRecord whether compaction jobs are only added to `jobs`, without being run */
  constructor({ shouldOnlyRecord = false } = {}) {
    onTestFinished(() => this.compactor.close());
    this.store = new LsmStore({
      fs: new NodeFileSystem(),
      directory: this.directory,
      options: TINY_OPTIONS,
      compactor: {
        run: (job: CompactionJob, done: (result: CompactionResult | undefined) => void) => {
          this.jobs.push(job);
          if (!shouldOnlyRecord) this.compactor.run(job, done);
        },
      },
    });
  }

  /** Writes `count` versions of 100 keys, and flushes them as a checkpoint. */
  fill(count: number): void {
    for (let i = 0; i < count; i++) {
      const revision = (this.#revision += 1);
      const key = `key ${String(revision % 100).padStart(3, '0')}`;
      const value = `value ${revision}`.padEnd(50, '.');
      this.store.engine.put({ key, revision, subRevision: 0, createRevision: revision, version: 1, lease: 0n, value });
    }
    const writer = this.store.beginCheckpoint({ index: this.#revision, term: 1 }, []);
    while (!writer.advance());
  }

  get compactionsDone(): number {
    const { stats } = this.store.engine;
    return stats.kind === 'lsm' ? stats.compactionsDone : 0;
  }
}
