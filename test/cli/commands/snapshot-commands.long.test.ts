/** Tests that `oxide-kv snapshot save` and `restore` copy all data from a running cluster into a new one. */

import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, readdirSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { readIdentity } from '../../../src/storage/data-directory.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { runInProcess } from '../fake-context.ts';
import { folder, backupFile, runCommand, testRestore, useBackup } from './snapshot-suite.ts';

useBackup();

describe('oxide-kv snapshot', () => {
  test('save leaves no temporary files behind', () => {
    expect(readdirSync(folder)).toEqual(['backup.db']);
  });

  testRestore(['memory']);

  test('two clusters restored from one backup have different names', async () => {
    const names: unknown[] = [];
    for (const name of ['one', 'two']) {
      const argv = ['snapshot', 'restore', backupFile, '--data', join(folder, name), '--nodes', '1', '--json'];
      const { cluster }: { readonly cluster?: unknown } = JSON.parse((await runCommand(argv)).out);
      names.push(cluster);
    }
    expect(typeof names[0]).toBe('string');
    expect(names[0]).not.toBe(names[1]);
  });

  test('restore gives the cluster the requested name, if it is valid', async () => {
    const argv = ['snapshot', 'restore', backupFile, '--nodes', '1', '--data'];
    const namedResult = await runCommand([...argv, join(folder, 'named'), '--cluster', 'blue', '--json']);
    expect(JSON.parse(namedResult.out)).toMatchObject({ ok: true, cluster: 'blue' });
    expect(readIdentity(new NodeFileSystem(), join(folder, 'named', 'node-1'))?.cluster).toBe('blue');
    const rejectedResult = await runCommand([...argv, join(folder, 'misnamed'), '--cluster', '1=a,2=b']);
    expect(rejectedResult).toMatchObject({
      code: 64,
      err: expect.stringContaining("Option '--cluster <NAME>' argument '1=a,2=b' is invalid"),
    });
  });

  test('restore accepts a pipe and symbolic links, and prints a command that can be pasted into a shell', async () => {
    const [link, target, data] = ['latest', "it's a", 'data'].map((name) => join(folder, name));
    if (link === undefined || target === undefined || data === undefined) throw new Error('Expected three paths');
    symlinkSync('backup.db', link);
    symlinkSync(target, data);
    const { code, out } = await runCommand(['snapshot', 'restore', link, '--data', data, '--nodes', '1']);
    expect(code).toBe(0);
    const command = `printf %s ${out.trimEnd().split('--data ')[1]}`;
    expect(execFileSync('sh', ['-c', command], { encoding: 'utf8' })).toBe(target);
    expect(readdirSync(data)).toEqual(['cluster.json', 'node-1']);
    const argv = ['snapshot', 'restore', '-', '--data', join(folder, 'piped'), '--nodes', '3'];
    const piped = await runInProcess(argv, { stdin: readFileSync(backupFile) });
    expect(piped.out).toMatch(/^Restored 3 keys /);
    expect(piped.out).toMatch(/ --id 1 --cluster \S+ --addr HOST:PORT --peers 2=HOST:PORT 3=HOST:PORT\n$/);
    // The printed command includes --engine, so that it also works with --join on an empty data directory.
    const lsmResult = await runCommand([
      'snapshot',
      'restore',
      backupFile,
      '--data',
      join(folder, 'tree'),
      '--engine',
      'lsm',
    ]);
    expect(lsmResult.out).toMatch(/ --id 1 --cluster \S+ --engine lsm --addr HOST:PORT /);
  });

  test('restore rejects a backup whose modification time is in the future, because fencing tokens could repeat', async () => {
    const futureBackup = join(folder, 'later.snapshot');
    writeFileSync(futureBackup, readFileSync(backupFile));
    const tomorrowSeconds = Date.now() / 1000 + 86_400;
    utimesSync(futureBackup, tomorrowSeconds, tomorrowSeconds);
    expect(await runCommand(['snapshot', 'restore', futureBackup, '--data', join(folder, 'early')])).toMatchObject({
      code: 1,
      err: expect.stringMatching(/the file is newer; set the clock first\n$/),
    });
  });

  test('restore rejects an existing directory and a damaged file, and leaves nothing behind', async () => {
    const existingDirectory = join(folder, 'taken');
    mkdirSync(existingDirectory);
    writeFileSync(join(existingDirectory, 'mine'), '');
    expect(await runCommand(['snapshot', 'restore', backupFile, '--data', existingDirectory])).toMatchObject({
      code: 1,
      err: `oxide-kv: Cannot restore to "${existingDirectory}": it exists, and is not an empty directory; choose an empty one, or a new subfolder\n`,
    });
    const existingFileResult = await runCommand([
      'snapshot',
      'restore',
      backupFile,
      '--data',
      join(existingDirectory, 'mine'),
    ]);
    expect(existingFileResult).toMatchObject({
      code: 1,
      err: expect.stringMatching(/it exists, and is not an empty dir/),
    });
    const damagedBackup = join(folder, 'bad.snapshot');
    writeFileSync(damagedBackup, readFileSync(backupFile, 'latin1').replace('blue', 'blew'), 'latin1');
    const targetDirectory = join(folder, 'nowhere');
    const { code, err } = await runCommand(['snapshot', 'restore', damagedBackup, '--data', targetDirectory]);
    expect(code).toBe(1);
    expect(err).toMatch(/^oxide-kv: Cannot restore ".*bad.snapshot": its SHA-256 is wrong\n$/);
    expect(readdirSync(folder).filter((name) => name.startsWith('nowhere'))).toEqual([]);
    expect((await runCommand(['snapshot', 'restore', join(folder, 'no'), '--data', targetDirectory])).err).toMatch(
      /ENOENT/,
    );
  });

  test.each([['snapshot keep'], ['snapshot save'], ['snapshot restore x'], ['snapshot restore x --nodes 0']])(
    '%s is a usage error',
    async (line) => {
      expect((await runCommand(line.split(' '))).code).toBe(64);
    },
  );
});
