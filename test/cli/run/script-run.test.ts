/** Tests the output and exit codes of `demo --script`. The scripts themselves are tested in test/learn/lessons. */

import { expect, test } from 'vitest';
import { type CommandResult, runInProcess } from '../fake-context.ts';

async function runScript(script: string | Uint8Array, ...options: readonly string[]): Promise<CommandResult> {
  return await runInProcess(['demo', '--nodes', '3', '--seed', '1', '--script', '-', ...options], {
    stdin: script,
  });
}

test('a script that fails exits with 1 and reports the line number', async () => {
  const { code, out, err } = await runScript('run until leader\nexpect leader n2\ncrash n1\n');
  expect(code).toBe(1);
  expect(out).toMatch(/^run until leader\n {2}0\.\d{3} n1 .*\nexpect leader n2\n$/s);
  expect(err).toBe('oxide-kv: The script failed in line 2: Expected leader n2, found leader n1\n');
});

test('--json prints an object for each command, each event and the result', async () => {
  const { code, out } = await runScript('# who leads?\nrun until leader\nexpect leader n1\n', '--json');
  const lines = out.trimEnd().split('\n');
  expect(code).toBe(0);
  expect(JSON.parse(lines[0] ?? '')).toEqual({ line: 2, command: 'run until leader' });
  expect(JSON.parse(lines[1] ?? '')).toMatchObject({ node: 1, kind: 'role' });
  expect(JSON.parse(lines.at(-1) ?? '')).toMatchObject({ ok: true, expectations: 1 });
});

test.each([
  ['crash n1\ncrahs n2', [], /-, line 2: There is no command "crahs": did you mean "crash"\?/],
  ['run 1s\nexpect not violated', [], /-, line 2: "not violated" is about the past/],
  [Buffer.from('run 1s\r\nset name Müller', 'latin1'), [], /-, line 2: This line is not UTF-8/],
  ['crash n1', ['--client-port', '9001'], /'--script <FILE>' cannot be used with option '--client-port/],
])('usage errors exit with 64 before anything runs: %j %j', async (script, options, message) => {
  const { code, out, err } = await runScript(script, ...options);
  expect(code).toBe(64);
  expect(out).toBe('');
  expect(err).toMatch(message);
});
