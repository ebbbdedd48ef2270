/**
 * Runs the checkpoint conformance tests on `MemoryStore` and `LsmStore`, and the engine conformance tests on an LSM
 * tree with a background compactor.
 */

import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryStore } from '../../src/storage/memory-store.ts';
import { describeCheckpointStore } from '../conformance/checkpoint-store.ts';
import { describeVersionEngine } from '../conformance/version-engine.ts';
import { scaleIterations } from '../support/iterations.ts';
import { createEngineUnderTest } from './lsm/lsm-engine-under-test.ts';
import { randomOptions } from './lsm/lsm-support.ts';

describeVersionEngine('LsmEngine with a background compactor', (random) => createEngineUnderTest(random, true), {
  sequences: scaleIterations(60),
  steps: 300,
});
describeCheckpointStore('MemoryStore', (fs, directory) => new MemoryStore({ fs, directory }));
describeCheckpointStore(
  'LsmStore',
  (fs, directory, random) =>
    new LsmStore({ fs, directory, options: randomOptions(random), manifestEditBytesMax: 1500 }),
);
