/**
 * Tests that `oxide-kv export` and `import` round-trip a consistent copy of all keys, and that invalid lines are
 * reported.
 */

import { execFileSync } from 'node:child_process';
import {
  chmodSync,
  existsSync,
  lstatSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test, vi } from 'vitest';
import { openOutput } from '../../../src/cli/io/output-file.ts';
import { run } from '../../../src/cli/main.ts';
import type { ClusterClient } from '../../../src/client/api.ts';
import { Cluster } from '../../../src/index.ts';
import { toLatin1 } from '../../../src/lib/bytes.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { type CommandResult, createFakeContext, runInProcess } from '../fake-context.ts';

const folder = sharedDirectory();
let cluster: Cluster;
let client: ClusterClient;
let endpoint = '';

beforeAll(async () => {
  cluster = await Cluster.start({ nodes: 1, clientPorts: true });
  await cluster.leader();
  client = cluster.client();
  endpoint = cluster.node(1).client;
});

afterAll(() => cluster.stop());

async function runCommand(argv: readonly string[], stdin = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint }, stdin });
}

async function scanKeyValues(prefix: string): Promise<readonly (readonly [string, string])[]> {
  const keyValues = await client.scan(prefix, { limit: 10_000 });
  return keyValues.map(({ key, value }) => [toLatin1(key), toLatin1(value)] as const);
}

/** Returns the remaining time to live of each key in an export. */
function parseTtls(text: string): readonly unknown[] {
  const lines = text.trimEnd().split('\n');
  return lines.map((line): unknown => Object(JSON.parse(line)).ttlMs);
}

