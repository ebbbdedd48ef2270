/** Tests that `oxide-kv snapshot restore` takes a backup that exceeds its heap with `lsm`, and refuses it otherwise. */

import { existsSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { temporaryDirectory } from '../../support/directories.ts';
import { buildEtcdBackup, createKeyValue } from '../offline/backups.ts';
import { CliProcess } from '../processes.ts';

test.each([
  { name: 'keys', count: 20_000, keyBytes: 5000, valueBytes: 1 },
  { name: 'values', count: 100, keyBytes: 10, valueBytes: 1_000_000 },
])('100 MB of $name on a heap of 64 MiB', async ({ count, keyBytes, valueBytes }) => {
  const folder = temporaryDirectory();
  const value = 'v'.repeat(valueBytes);
  const keyValues = Array.from({ length: count }, (_, i) => createKeyValue(`${i}/`.padEnd(keyBytes), value, 10 + i));
  writeFileSync(join(folder, 'backup.db'), buildEtcdBackup(keyValues));
  const options = { cwd: folder, env: { NODE_OPTIONS: '--max-old-space-size=64' } };
  const argv = ['snapshot', 'restore', 'backup.db', '--data', 'data', '--nodes', '1', '--json'];

  const refusal = await new CliProcess(argv, options).finished;
  expect(refusal).toMatchObject({ exitStatus: 1, out: expect.stringContaining('restore it with --engine lsm') });
  expect(existsSync(join(folder, 'data'))).toBe(false);

  const { exitStatus, out } = await new CliProcess([...argv, '--engine', 'lsm'], options).finished;
  expect(exitStatus).toBe(0);
  // Every built backup has one more key.
  expect(JSON.parse(out)).toMatchObject({ keys: count + 1 });
});
