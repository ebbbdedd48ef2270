/** Tests that `oxide-kv snapshot restore` takes a backup that exceeds its heap with `lsm`, and refuses it otherwise. */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/directories.ts';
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
