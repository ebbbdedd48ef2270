/** Tests the verdicts of `oxide-kv lesson check`, which has to play the level many times. */
import { expect, test } from 'vitest';
import { runInProcess } from '../fake-context.ts';
import { LEVEL } from './lesson-fixture.ts';

test('check exits with 0 for a valid level', async () => {
  const { code, out, err } = await runInProcess(['lesson', 'check', '-'], { stdin: LEVEL });
  expect(out).toMatch(
    /^ok {5}The solution solves the level after \d+ ms: leader n2\nok {5}Without "crash n1" \(line \d+\), the solution does not solve the level\nok {5}On the page, the solution wins.*\nok {5}On the page, (\d+) of \1 sequences .*\n$/,
  );
  expect(err).toBe('"Away with n1": 4 checks passed, 0 failed\n');
  expect(code).toBe(0);
});

test('check exits with 1 if the solution has an unnecessary action, also with --json', async () => {
  const stdin = LEVEL.replace('crash n1', 'heal\ncrash n1').replace('tools: crash', 'tools: crash, heal');
  const { code, out } = await runInProcess(['lesson', 'check', '-', '--json'], { stdin });
  const checkResults: readonly unknown[] = out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(checkResults).toMatchObject([{ ok: true }, { ok: false }, { ok: true }]);
  expect(code).toBe(1);
});
