/** Tests that a shell reads a quoted argument as the text that it was made from. */

import { execFileSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { quoteForShell, quotePathForShell } from '../../../src/cli/io/shell.ts';
import { requireLinux } from '../../support/requirements.ts';
import { runInProcess } from '../fake-context.ts';

test('a shell reads each quoted text as one unchanged word', requireLinux(), () => {
  const texts = ['plain/raft.ts', 'my raft.ts', "Anna's (2).ts", '$HOME', '~', '*', 'a\\b', '"', '[::1]:9001', ''];
  const words = texts.map((text) => quoteForShell(text));
  const output = execFileSync('sh', ['-c', `printf '%s\\n' ${words.join(' ')}`], { encoding: 'utf8' });
  expect(output).toBe(`${texts.join('\n')}\n`);
  expect(words[0]).toBe('plain/raft.ts');
});

test.for(['-$tmp', '-a b', "-it's", '-*', '-a\tb\n', '-\u202ex', '--;`id`'])(
  'the advice for the value %j gives that value when it is pasted',
  requireLinux('bash'),
  async (value) => {
    const { err } = await runInProcess(['del', '--prefix', value]);
    const [, advice = ''] = / dash write (.*)/.exec(err) ?? [];
    expect(execFileSync('bash', ['-c', `printf %s ${advice}`], { encoding: 'utf8' })).toBe(`--prefix=${value}`);
  },
);

test.each(['--user=root:secret', '-root:secret@db:2379'])('the advice for %s has a placeholder', async (value) => {
  expect((await runInProcess(['del', '--prefix', value])).err).toContain('write --prefix=VALUE\n');
});

test('on Windows, a path gets double quotes if it needs any', () => {
  expect(quoteForShell('C:\\data\\node-1', 'win32')).toBe('C:\\data\\node-1');
  expect(quoteForShell('C:\\my data', 'win32')).toBe('"C:\\my data"');
});

test.each([
  ['D:\\$restored\\kv', "'D:\\$restored\\kv'"],
  ["D:\\Anna's $(1)", "'D:\\Anna''s $(1)'"],
  ['D:\\Anna’s $é', "'D:\\Anna’’s $é'"],
  ['-"a"', `'-"a"'`],
  ['D:\\a`b', "'D:\\a`b'"],
  ['D:\\“a”', "'D:\\“a”'"],
  ['\\\\host\\c$\\kv', '"\\\\host\\c$\\kv"'],
])('on Windows, PowerShell expands nothing in %s', (path, word) => {
  expect(quoteForShell(path, 'win32')).toBe(word);
});

test('a path does not look like an option', () => {
  expect(quotePathForShell('-raft.ts')).toBe('./-raft.ts');
});
