/**
 * Tests the output and exit code of `oxide-kv check` for linearizable, non-linearizable, hard-to-decide and malformed
 * histories.
 */

import { readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test, vi } from 'vitest';
import { run } from '../../../src/cli/main.ts';
import type { Operation } from '../../../src/sim/linearizability/history.ts';
import { parseHistoryScript } from '../../sim/linearizability/history-script.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { formatHistory } from '../../support/history.ts';
import { LONG } from '../../support/tags.ts';
import { type CommandResult, createFakeContext, runInProcess } from '../fake-context.ts';
import { BIN, CliProcess } from '../processes.ts';

const folder = sharedDirectory();
const file = join(folder, 'history.jsonl');

async function runCheck(
  history: readonly Operation[] | string,
  args: readonly string[] = [],
  isTty = false,
): Promise<CommandResult> {
  writeFileSync(file, typeof history === 'string' ? history : formatHistory(history));
  return await runInProcess(['check', file, ...args], { isTty });
}

/** Returns the fields of a `set` of one key, or of a transaction that sets several. */
function createWrite(keyNumbers: readonly number[]): object {
  const ops = keyNumbers.map((number) => ({ op: 'set', key: `k${number}`, value: 'v' }));
  return ops.length === 1 ? { ...ops[0] } : { op: 'txn', ops };
}

const STALE_READ_HISTORY = parseHistoryScript(
  '1 set k a 1000000-2500000 \n 1 set k b 3000000-4000000 \n 12 get k a 14000000-15000000',
);

/**
 * This history is slow to check. It has many concurrent compare-and-swap operations with repeated values, and a wrong
 * read at the end.
 */
const HARD_HISTORY = parseHistoryScript(
  [
    ...Array.from({ length: 32 }, (_, i) => `${i} cas k v${i % 7} v${(i * 3 + 1) % 7} swapped 0-100`),
    ...Array.from({ length: 5 }, (_, i) => `${40 + i} set k v${i} 0-100`),
    '50 get k v1 200-201',
    '50 get k v2 202-203',
  ].join('\n'),
);

/** Checks the stale read, with code that runs at the start of the process that searches. */
function checkWithPreload(code: string): CliProcess['finished'] {
  writeFileSync(file, formatHistory(STALE_READ_HISTORY));
  writeFileSync(join(folder, 'preload.cjs'), `if (process.send !== undefined) { ${code} }`);
  return new CliProcess(['check', file], { cwd: folder, env: { NODE_OPTIONS: '--require ./preload.cjs' } }).finished;
}

