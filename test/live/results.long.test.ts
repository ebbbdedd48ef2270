/** Tests the results file and the measurement of outages. */

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../support/directories.ts';
import { OutageTracker } from './outages.ts';
import { appendResult, getCurrentCommit, readResults, computeTotals } from './results.ts';

function createResultsPath(): string {
  return join(temporaryDirectory(), 'results.jsonl');
}

test('appendResult() adds one line per run, and computeTotals() sums the torture runs of one commit', () => {
  const path = createResultsPath();
  const faultCounts = { kills: 3, suspensions: 2, partitions: 1 };
  appendResult(path, 'torture', {
    seconds: 1800,
    faultCounts,
    checkedOperations: 100,
    undecidedGroups: 0,
    violations: [],
  });
  appendResult(path, 'torture', {
    seconds: 3600,
    faultCounts,
    checkedOperations: 50,
    undecidedGroups: 1,
    violations: ['lost'],
  });
  appendResult(path, 'failover', { seconds: 3600, faultCounts });
  const results = readResults(path);
  expect(results).toHaveLength(3);
  expect(results[0]).toMatchObject({
    tool: 'torture',
    commit: getCurrentCommit(),
    machine: { node: process.version },
  });
  expect(computeTotals(results)).toEqual([
    {
      commit: getCurrentCommit(),
      runs: 2,
      hours: 1.5,
      kills: 6,
      suspensions: 4,
      partitions: 2,
      checkedOperations: 150,
      undecidedGroups: 1,
      violations: 1,
    },
  ]);
});

test('computeTotals() sums each commit separately, and readResults() rejects a line that is not an object', () => {
  const path = createResultsPath();
  writeFileSync(path, '{"tool":"torture","commit":"a"}\n{"tool":"torture","commit":"b","seconds":36}\n');
  expect(computeTotals(readResults(path)).map(({ commit: name, hours }) => [name, hours])).toEqual([
    ['a', 0],
    ['b', 0.01],
  ]);
  writeFileSync(path, `${readFileSync(path, 'utf8')}[]\nnull\n`);
  expect(() => readResults(path)).toThrow(/line [34] is not an object/);
});

test('OutageTracker counts long waits between acknowledged writes, including the current wait', () => {
  const outages = new OutageTracker(0);
  // Only the gaps of 300 ms and 1,000 ms are long enough to count as outages. They make up 91.5 % of the 1,420 ms.
  for (const nowMs of [10, 100, 400, 410, 1410]) outages.recordWrite(nowMs);
  expect(outages.report(1420)).toEqual({
    durationMs: { count: 2, p50: 300, p99: 1000, max: 1000 },
    percent: 91.5,
  });
  expect(outages.report(2410).durationMs).toEqual({ count: 3, p50: 1000, p99: 1000, max: 1000 });
});
