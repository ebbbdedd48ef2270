/** Tests that `import` and `check` give one message with the cause for a file that does not consist of JSON lines. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { describe, expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/directories.ts';
import { type CommandResult, runInProcess } from '../fake-context.ts';

const IMPORT = ['import', '--dry-run'];
const RECORD = { key: 'k', value: 'v' };
const OPERATION = { process: 1, op: 'set', ...RECORD, start: '1', end: '2', outcome: 'ok' };

function runOnFile(command: readonly string[], content: string | Uint8Array): Promise<CommandResult> {
  const path = join(temporaryDirectory(), 'input');
  writeFileSync(path, content);
  return runInProcess([...command, path]);
}

describe.each([
  { command: IMPORT, object: RECORD, code: 1 },
  { command: ['check'], object: OPERATION, code: 2 },
])('$command', ({ command, object, code }) => {
  const line = JSON.stringify(object);
  const lines = `${line}\n${line}\n`;

  test.each([
    ['a JSON array', JSON.stringify([object, object])],
    ['a JSON array', `\ufeff\r\n${JSON.stringify([object, object], undefined, 2)}`],
    ['JSON that spans several lines', JSON.stringify(object, undefined, 2)],
    ['compressed with gzip', gzipSync(lines)],
    ['UTF-16', Buffer.from(`\ufeff${lines}`, 'utf16le')],
    ['CR alone', lines.replaceAll('\n', '\r')],
    ['JSON', 'key,value\na,1\nb,2\n'],
  ])('names the cause in one message: %s', async (cause, content) => {
    const result = await runOnFile(command, content);
    expect(result).toMatchObject({ code, err: expect.stringContaining(cause) });
    expect(result.err).not.toContain('line 2');
  });

  test('skips lines of only spaces', async () => {
    const expected = await runOnFile(command, lines);
    expect(expected.code).toBe(0);
    expect(await runOnFile(command, `\ufeff \r\n${line}\r\n \t \r\n${line}\r\n  `)).toEqual(expected);
  });
});

test('import refuses a large binary value as it does any large value', async () => {
  const line = JSON.stringify({ key: 'k', valueBase64: Buffer.alloc(5 * 2 ** 20).toString('base64') });
  expect(await runOnFile(IMPORT, line)).toMatchObject({
    code: 1,
    err: expect.stringContaining('line 1: "value" has 5242880 bytes, expected at most'),
  });
});

const SETTINGS = { version: 25, 'shop/currency': 'EUR', 'shop/limits': { key: [1] } };

test.each([
  ['indented settings', JSON.stringify(SETTINGS, undefined, 2)],
  ['settings on one line', JSON.stringify(SETTINGS)],
  ['a listing of etcdctl', JSON.stringify({ header: {}, kvs: [RECORD], count: 1 }, undefined, 2)],
  ['an array', JSON.stringify([RECORD])],
  ['lines with other fields', '{"name":"a"}\n{"name":"b"}\n'],
  ['a table', 'key,value\na,1\n'],
  ['one assignment', 'color=blue'],
])('import shows a valid line for %s, and guesses no conversion', async (_name, content) => {
  const { code, err } = await runOnFile(IMPORT, content);
  expect(code).toBe(1);
  expect(err).not.toContain('jq');
  const [, line = ''] = /A valid line is (.*)/.exec(err) ?? [];
  expect((await runOnFile(IMPORT, line)).out).toContain('1 key would be set');
});
