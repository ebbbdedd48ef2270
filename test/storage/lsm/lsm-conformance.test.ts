/** The tree keeps the contract of every engine. ../conformance.long.test.ts has its other form, and the contract of checkpoints. */
import { versionEngineConformance } from '../../conformance/version-engine.ts';
import { createSubject } from './lsm-subject.ts';

versionEngineConformance('LsmEngine', (random) => createSubject(random, false), { stories: 150, steps: 300 });
