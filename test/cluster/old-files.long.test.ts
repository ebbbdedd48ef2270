/** Tests the renewal of old files, and reading past the system's cache, on a real disk. */

import nodeFs, { readdirSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join } from 'node:path';
import { expect, onTestFinished, test, vi } from 'vitest';
import { withFile } from '../../src/storage/files.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { until } from '../support/until.ts';
import { startCluster } from './support.ts';

test('a node that never runs for a whole day renews its files, too', async () => {
  const dataDir = temporaryDirectory();
  const first = await startCluster({ nodes: 1, dataDir });
  await first.client().set('color', 'blue');
  await first.stop();
  const identityPath = join(dataDir, 'node-1/node.json');
  const twoDaysAgo = new Date(Date.now() - 48 * 3_600_000);
  utimesSync(identityPath, twoDaysAgo, twoDaysAgo);

  const second = await startCluster({ nodes: 1, dataDir });
  await until('the renewal has ended', () => statSync(identityPath).mtimeMs > twoDaysAgo.getTime() + 3_600_000);
  expect(readdirSync(join(dataDir, 'node-1/wal'))).toEqual(['000002.wal']);
  await second.node(1).crash();
  await second.node(1).restart();
  expect(await second.client().getText('color')).toBe('blue');
});

test('an uncached read asks the system for O_DIRECT, and returns the bytes unless the system refuses', () => {
  const path = join(temporaryDirectory(), 'table');
  const bytes = Uint8Array.from({ length: 10_000 }, (_, i) => i % 251);
  writeFileSync(path, bytes);
  const openSpy = vi.spyOn(nodeFs, 'openSync');
  syncBuiltinESMExports();
  onTestFinished(() => {
    openSpy.mockRestore();
    syncBuiltinESMExports();
  });

  const result = withFile(new NodeFileSystem(), path, 'read', (file) => file.readUncached?.(4096, 6000));

  const directFlag = process.platform === 'linux' ? nodeFs.constants.O_DIRECT : 0;
  expect(Number(openSpy.mock.lastCall?.[1]) & directFlag).toBe(directFlag);
  const isAllowed = directFlag !== 0 && openSpy.mock.results.at(-1)?.type === 'return';
  expect(result).toEqual(isAllowed ? bytes.subarray(4096) : undefined);
});
