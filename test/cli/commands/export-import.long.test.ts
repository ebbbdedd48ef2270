/** Tests `oxide-kv export` and `import` with much data, with named pipes, and with concurrent exports. */
import { execFileSync } from 'node:child_process';
import { lstatSync, mkdirSync, readdirSync } from 'node:fs';
import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { folder, runCommand, useCluster } from './export-fixture.ts';

useCluster();

describe('oxide-kv export and import', () => {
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
