/**
 * Runs the engine conformance tests on the LSM tree. ../conformance.long.test.ts covers background compaction and
 * checkpoints.
 */

import { describeVersionEngine } from '../../conformance/version-engine.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { createEngineUnderTest } from './lsm-engine-under-test.ts';

describeVersionEngine('LsmEngine', (random) => createEngineUnderTest(random, false), {
  sequences: scaleIterations(150),
  steps: 300,
});
