/** Tests `oxide-kv two-phase`, which demonstrates two-phase commit step by step on real clusters. */

import { expect, test } from 'vitest';
import { runInProcess } from '../fake-context.ts';

test('two-phase runs all its steps on real clusters', async () => {
  const { code, out } = await runInProcess(['two-phase']);
  expect(code).toBe(0);
  const stateLines = out.split('\n').filter((line) => /^ +.*(?:lock on|record of)/.test(line));
  expect(stateLines[0]).toBe('    record of carl = 0                        lock on bob = 110, by carl 1');
  expect(out).toContain('record of carl = 1 aborted');
  expect(out.split('\n').filter((line) => line.length > 80)).toEqual([]);
  const text = out.replaceAll('\n', ' ');
  expect(text).toContain('applies the write that the lock holds. Bob has 125.');
  expect(text).toContain('Bob has … no answer for two seconds.');
  expect(text).toContain('The machine is back, and Bob has 125.');
});
