/** Runs the engine conformance tests on the tree. ../conformance.long.test.ts covers background compaction and checkpoints. */
import { versionEngineConformance } from '../../conformance/version-engine.ts';
import { createSubject } from './lsm-subject.ts';

versionEngineConformance('LsmEngine', (random) => createSubject(random, false), { stories: 150, steps: 300 });