describe('oxide-kv export and import', () => {
  test('an import restores what was exported, including binary data', async () => {
    const inputFile = join(folder, 'in.jsonl');
    const lines = [
      '{"key":"trip/a","value":"1"}',
      '{"key":"trip/ä","value":""}',
      '',
      '{"keyBase64":"dHJpcC//","valueBase64":"AP+A"}',
      '{"key":"trip/a","value":"twice"}',
    ];
    writeFileSync(inputFile, lines.join('\n'));
    expect(await runCommand(['import', inputFile])).toEqual({ code: 0, out: 'Imported 4 keys\n', err: '' });
    const storedKeyValues = await scanKeyValues('trip/');
    expect(storedKeyValues).toEqual([
      ['trip/a', 'twice'],
      ['trip/Ã¤', ''],
      ['trip/ÿ', '\0ÿ\x80'],
    ]);
    const file = join(folder, 'out.jsonl');
    const { code, out, err } = await runCommand(['export', file, '--prefix', 'trip/']);
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toMatch(/^Exported 3 keys \(\d+ B\) as of revision \d+ to .*out\.jsonl\n$/);
    expect(readFileSync(file, 'utf8')).toBe(
      '{"key":"trip/a","value":"twice"}\n{"key":"trip/ä","value":""}\n{"keyBase64":"dHJpcC//","valueBase64":"AP+A"}\n',
    );
    expect(existsSync(`${file}.part`)).toBe(false);
    for (const [key] of storedKeyValues) {
      await client.delete(Buffer.from(key, 'latin1'));
    }
    expect((await runCommand(['import', '-'], readFileSync(file, 'utf8'))).code).toBe(0);
    expect((await runCommand(['import', file])).code).toBe(0);
    expect(await scanKeyValues('trip/')).toEqual(storedKeyValues);
  });

  test('an export sees a single revision despite concurrent writes', async () => {
    const value = 'y'.repeat(600_000);
    for (let i = 0; i < 4; i++) {
      await client.set(`moment/${i}`, value);
    }
    const context = createFakeContext({ env: { OXIDE_KV_ENDPOINT: endpoint } });
    // The output is full after the first page, so the export waits for it to drain while the keys change.
    vi.spyOn(context.out, 'write').mockImplementationOnce((chunk) => !context.outSink.write(chunk));
    const waiting = new Promise<() => void>((resolve) => {
      vi.spyOn(context.out, 'once').mockImplementationOnce((_event, listener) => {
        resolve(listener);
        return context.out;
      });
    });
    const exporting = run(['export', '-', '--prefix', 'moment/'], context);
    const drain = await waiting;
    expect(context.outSink.text.includes('moment/2')).toBe(false);
    await client.set('moment/3', 'changed');
    await client.set('moment/2x', 'new');
    await client.delete('moment/2');
    drain();
    expect(await exporting).toBe(0);
    expect(context.outSink.text.replaceAll(value, 'old')).toBe(
      [0, 1, 2, 3].map((i) => `{"key":"moment/${i}","value":"old"}\n`).join(''),
    );
  });

  test('keys keep their remaining time to live in the output of export, scan and inspect, and expire after an import', async () => {
    await client.set('time/brief', '1', { ttlMs: 60_000 });
    await client.set('time/stays', '1');
    await client.set('later', '1'); // This write also persists the commit index, so `inspect` sees the earlier writes as committed.
    const [remainingTtlMs, absentTtlMs] = parseTtls((await runCommand(['export', '-', '--prefix', 'time/'])).out);
    expect(remainingTtlMs).toBeGreaterThan(30_000);
    expect(remainingTtlMs).toBeLessThanOrEqual(60_000);
    expect(absentTtlMs).toBeUndefined();
    const inspectResult = await runCommand(['inspect', join(cluster.dataDir, 'node-1'), '--keys', 'time/']);
    for (const result of [inspectResult, await runCommand(['scan', 'time/', '--json'])]) {
      expect(parseTtls(result.out)).toEqual([expect.any(Number), undefined]);
      await client.clear('time/');
      const shortTtlLines = result.out.replace(/"ttlMs":\d+/, '"ttlMs":100');
      expect((await runCommand(['import', '-'], shortTtlLines)).code).toBe(0);
      await expect.poll(() => scanKeyValues('time/')).toEqual([['time/stays', '1']]);
    }
  });

  test('invalid lines are reported, and nothing is set', async () => {
    const invalidLines = [
      '{"key":"bad/1","value":"1"}',
      '{"key":"bad/2"}',
      'not json',
      '{"key":"bad/3","value":"1","valueBase64":"AA=="}',
      '{"keyBase64":"?","value":"1"}',
      '{"key":"bad/4","value":"1","extra":1}',
      '[]',
      '{"key":"\\ud800","value":"1"}',
      `{"key":"${'k'.repeat(16_384)}","value":"1"}`,
      '{"key":"bad/6","value":"1","ttlMs":0}',
    ];
    const { code, err } = await runCommand(['import', '-'], invalidLines.join('\n'));
    expect(code).toBe(1);
    expect(err).toBe(
      'oxide-kv: Cannot import, nothing was set: line 2: "value" is missing; line 3: it is not JSON; ' +
        'line 4: "value" and "valueBase64" cannot both be present; line 5: "keyBase64" is not base64; ' +
        'line 6: field "extra" is unknown; line 7: it is not a JSON object; ' +
        'line 8: "key" is not well-formed text; line 9: "key" has 16384 bytes, expected at most 16383; ' +
        'line 10: "ttlMs" is not a time to live in milliseconds\n',
    );
    expect(await scanKeyValues('bad/')).toEqual([]);
    const backup = join(folder, 'backup.db');
    await runCommand(['snapshot', 'save', backup]);
    const snapshot = await runCommand(['import', backup]);
    expect(snapshot.err).toBe('oxide-kv: Cannot import a snapshot: use `oxide-kv snapshot restore`\n');
    const longLineResult = await runCommand(
      ['import', '-'],
      `{"key":"bad/5","value":"1"}\n${'z'.repeat(17_000_000)}\n`,
    );
    expect(longLineResult.err).toContain('line 2: it is longer than 16777216 bytes');
  });

  test('an export to /dev/stdout writes only the keys there, and does not replace that path', async () => {
    await client.set('standard/a', '1');
    const { code, out, err } = await runCommand(['export', '/dev/stdout', '--prefix', 'standard/']);
    expect({ code, out }).toEqual({ code: 0, out: '{"key":"standard/a","value":"1"}\n' });
    expect(err).toMatch(/^Exported 1 key /);
  });

  test('an export follows symbolic links, and writes to their target', async () => {
    await client.set('link/a', '1');
    const [link, innerLink, target] = ['link', 'first', 'target'].map((name) => join(folder, name));
    if (link === undefined || innerLink === undefined || target === undefined) throw new Error('Expected three paths');
    symlinkSync('first', link);
    symlinkSync(target, innerLink);
    for (const prefix of ['link/', 'none/']) {
      expect((await runCommand(['export', link, '--prefix', prefix])).code).toBe(0);
      expect([link, innerLink, target].map((path) => lstatSync(path).isSymbolicLink())).toEqual([true, true, false]);
      expect(readFileSync(target, 'utf8')).toBe(prefix === 'link/' ? '{"key":"link/a","value":"1"}\n' : '');
    }
  });

  test('an export over an existing file keeps the permissions of that file', async () => {
    const file = join(folder, 'shared');
    writeFileSync(file, '');
    chmodSync(file, 0o640);
    expect((await runCommand(['export', file])).code).toBe(0);
    expect(lstatSync(file).mode & 0o777).toBe(0o640);
  });

  test('a partially written output file is removed when the process exits', async () => {
    const context = createFakeContext({});
    const outputFolder = join(folder, 'ended');
    mkdirSync(outputFolder);
    const file = openOutput(join(outputFolder, 'a'), context, context.watchSignals());
    await file.write('half');
    expect(readdirSync(outputFolder)).toHaveLength(1);
    // Simulate the exit by calling the listener that `openOutput()` has registered.
    process.listeners('exit').at(-1)?.(0);
    expect(readdirSync(outputFolder)).toEqual([]);
    file.abort();
  });

  test.each([[['export', '-']], [['snapshot', 'save', '-']]])(
    '%j fails when its reader has closed the pipe',
    async (argv) => {
      const context = createFakeContext({ env: { OXIDE_KV_ENDPOINT: endpoint } });
      context.outSink.breakPipe();
      expect(await run(argv, context)).toBe(1);
      expect(context.errSink.text).toBe('oxide-kv: Cannot write to standard output: the reader has closed the pipe\n');
    },
  );

  test('the empty key is exported and imported like any other, and a byte order mark is ignored', async () => {
    await client.set('', 'of the empty key');
    const { out } = await runCommand(['export', '-']);
    const [firstLine = ''] = out.split('\n');
    expect(firstLine).toBe('{"key":"","value":"of the empty key"}');
    await client.delete('');
    expect(await runCommand(['import', '-'], `\ufeff${firstLine}\r\n`)).toMatchObject({ code: 0, err: '' });
    expect(await client.getText('')).toBe('of the empty key');
    await client.delete('');
  });

  test('import can check a file without writing, and can be limited to a prefix', async () => {
    const lines = '{"key":"part/a","value":"1"}\n{"key":"other/b","value":"2"}\n';
    expect((await runCommand(['import', '-', '--dry-run', '--prefix', 'part/'], lines)).out).toBe(
      'All 2 lines are valid; 1 key would be set\n',
    );
    expect(await scanKeyValues('part/')).toEqual([]);
    expect((await runCommand(['import', '-', '--prefix', 'part/'], lines)).out).toBe('Imported 1 key\n');
    expect(await scanKeyValues('other/')).toEqual([]);
  });

  test('reports errors of the operating system', async () => {
    expect((await runCommand(['import', join(folder, 'nothing')])).err).toMatch(
      /^oxide-kv: Cannot import: ENOENT: no such file/,
    );
    expect((await runCommand(['export', join(folder, 'no', 'where')])).err).toMatch(
      /^oxide-kv: Cannot create ".*where": ENOENT/,
    );
  });

  test.each([['export'], ['import'], ['export a b'], ['import a --prefx x']])('%s is a usage error', async (line) => {
    expect((await runCommand(line.split(' '))).code).toBe(64);
  });

  test('many keys and large values are imported in batches and exported in pages', async () => {
    const largeValue = 'x'.repeat(700_000);
    const lines = Array.from({ length: 1000 }, (_, i) => JSON.stringify({ key: `many/${i}`, value: `v${i}` }));
    for (const name of ['a', 'b', 'c']) lines.push(JSON.stringify({ key: `many/${name}`, value: largeValue }));
    const imported = await runCommand(['import', '-', '--json'], lines.join('\n'));
    expect(JSON.parse(imported.out)).toEqual({ ok: true, lines: 1003, keys: 1003, skipped: 0, set: 1003 });
    const { code, out, err } = await runCommand(['export', '-', '--prefix', 'many/']);
    expect(code).toBe(0);
    expect(err).toMatch(/^Exported 1,003 keys \(2\.0 MiB\) as of revision \d+\n$/);
    expect(out.trimEnd().split('\n')).toEqual(lines.toSorted());
  });

  test('import reads a named pipe only once, and export and snapshot save write to one without a temporary file', async () => {
    const pipe = join(folder, 'pipe');
    execFileSync('mkfifo', [pipe]);
    const lines = '{"key":"pipe/a","value":"1"}\n{"key":"pipe/b","value":"2"}\n';
    const [imported] = await Promise.all([runCommand(['import', pipe]), writeFile(pipe, lines)]);
    expect(imported).toEqual({ code: 0, out: 'Imported 2 keys\n', err: '' });
    const [exported, text] = await Promise.all([
      runCommand(['export', pipe, '--prefix', 'pipe/']),
      readFile(pipe, 'utf8'),
    ]);
    expect(exported).toMatchObject({ code: 0, err: '' });
    expect(text).toBe(lines);
    const [emptyExport, emptyText] = await Promise.all([
      runCommand(['export', pipe, '--prefix', 'none/']),
      readFile(pipe, 'utf8'),
    ]);
    expect([emptyExport.code, emptyText]).toEqual([0, '']);
    const [saved, snapshot] = await Promise.all([runCommand(['snapshot', 'save', pipe]), readFile(pipe)]);
    expect(saved).toMatchObject({ code: 0, err: '' });
    // A backup consists of 4096-byte pages and a 32-byte SHA-256 checksum.
    expect(snapshot.length % 4096).toBe(32);
    expect(lstatSync(pipe).isFIFO()).toBe(true);
    expect((await runCommand(['export', folder])).err).toMatch(/^oxide-kv: ".*" is a directory, not a file/);
  });

  test('two concurrent exports to one path both succeed, and leave no temporary files behind', async () => {
    const outputFolder = join(folder, 'own');
    mkdirSync(outputFolder);
    const results = await Promise.all([1, 2].map(() => runCommand(['export', join(outputFolder, 'a')])));
    expect(results.map(({ code }) => code)).toEqual([0, 0]);
    // This export fails because its target is a directory. It must not leave a temporary file behind either.
    mkdirSync(join(outputFolder, 'b'));
    expect((await runCommand(['export', `${join(outputFolder, 'b')}/`])).code).toBe(64);
    expect(readdirSync(outputFolder)).toEqual(['a', 'b']);
  });
});