describe('oxide-kv check', () => {
  test('passes a linearizable history', async () => {
    const history = parseHistoryScript('1 set k a 0-1 \n 2 get k a 2-3 \n 3 set k b 4-? \n 3 set k c 4-5!');
    expect(await runCheck(history)).toEqual({
      code: 0,
      out: 'Linearizable: 4 operations, of which 1 failed and 1 had an unknown outcome\n',
      err: '',
    });
    expect((await runCheck(parseHistoryScript('1 get k - 0-1'))).out).toBe('Linearizable: 1 operation\n');
    expect(await runCheck(history, ['--json'])).toEqual({
      code: 0,
      out: '{"result":"linearizable","operations":4}\n',
      err: '',
    });
  });

  test('explains the violation in a history that is not linearizable', async () => {
    expect(await runCheck(STALE_READ_HISTORY)).toEqual({
      code: 1,
      out: [
        'Not linearizable: key "k". Of 3 operations, these show the violation:',
        '  #1  0.000 ms to 1.500 ms    process 1   set "k" to "a"',
        '  #2  2.000 ms to 3.000 ms    process 1   set "k" to "b"',
        '  #3  13.000 ms to 14.000 ms  process 12  get "k" saw "a"',
        'No order fits. The longest valid prefix is #1, #2. Next must be #3, but it saw "a" and "k" holds "b"',
        '',
      ].join('\n'),
      err: '',
    });
  });

  test('explains the violation as JSON, with the original operations', async () => {
    const { code, out, err } = await runCheck(STALE_READ_HISTORY, ['--json']);
    expect({ code, err }).toEqual({ code: 1, err: '' });
    expect(JSON.parse(out)).toEqual({
      result: 'violation',
      operations: 3,
      keys: ['k'],
      reason: 'No order fits. The longest valid prefix is #1, #2. Next must be #3, but it saw "a" and "k" holds "b"',
      explanation: formatHistory(STALE_READ_HISTORY)
        .trimEnd()
        .split('\n')
        .map((line, index) => ({
          text: ['set "k" to "a"', 'set "k" to "b"', 'get "k" saw "a"'][index],
          operation: JSON.parse(line) as unknown,
        })),
    });
  });

  test('does not print control characters from keys and values', async () => {
    const history: readonly Operation[] = [
      {
        process: 1,
        action: { kind: 'get', key: '\u001b]0;x\u0007\u202e__proto__', value: '\u009b2J\u2028' },
        start: 0n,
        end: 1n,
        outcome: 'ok',
      },
    ];
    for (const args of [[], ['--json']]) {
      const { code, out } = await runCheck(history, args);
      expect(code).toBe(1);
      // oxlint-disable-next-line no-control-regex -- the test checks that no control characters are printed
      expect(out).not.toMatch(/[\u0000-\u0009\u000b-\u001f\u007f-\u009f\u2028\u202e]/);
    }
  });

  test('reports `undecided` when the time budget is too small', async () => {
    const { code, out } = await runCheck(HARD_HISTORY, ['--budget-ms', '20']);
    expect(code).toBe(3);
    expect(out).toMatch(/^Undecided after [\d,]+ steps: key "k"\nThe other keys have no violation\./);
    const json = await runCheck(HARD_HISTORY, ['--budget-ms', '20', '--json']);
    expect(json.code).toBe(3);
    expect(JSON.parse(json.out)).toMatchObject({ result: 'undecided', operations: 39, keys: ['k'] });
  });

  test('reports `undecided` for a history whose failed states do not fit into the heap', LONG, async () => {
    // Each write has a read, so that the search must try every set of writes before it reaches the wrong read.
    const pairs = Array.from(
      { length: 40 },
      (_, i) => `${i} set k v${i % 20} 0-100 \n ${40 + i} get k v${i % 20} 0-100`,
    );
    writeFileSync(
      file,
      formatHistory(parseHistoryScript([...pairs, '0 get k v0 200-201', '0 get k v1 202-203'].join('\n'))),
    );

    const env = { NODE_OPTIONS: '--max-old-space-size=24' };
    const result = await new CliProcess(['check', file], { env }).finished;
    expect(result).toMatchObject({ exitStatus: 3, out: expect.stringMatching(/^Undecided after/) });
  });

  test.each([
    ['few keys and one transaction', (i: number) => createWrite(i === 0 ? [0, 1] : [i % 300]), 60_000, 400_000],
    ['small transactions', (i: number) => ({ op: 'txn', ops: [createWrite([i % 300])] }), 30_000, 300_000],
    ['one key', (i: number) => ({ op: 'set', key: 'k', value: `v${i % 7}` }), 10_000, 120_000],
    ['many keys', (i: number) => ({ op: 'set', key: `k${i}`, value: 'v' }), 20_000, 150_000],
    ['long values', (i: number) => ({ op: 'set', key: 'k', value: `${i}€`.padEnd(20_000) }), 300, 1500],
  ])('reports `undecided` only if a history with %s exceeds the heap', LONG, async (_, createStep, few, many) => {
    const formatLine = (i: number): string =>
      JSON.stringify({ process: 1, ...createStep(i), start: 2 * i, end: 2 * i + 1, outcome: 'ok' });
    const check = (length: number): Promise<unknown> => {
      writeFileSync(file, Array.from({ length }, (__, i) => formatLine(i)).join('\n'));
      return new CliProcess(['check', file], { env: { NODE_OPTIONS: '--max-old-space-size=48' } }).finished;
    };
    expect(await check(few)).toMatchObject({ exitStatus: 0 });
    expect(await check(many)).toMatchObject({ exitStatus: 3, out: expect.stringMatching(/^Undecided: .* this heap/) });
  });

  test('leaves no core dump when the heap is full', LONG, async () => {
    const line = { process: 1, op: 'set', key: 'k', start: 0, end: 1, outcome: 'ok' };
    const lines = Array.from({ length: 1500 }, (_, i) => JSON.stringify({ ...line, value: `${i}€`.padEnd(20_000) }));
    writeFileSync(file, lines.join('\n'));

    const command = [process.execPath, '--max-old-space-size=16', BIN, 'check', file];
    const args = ['-c', 'ulimit -c "$(ulimit -H -c)"; exec "$@"', 'sh', ...command];
    const result = await new CliProcess(args, { program: 'sh', cwd: folder }).finished;
    expect(result).toMatchObject({ exitStatus: 3, out: expect.stringMatching(/^Undecided: .* this heap/), err: '' });
    expect(readdirSync(folder).filter((name) => name.startsWith('core'))).toEqual([]);
  });

  test.each([
    ['a timer', 'setInterval(() => {}, 60_000)'],
    ['messages of its own', "process.send('started'); process.send({ kind: 'metrics' })"],
    ['much output', "process.stdout.write('x'.repeat(1_000_000))"],
    [
      'a helper that shares its pipes',
      "require('node:child_process').spawn('sh', ['-c', 'while kill -0 $0; do sleep 1; done', process.ppid], { stdio: [0, 1, 2] })",
    ],
  ])('ends with the verdict although a preloaded module has %s', LONG, async (_, code) => {
    expect(await checkWithPreload(code)).toMatchObject({ exitStatus: 1, out: expect.stringMatching(/^Not linear/) });
  });

  test.each(['SIGHUP', 'SIGUSR1', 'SIGUSR2'])('without a terminal, survives %s to its job', LONG, async (signal) => {
    const result = await checkWithPreload(`process.stdin.once('end', () => process.kill(0, '${signal}'))`);
    expect(result).toMatchObject({ exitStatus: 1, out: expect.stringMatching(/^Not linearizable/), err: '' });
  });

  test('advises no larger heap if the system has killed the search', LONG, async () => {
    const { exitStatus, out } = await checkWithPreload("process.kill(process.pid, 'SIGKILL')");
    expect(exitStatus).toBe(3);
    expect(out).toMatch(/^Undecided: the search was killed/);
    expect(out).not.toContain('--max-old-space-size');
  });

  test('the time budget includes the wait for the input', async () => {
    const context = { ...createFakeContext({}), readStdin: () => new Promise<Uint8Array>(() => undefined) };
    expect(await run(['check', '-', '--budget-ms', '1'], context)).toBe(3);
    expect(context.outSink.text).toMatch(/^Undecided: the time ran out while the history was read/);
  });

  test.each(['', '\ufeff\r\n \n', '{"process":1,"op":"txn","ops":[],"start":"0","end":"1","outcome":"ok"}'])(
    'rejects the history %j, in which there is nothing to check',
    async (history) => {
      const err = 'oxide-kv: Cannot check history: it has no operation on any key. Has its recording failed?\n';
      expect(await runCheck(history)).toEqual({ code: 2, out: '', err });
    },
  );

  test('rejects a malformed history, and names the line', async () => {
    const malformedHistory = `${formatHistory(STALE_READ_HISTORY)}\n{"process":1}\n`;
    const message = 'Cannot read history at line 5: outcome is missing, expected "ok", "fail" or "unknown"';
    expect(await runCheck(malformedHistory)).toEqual({ code: 2, out: '', err: `oxide-kv: ${message}\n` });
    const { code, out } = await runCheck(malformedHistory, ['--json']);
    expect(code).toBe(2);
    expect(JSON.parse(out)).toEqual({ ok: false, code: 'bad_request', message });
  });

  test('rejects a missing file', async () => {
    expect(await runInProcess(['check', join(folder, 'nothing')])).toMatchObject({
      code: 2,
      err: expect.stringMatching(/^oxide-kv: Cannot read history: ENOENT: no such file/),
    });
    expect(await runInProcess(['check', folder])).toMatchObject({ code: 2 });
  });

  test('reads standard input', async () => {
    expect(await runInProcess(['check', '-'], { stdin: formatHistory(STALE_READ_HISTORY) })).toMatchObject({
      code: 1,
      out: expect.stringMatching(/^Not linearizable/),
    });
  });

  test.each([['check'], ['check a b'], ['check a --budget-ms 0'], ['check a --budget']])(
    '%s is a usage error',
    async (line) => {
      expect(await runInProcess(line.split(' '))).toMatchObject({ code: 64 });
    },
  );

  test('shows a progress line on a terminal, and removes it at the end', async () => {
    let nowMs = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 250));
    try {
      const { out, err } = await runCheck(
        parseHistoryScript('1 set a a 0-1 \n 1 get b - 0-1 \n 2 get a a 3-4'),
        [],
        true,
      );
      expect(out).toBe('Linearizable: 3 operations\n');
      expect(err.split('\r')).toEqual([
        '',
        'Read 3 operations\u001b[K',
        'Checked 2 of 3 operations\u001b[K',
        'Checked 3 of 3 operations\u001b[K',
        '\u001b[K',
      ]);
      expect((await runCheck(STALE_READ_HISTORY, ['--json'], true)).err).toBe('');
      expect((await runCheck(STALE_READ_HISTORY)).err).toBe('');
    } finally {
      clock.mockRestore();
    }
  });
});
