/** Runs the example of src/sim/README.md. */

import { expect, test } from 'vitest';
import { describeFailure } from '../../src/cli/format/fuzz-report.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { shrinkFailure, simulate } from '../../src/sim/fuzz/run-seeds.ts';
import { runSim } from '../cli/commands/sim-fixture.ts';
import { findCodeBlocks, readPage } from '../support/readme.ts';

const PAGE = readPage('src/sim/README.md');
const EXAMPLE_LINES = at(findCodeBlocks('shrink', PAGE), 0).trimEnd().split('\n');
const [COMMAND = '', MUTANT_LINE = '', PROFILE_LINE = '', ...FAILURE_LINES] = EXAMPLE_LINES;

// The command itself would start a pool of threads, which takes several times as long as the runs.
test('the first seed of the command fails, and shrinks as the chapter shows', async () => {
  const [, mutantName = '', firstSeed] = /sim --broken (\S+) --seeds (\d+)\.\.\d+$/.exec(COMMAND) ?? [];
  const options = { seed: Number(firstSeed), mutantName };
  const failure = defined(simulate('core', options).failure, 'the failure');
  const shrinkResult = shrinkFailure('core', options, failure, 300);

  const lines = describeFailure({ seed: options.seed, failure }, shrinkResult, {
    profile: 'core',
    mutantName,
    seeds: [],
    omittedFaults: new Set(),
    threadCount: 1,
    rerunEvery: 0,
  });
  expect(lines).toEqual(FAILURE_LINES);

  const { out } = await runSim('--broken', mutantName, '--seed', String(options.seed));
  expect(out.split('\n').slice(0, 2)).toEqual([MUTANT_LINE, PROFILE_LINE]);
});

test('the last command shows the election that the chapter describes', async () => {
  const lastLine = at(FAILURE_LINES, FAILURE_LINES.length - 1);
  const { out } = await runSim(...lastLine.replace('To reproduce: oxide-kv sim ', '').split(' '));
  expect(out).toContain(MUTANT_LINE);

  const [, lastIndex] = /n3@2 → n2 vote last=(\d+)@1/.exec(out) ?? [];
  expect(PAGE).toContain(`n3 campaigns with a log that ends at index ${lastIndex},`);
});
