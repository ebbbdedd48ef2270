/**
 * Tests the `sim` command on real worker threads. The threads load compiled code, so the project must be built first.
 */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { describeTotals } from '../../../src/cli/format/fuzz-report.ts';
import { run } from '../../../src/cli/main.ts';
import { LOSS_PATH } from '../../../src/sim/fuzz/outage.ts';
import { EMPTY_TOTALS } from '../../../src/sim/fuzz/totals.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { createFakeContext } from '../fake-context.ts';
import { runSim } from './sim-fixture.ts';

describe('sim', () => {
  test('runs every seed on several threads, and appends the totals to the results file', async () => {
    const directory = temporaryDirectory();
    const file = join(directory, 'results.jsonl');
    const { code, out } = await runSim(
      '--seeds',
      '16..21',
      '--rerun-every',
      '3',
      '--jobs',
      '2',
      '--json',
      '--results',
      file,
    );
    expect(code, out).toBe(0);
    const result: unknown = JSON.parse(out);
    expect(result).toMatchObject({ profile: 'core', seedsRun: 6, seedsRunTwice: 2, failures: [] });
    expect(result).toMatchObject({ vacuous: expect.toSatisfy((count: number) => count < 3) });
    expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({
      kind: 'sim',
      seedsRun: 6,
      node: process.version,
    });
  });

  test.each(['--seed', '--seeds'])('appends the totals of a single seed, given by %s, too', async (option) => {
    const directory = temporaryDirectory();
    const file = join(directory, 'results.jsonl');
    await runSim(option, '7', '--jobs', '2', '--results', file);
    expect(JSON.parse(readFileSync(file, 'utf8'))).toMatchObject({ kind: 'sim', seeds: '7', jobs: 1, seedsRun: 1 });
  });

  test('detects an injected bug, shrinks the fault script, and prints the command that reproduces the failure', async () => {
    const { code, out } = await runSim('--broken', 'lowers-the-match-index', '--seeds', '2..2000', '--jobs', '1');
    expect(code).toBe(1);
    expect(out).toMatch(/^Broken on purpose: \w.*\nProfile: core, .*\n\nSeed \d+ violates [a-z]+/);
    const [, shrunkCount, originalCount] = /^Script \((\d+) faults?, shrunk from (\d+) /m.exec(out) ?? [];
    expect(Number(shrunkCount)).toBeLessThan(Number(originalCount));
    const reproduceArgs = /^To reproduce: oxide-kv sim (.*) --trace$/m.exec(out)?.[1] ?? '';
    expect(reproduceArgs).toContain('--broken lowers-the-match-index');
    expect(reproduceArgs).toMatch(/ --omit \d/);
    const replayed = await runSim(...reproduceArgs.split(' '));
    expect(replayed.code).toBe(1);
    expect(replayed.out).toMatch(/^Broken on purpose: .*\n\nSeed /);
    expect(replayed.out).toContain(/^Seed .* violates .*$/m.exec(out)?.[0]);
  });

  test('--broken chooses a profile that catches the bug, and names it first', async () => {
    const { code, out } = await runSim('--broken', 'never-syncs', '--seed', '1');
    expect(code).toBe(1);
    expect(out).toMatch(/^Broken on purpose: .*\nProfile: log, .*\n\nSeed 1 violates /);
    expect(out).not.toContain('harmless');
  });

  test.each([
    ['--broken never-syncs --profile core --seed 1', 'Use --profile log'],
    ['--broken never-syncs --profile core --seeds 1..2', 'Use --profile log'],
    ['--broken forgets-its-vote --seed 1', 'Run more seeds'],
    ['--broken forgets-its-vote --profile core --seeds 1..2', 'Run more seeds'],
  ])('%s finds nothing, and says that this proves nothing', async (line, advice) => {
    const warning = new RegExp(`does not make the bug harmless\\.\n.*${advice}`);
    const argv = [...line.split(' '), '--jobs', '1'];
    expect(await runSim(...argv)).toMatchObject({ code: 0, out: expect.stringMatching(warning) });

    const { out, err } = await runSim(...argv, '--json');
    expect(JSON.stringify(JSON.parse(out))).toContain('"profile":"core"');
    expect(err).toMatch(warning);
  });

  test('counts one of a thing in the singular, and claims no success if every seed was vacuous', () => {
    const ones = {
      seeds: 1,
      vacuous: 1,
      rerunSeedCount: 1,
      pausedReadCount: 1,
      paths: new Map([[`${LOSS_PATH}x`, 1]]),
    };
    const describeRun = (seeds: number): string =>
      describeTotals('core', { ...EMPTY_TOTALS, ...ones, seeds }, 1, 1).join('\n');
    expect(describeRun(1)).toContain('core: 1 seed in');
    expect(describeRun(1)).not.toMatch(/\b1 [a-z]+s\b|every invariant held/);
    expect(describeRun(2)).toMatch(/^core: 2 seeds in[^]*every invariant held/);
  });

  test('--broken list prints the bugs that can be injected', async () => {
    const { out } = await runSim('--broken', 'list');
    expect(out).toContain('forgets-its-vote');
    expect(out).toContain('never-syncs');
  });

  test.each([
    [['--profile', 'ful'], "argument 'ful' is invalid. Allowed choices are core, log"],
    [['--broken', 'forgets-its-votes'], 'Did you mean forgets-its-vote?'],
    [['--seeds', '5..1'], '"5..1" is not a list'],
    [['--trace'], 'Option --trace needs --seed N'],
    [['--seeds', '1..9', '--omit', '3'], 'Option --omit needs --seed N'],
    [['--seed', '1', '--omit', 'x'], '"x" is not a list of numbers'],
    [['--jobs', '0'], "Option '--jobs <N>' argument '0' is invalid"],
  ])('%j is a usage error', async (argv, message) => {
    const { code, err } = await runSim(...argv);
    expect(code).toBe(64);
    expect(err).toContain(message);
  });

  test('reports the violation immediately on Ctrl-C, without shrinking the fault script', async () => {
    const controller = new AbortController();
    const stopped = new Promise<void>((resolve) => {
      controller.signal.addEventListener('abort', () => resolve());
    });
    const context = {
      ...createFakeContext({}),
      // Ctrl-C arrives just after the first violation has ended the run.
      watchSignals: () => ({ stopped, isStopped: false, [Symbol.dispose]: () => controller.abort() }),
    };
    const argv = ['sim', '--broken', 'lowers-the-match-index', '--seeds', '1..2000', '--jobs', '1'];
    expect(await run(argv, context)).toBe(130);
    expect(context.outSink.text).toMatch(/^Seed \d+ violates [a-z]+[^]*^Script \(\d+ faults?\):$/m);
  });

  test('fails if no seed tested anything', async () => {
    // Without its faults, a run of this profile meets no adversity.
    const allFaults = Array.from({ length: 100 }, (_, i) => i).join(',');
    const { code, err } = await runSim('--profile', 'steady', '--seed', '1', '--omit', allFaults);
    expect([code, err]).toEqual([1, expect.stringContaining('No seed made enough progress to test anything')]);
  });

  test('prints the same trace for a seed every time', async () => {
    const first = await runSim('--seed', '17', '--trace');
    expect(first.code).toBe(0);
    expect(first.out.split('\n').length).toBeGreaterThan(100);
    expect(stripTimings((await runSim('--seed', '17', '--trace')).out)).toBe(stripTimings(first.out));
  });
});

/** Removes the timings from the output. */
function stripTimings(text: string): string {
  return text.replace(/ in \S+ s \(\d+ ×\)/, '');
}
