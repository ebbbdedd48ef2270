/** Adapts the LSM tree to the engine conformance tests. */

import type { Random } from '../../../src/lib/random.ts';
import type { CheckpointWriter } from '../../../src/storage/checkpoint.ts';
import type { EngineUnderTest } from '../../support/version-model.ts';
import { ManualCompactor, newDisk, openStore, randomOptions } from './lsm-support.ts';

/**
 * Creates an LSM engine whose background work is random. It flushes and compacts, sometimes pauses either midway, and
 * sometimes aborts a flush.
 */
export function createEngineUnderTest(random: Random, useBackgroundCompactor: boolean): EngineUnderTest {
  const fs = newDisk();
  const compactor = useBackgroundCompactor ? new ManualCompactor(fs) : undefined;
  const store = openStore(fs, randomOptions(random), compactor);
  let index = 0;
  let writer: CheckpointWriter | undefined;
  return {
    engine: store.engine,
    doBackgroundWork: () => {
      if (random.chance(0.5)) compactor?.runPendingJobs();
      if (writer !== undefined && random.chance(0.1)) {
        writer.abort();
        writer = undefined;
      }
      writer ??= store.beginCheckpoint({ index: (index += 1), term: 1 }, [`state ${index}`]);
      const steps = random.chance(0.7) ? Infinity : random.int(1, 3);
      for (let i = 0; i < steps && writer !== undefined; i++) if (writer.advance()) writer = undefined;
      for (let i = random.int(0, 30); i > 0; i--) store.engine.doBackgroundWork();
    },
    close: () => store.close(),
  };
}
