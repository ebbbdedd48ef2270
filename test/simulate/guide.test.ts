/** Tests the first example in src/guides/simulate.md. guide.long.test.ts tests the others. */
import { test } from 'vitest';
import { expectBugReport } from './guide-examples.ts';

test('visits: the bug is found, and reported as the guide shows', () => expectBugReport('visits'));
