/**
 * Tests the output and exit codes of `oxide-kv lesson`, which plays and validates a level (an exercise defined in a
 * text file). The validation itself is tested in test/learn/lessons.
 */

import { expect, test } from 'vitest';
import { parseLevelFragment } from '../../../src/learn/lessons/level-link.ts';
import { LONG } from '../../support/tags.ts';
import { runInProcess } from '../fake-context.ts';

const LEVEL = `# Away with n1
# cluster: 3 nodes, seed 1, n1 n2 first
# tools: crash
# text: Make n2 the leader.
# goal: leader n2
# hint: Who is in the way?
# why: n1 was silent.
run until leader n1
# solution
crash n1
run until leader n2
`;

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

test.each([
  ['link', 'run until leader n3', 'line 8: "run until leader n3": Expected leader n3'],
  ['link', 'crash n7', 'line 8: "crash n7": there is no n7'],
  ['--port=0', 'crash n7', 'line 8: "crash n7": there is no n7'],
])('lesson %s prints no link if the set-up "%s" fails', async (word, line, message) => {
  const result = await runInProcess(['lesson', word, '-'], { stdin: LEVEL.replace('run until leader n1', line) });
  expect(result).toMatchObject({ code: 1, out: '', err: expect.stringContaining(message) });
});

test.each(['link', '--port=0'])('lesson %s prints no link if the goals hold before any move', async (word) => {
  const stdin = LEVEL.replace('goal: leader n2', 'goal: leader n1');
  const result = await runInProcess(['lesson', word, '-'], { stdin });
  expect(result).toMatchObject({ code: 1, out: '', err: expect.stringContaining('the goals (line 5) are met before') });
});

test.each([
  ['a wrong solution', LEVEL.replace('crash n1', 'crash n7')],
  ['no solution', LEVEL.replace(/(?<=# solution\n).*/s, '')],
  ['a goal that is met only after time has run', LEVEL.replace('# solution\ncrash n1', 'crash n1\n# solution')],
  [
    'a request in its set-up that waits for a move which the solution lacks',
    LEVEL.replace('# solution', 'crash n1\ncrash n2\nremove n3\n# solution'),
  ],
])('a level with %s gets its link', async (_, stdin) => {
  const result = await runInProcess(['lesson', 'link', '-'], { stdin });
  expect(result).toMatchObject({ code: 0, out: expect.stringContaining('#level=') });
});

test.each([
  ['with a byte order mark', Buffer.from(`\ufeff${LEVEL}`, 'utf16le')],
  ['big-endian and without a mark', Buffer.from(LEVEL, 'utf16le').swap16()],
])('a level in UTF-16, %s, is told so', async (_, stdin) => {
  const { code, err } = await runInProcess(['lesson', 'link', '-'], { stdin });
  expect(err).toContain('it is UTF-16; save it as UTF-8');
  expect(code).toBe(64);
});

test.each(['link', 'check', '--port=0'])('lesson %s refuses a level in Latin-1, and names the line', async (word) => {
  const stdin = Buffer.from(LEVEL.replace('Make n2', 'Wähle n2'), 'latin1');
  const result = await runInProcess(['lesson', word, '-'], { stdin });
  expect(result).toMatchObject({ code: 64, out: '', err: expect.stringContaining('line 4: This line is not UTF-8') });
});

test.each(['', '\ufeff'])('a level in UTF-8 that begins with %j keeps its letters', async (mark) => {
  const title = 'Wähle 日本 \ufffd';
  const { out } = await runInProcess(['lesson', 'link', '-'], { stdin: mark + LEVEL.replace('Away with n1', title) });
  const [, fragment = ''] = out.trimEnd().split('#');
  expect((await parseLevelFragment(fragment)).title).toBe(title);
});

test('a mistyped subcommand is reported as unknown, and is not treated as a file name', async () => {
  const { code, err } = await runInProcess(['lesson', 'chek', 'my-level.txt']);
  expect(err).toContain('There is no action "chek"');
  expect(code).toBe(64);
});

test('check exits with 0 for a valid level', LONG, async () => {
  const { code, out, err } = await runInProcess(['lesson', 'check', '-'], { stdin: LEVEL });
  expect(out).toMatch(
    /^ok {5}The solution solves the level after \d+ ms: leader n2\nok {5}Without "crash n1" \(line \d+\), the solution does not solve the level\nok {5}On the page, the solution wins.*\nok {5}On the page, (\d+) of \1 sequences .*\n$/,
  );
  expect(err).toBe('"Away with n1": 4 checks passed, 0 failed\n');
  expect(code).toBe(0);
});

test('check exits with 1 if the solution has an unnecessary action, also with --json', LONG, async () => {
  const stdin = LEVEL.replace('crash n1', 'heal\ncrash n1').replace('tools: crash', 'tools: crash, heal');
  const { code, out } = await runInProcess(['lesson', 'check', '-', '--json'], { stdin });
  const checkResults: readonly unknown[] = out
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line));
  expect(checkResults).toMatchObject([{ ok: true }, { ok: false }, { ok: true }]);
  expect(code).toBe(1);
});
