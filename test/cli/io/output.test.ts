/**
 * Tests that output is safe for a terminal and stops quietly on a broken pipe. Also tests the suggestions for mistyped
 * words.
 */

import { closeSync, openSync } from 'node:fs';
import { Writable } from 'node:stream';
import { describe, expect, test } from 'vitest';
import { addNpxPrefix } from '../../../src/cli/io/npx-prefix.ts';
import { CliOutput, FileSink, formatSafeJson } from '../../../src/cli/io/output.ts';
import { run } from '../../../src/cli/main.ts';
import { computeEditDistance, findNearestWord } from '../../../src/lib/nearest.ts';
import { requireLinux } from '../../support/requirements.ts';
import { MemorySink, createFakeContext } from '../fake-context.ts';

describe('CliOutput', () => {
  test('after a broken pipe, output is dropped, and `closed` and flush() resolve', async () => {
    const sink = new MemorySink();
    const out = new CliOutput(sink);
    out.write('before');
    sink.breakPipe();
    out.write('after');
    await out.closed;
    await out.flush();
    expect(sink.text).toBe('before');
    expect(out.isClosed).toBe(true);
  });

  test.for(['EPIPE', 'ETIMEDOUT'])('writeAndWait() stops waiting for a stream that fails with %s', async (code) => {
    const stalledPipe = new Writable({ highWaterMark: 1, write: () => undefined });
    const out = new CliOutput(stalledPipe);
    const waiting = out.writeAndWait('before');
    stalledPipe.destroy(Object.assign(new Error(code), { code }));
    await waiting;
    await out.writeAndWait('after');
    expect([out.isClosed, out.failure?.message]).toEqual(code === 'EPIPE' ? [true, undefined] : [false, code]);
  });

  // Only Linux has /dev/full.
  test('a full disk under standard output is reported, and the command exits with 1', requireLinux(), async () => {
    const descriptor = openSync('/dev/full', 'w');
    const context = { ...createFakeContext({}), out: new CliOutput(new FileSink(descriptor)) };
    expect(await run(['--version'], context)).toBe(1);
    expect(context.errSink.text).toMatch(/^oxide-kv: Cannot write to standard output: ENOSPC/);
    closeSync(descriptor);
  });

  test('line() sanitizes untrusted text and prints only one line', () => {
    const sink = new MemorySink();
    new CliOutput(sink).line('a\u001b[2Jb\nc\u202e');
    expect(sink.text).toBe('a␛[2Jb␊c⟨U+202E⟩\n');
  });

  test('line() prefixes suggested commands with npx, and dataLine() does not', () => {
    const sink = new MemorySink();
    const out = new CliOutput(sink, (text) => addNpxPrefix(text, ['serve']));
    out.line('oxide-kv: No data in /srv/oxide-kv here. Start it: oxide-kv serve, or `npx oxide-kv demo`');
    out.dataLine('set "k" to "oxide-kv demo"');
    expect(sink.text.split('\n')).toEqual([
      'oxide-kv: No data in /srv/oxide-kv here. Start it: npx oxide-kv serve, or `npx oxide-kv demo`',
      'set "k" to "oxide-kv demo"',
      '',
    ]);
  });

  test.for([
    ['my oxide-kv data', "Start it: %oxide-kv serve --data '/srv/my oxide-kv data'"],
    ['.', 'Restored to /srv/my oxide-kv demo; see "%oxide-kv status"'],
    ['oxide-kv lab.ts', `"oxide-kv lab.ts" exists. Check it with "%oxide-kv lab 'oxide-kv lab.ts'"`],
    ['--data=./oxide-kv demo/', 'Cannot use "oxide-kv demo"; use `%oxide-kv export`'],
    ['try: oxide-kv demo', 'Key "try: oxide-kv demo" not found'],
    ['keys.jsonl', 'line 1: field "oxide-kv notes" is unknown'],
    ['', '  to add it    %oxide-kv member remove 2, then %oxide-kv member add 2 a:1'],
  ] as const)("npx stays out of a user's text: %s", ([word, text]) => {
    expect(addNpxPrefix(text.replaceAll('%', ''), [word])).toBe(text.replaceAll('%', 'npx '));
  });

  test('write() keeps bytes as they are', () => {
    const sink = new MemorySink();
    new CliOutput(sink).write(new Uint8Array([0, 255, 27, 10]));
    expect([...sink.bytes]).toEqual([0, 255, 27, 10]);
  });
});

describe('formatSafeJson()', () => {
  test.each(['plain', 'ESC \u001b', 'C1 \u009b', 'bidi \u202e', 'tag \u{e0041}', '"\\\n', '\ud800', 'é 你 😀'])(
    'is safe for a terminal and parses back: %j',
    (text) => {
      const json = formatSafeJson({ text });
      // oxlint-disable-next-line no-control-regex -- the test checks that no control characters are printed
      expect(json).not.toMatch(/[\u0000-\u001f\u007f-\u009f\u202e\u{e0041}]/u);
      expect(JSON.parse(json)).toEqual({ text });
    },
  );
});

describe('findNearestWord()', () => {
  const commandNames = ['demo', 'serve', 'node', 'set', 'get', 'del', 'scan', 'cas', 'status'];
  test.each([
    ['sevre', 'serve'],
    ['srve', 'serve'],
    ['stat', 'status'],
    ['staus', 'status'],
    ['gt', 'get'],
    ['nodes', 'node'],
    ['dmeo', 'demo'],
    ['xyzzy', undefined],
    ['', undefined],
  ])('%s → %s', (input, word) => {
    expect(findNearestWord(input, commandNames)).toBe(word);
  });

  test('quickly finds that a very long text has no match', () => {
    expect(findNearestWord('x'.repeat(50_000_000), commandNames)).toBeUndefined();
  });

  test('computeEditDistance() counts a swap of adjacent letters as one edit', () => {
    expect(computeEditDistance('abcd', 'abdc')).toBe(1);
    expect(computeEditDistance('', 'abc')).toBe(3);
    expect(computeEditDistance('kitten', 'sitting')).toBe(3);
  });
});
