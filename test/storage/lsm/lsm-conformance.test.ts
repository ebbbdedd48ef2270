/**
 * Runs the engine conformance tests on the LSM tree. ../conformance.long.test.ts covers background compaction and checkpoints.
 */
import { describeVersionEngine } from '../../conformance/version-engine.ts';
import { createEngineUnderTest } from './lsm-engine-under-test.ts';

describeVersionEngine('LsmEngine', (random) => createEngineUnderTest(random, false), { sequences: 150, steps: 300 });
