/** Tests that `oxide-kv snapshot restore` takes a backup that exceeds its heap with `lsm`, and refuses it otherwise. */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { temporaryDirectory } from '../../support/directories.ts';
import { runInProcess } from '../fake-context.ts';
import { buildEtcdBackup, createKeyValue } from '../offline/backups.ts';
import { CliProcess } from '../processes.ts';

function restore(folder: string, ...options: readonly string[]): CliProcess['finished'] {
  const argv = ['snapshot', 'restore', 'backup.db', '--data', 'data', '--nodes', '1', '--json', ...options];
  return new CliProcess(argv, { cwd: folder, env: { NODE_OPTIONS: '--max-old-space-size=64' } }).finished;
}

test.each([
  { name: 'keys', count: 20_000, keyBytes: 5000, valueBytes: 1 },
  { name: 'values', count: 100, keyBytes: 10, valueBytes: 1_000_000 },
])('100 MB of $name on a heap of 64 MiB', async ({ count, keyBytes, valueBytes }) => {
  const folder = temporaryDirectory();
  const value = 'v'.repeat(valueBytes);
  const keyValues = Array.from({ length: count }, (_, i) => createKeyValue(`${i}/`.padEnd(keyBytes), value, 10 + i));
  writeFileSync(join(folder, 'backup.db'), buildEtcdBackup(keyValues));

  const refusal = await restore(folder);
  expect(refusal).toMatchObject({ exitStatus: 1, out: expect.stringContaining('restore it with --engine lsm') });
  expect(existsSync(join(folder, 'data'))).toBe(false);

  const { exitStatus, out } = await restore(folder, '--engine', 'lsm');
  expect(exitStatus).toBe(0);
  // Every built backup has one more key.
  expect(JSON.parse(out)).toMatchObject({ keys: count + 1 });
});

test('as many leases as a store holds on a heap of 64 MiB', async () => {
  const folder = temporaryDirectory();
  const leases = Array.from({ length: 33_000 }, (_, i) => ({
    id: BigInt(i + 1),
    ttlSeconds: 60,
    remainingSeconds: 0,
    isSingleKey: false,
  }));
  const keyValues = leases.map(({ id }, i) => createKeyValue(`k${i}`, '', 10 + i, { lease: id }));
  writeFileSync(join(folder, 'backup.db'), buildEtcdBackup(keyValues, leases));
  const { exitStatus, out } = await restore(folder, '--engine', 'lsm');
  expect(exitStatus).toBe(0);
  expect(JSON.parse(out)).toMatchObject({ leases: leases.length + 1 });
});

test('a restore suggests serve only if the data fit into the share of each node in a container', async () => {
  const folder = temporaryDirectory();
  const backup = join(folder, 'backup.db');
  const keyValues = Array.from({ length: 12 }, (_, i) => createKeyValue(`k${i}`, 'v'.repeat(1_000_000), 10 + i));
  writeFileSync(backup, buildEtcdBackup(keyValues));
  // One node has a quota of 28 MiB here, each of two has 10 MiB, and each of three has 4 MiB.
  const container = vi.spyOn(process, 'constrainedMemory').mockReturnValue(144 * 2 ** 20);
  onTestFinished(() => container.mockRestore());
  const restoreTo = (name: string, ...options: readonly string[]) =>
    runInProcess(['snapshot', 'restore', backup, '--data', join(folder, name), ...options]);

  const { code, out, err } = await restoreTo('three');
  expect([code, existsSync(join(folder, 'three/node-3'))]).toEqual([0, true]);
  expect(out).not.toContain('oxide-kv serve');
  expect(out).toContain("Copy each node's directory to its own machine, and start the first with: oxide-kv node");
  expect(err).toMatch(/each of 3 nodes a quota of 4.0 MiB.* with --engine lsm or --nodes 2\n/);
  expect((await restoreTo('json', '--json')).err).toBe(err);

  for (const options of [
    ['--nodes', '2'],
    ['--engine', 'lsm'],
  ]) {
    const result = await restoreTo(options.join(''), ...options);
    expect(result).toMatchObject({
      code: 0,
      out: expect.stringContaining('Start it: oxide-kv serve'),
      err: expect.not.stringContaining('quota'),
    });
  }
});
