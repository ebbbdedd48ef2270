/**
 * Tests that the data directory of a simulated cluster can be read while it runs, and reused by later simulated or real
 * clusters.
 */
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { temporaryDirectory, until } from '../../cluster/support.ts';
import { startCluster, expectDirectoryReused } from './reused-directory.ts';

describe('the data directory of a VirtualCluster', () => {
  test('can be read while in use, and reused by later clusters, with the memory engine', () =>
    expectDirectoryReused('memory'));

  test('lets the other nodes reject a node whose data was deleted between two runs', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ dataDir, nodes: 3 });
    await first.client().set('color', 'red');
    await first.stop();
    rmSync(join(dataDir, 'node-1'), { recursive: true });
    const second = await startCluster({ dataDir });
    const rejectingNodes = new Set<number>();
    second.onEvent(({ kind, node, text }) => kind === 'rejectPeer' && text.includes('n1') && rejectingNodes.add(node));
    await until('both other nodes reject n1', () => rejectingNodes.size === 2);
    expect(await second.client().getText('color')).toBe('red');
  });
});
