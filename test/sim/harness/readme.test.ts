/** Tests the first example in src/sim/harness/README.md. readme.long.test.ts tests the others. */
import { test } from 'vitest';
import { expectBugReport } from './readme-examples.ts';

test('visits: the bug is found, and reported as the README shows', () => expectBugReport('visits'));
