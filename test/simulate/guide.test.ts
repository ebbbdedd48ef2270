/** Tests the examples in src/guides/simulate.md: each bug fails as described, and its fix passes. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { OxideError } from '../../src/client.ts';
import { type SimulateOptions, type Simulation, simulate } from '../../src/simulate.ts';
import { compileExample, findCodeBlocks } from '../support/readme.ts';
import { LONG } from '../support/tags.ts';

const GUIDE = readFileSync(new URL('../../src/guides/simulate.md', import.meta.url), 'utf8');

const requireModule = createRequire(import.meta.url);

/** Runs the test in the guide's code blocks that carry these markers. */
async function runExample(markers: readonly string[], seeds: number): Promise<void> {
  const code = ['common', ...markers].map((marker) => findCodeBlocks(marker, GUIDE)[0]).join('\n');
  const tests: (() => unknown)[] = [];
  await compileExample(code)({
    // The wrapper looks up `sleep` at each call, as an import would, and so gets the simulated version.
    sleep: (ms: number) => sleep(ms),
    OxideError,
    Fastify: requireModule('fastify'),
    expect,
    simulate: (options: SimulateOptions, body: (simulation: Simulation) => unknown) =>
      simulate({ ...options, seeds }, body),
    test: (_: string, run: () => unknown) => void tests.push(run),
  });
  expect(tests).toHaveLength(1);
  await tests[0]?.();
}

/** Returns the report of a failure without its last line, which says how to repeat the run. */
function formatReport(error: unknown): string {
  const [text = ''] = String(error).split('\n\nRepeat only this seed');
  return text.replace(' // Object.is equality', '');
}

/** Checks that the example fails with the report that the guide shows. */
async function expectBugReport(marker: string): Promise<void> {
  const error: unknown = await runExample([marker], 100).catch((reason: unknown) => reason);
  expect(`${formatReport(error)}\n`).toBe(findCodeBlocks(marker, GUIDE)[1]);
}

test('visits: the bug is found, and reported as the guide shows', () => expectBugReport('visits'));

test.each(['leader', 'invoices', 'payments'])(
  '%s: the bug is found, and reported as the guide shows',
  LONG,
  expectBugReport,
);

test.each(['visits', 'leader', 'invoices', 'payments'])('%s: the fix passes', LONG, async (marker) => {
  await runExample([marker, `${marker}-repaired`], 5);
});

test('HTTP handlers can be simulated', LONG, async () => {
  await runExample(['http'], 50);
});
