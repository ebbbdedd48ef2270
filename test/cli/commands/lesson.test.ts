/**
 * Tests the output and exit codes of `oxide-kv lesson`, which plays and validates a level (an exercise defined in a
 * text file). The validation itself is tested in test/learn/lessons.
 */
import { expect, test } from 'vitest';
import { parseLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { LEVEL } from './lesson-fixture.ts';
import { runInProcess } from '../fake-context.ts';

test.each([
  [['lesson', 'check', '-'], 'Cannot read the level: -, line 5: There is no condition "leadr n2": did you mean'],
  [['lesson', 'check', 'no-such-file'], 'Cannot read the level: ENOENT'],
  [['lesson', 'check'], "Missing required argument 'FILE'"],
])('%j says what is wrong, and exits with 64', async (argv, message) => {
  const { code, err } = await runInProcess(argv, { stdin: LEVEL.replace('goal: leader', 'goal: leadr') });
  expect(err).toContain(message);
  expect(code).toBe(64);
});

test('link prints a link that contains the level, and rejects a file that is not a level', async () => {
  const { code, out } = await runInProcess(['lesson', 'link', '-'], { stdin: LEVEL });
  expect(code).toBe(0);
  const [, fragment = ''] = out.trimEnd().split('#');
  expect((await parseLevelFragment(fragment)).title).toBe('Away with n1');
  const invalidResult = await runInProcess(['lesson', 'link', '-'], {
    stdin: LEVEL.replace('# goal', '# gaol'),
  });
  expect(invalidResult).toMatchObject({ code: 64, out: '' });
  expect(invalidResult.err).toContain('line 5: There is no header "gaol": did you mean "goal"?');
});

test('a mistyped subcommand is reported as unknown, and is not treated as a file name', async () => {
  const { code, err } = await runInProcess(['lesson', 'chek', 'my-level.txt']);
  expect(err).toContain('There is no action "chek"');
  expect(code).toBe(64);
});
