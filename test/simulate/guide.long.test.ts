/** Tests the examples in src/guides/simulate.md: each bug fails as described, and its fix passes. */
import { test } from 'vitest';
import { runExample, expectBugReport } from './guide-examples.ts';

test.each(['leader', 'invoices', 'payments'])('%s: the bug is found, and reported as the guide shows', expectBugReport);

test.each(['visits', 'leader', 'invoices', 'payments'])('%s: the fix passes', async (marker) => {
  await runExample([marker, `${marker}-repaired`], 5);
});

test('HTTP handlers can be simulated', async () => {
  await runExample(['http'], 50);
});
