/**
 * Tests that the data directory of a simulated cluster can be read while it runs, and reused by later simulated or real clusters.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, describe, expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../../src/cluster/cluster.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { until } from '../../cluster/support.ts';
import { markMatchingTestsAsLong } from '../../support/long.ts';

const folders: string[] = [];
afterEach(() => {
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true, force: true });
});

function createTempDirectory(): string {
  const folder = mkdtempSync(join(tmpdir(), 'oxide-kv-home-'));
  folders.push(folder);
  return folder;
}

/** Starts a cluster whose virtual time runs faster than the default speed. */
async function startCluster(options: Partial<VirtualClusterOptions>): Promise<VirtualCluster> {
  const cluster = await VirtualCluster.start({ seed: 3, ...options });
  onTestFinished(() => cluster.stop());
  for (let i = 0; i < 3; i++) cluster.time.control('faster');
  cluster.time.control('run');
  return cluster;
}

async function inspect(path: string): Promise<string> {
  const { out, err } = await runInProcess(['inspect', path, '--verify']);
  return out + err;
}

describe('the data directory of a VirtualCluster', () => {
  test.each(['memory', 'lsm'] as const)(
    'can be read while in use, and reused by later clusters, with the %s engine',
    markMatchingTestsAsLong(/lsm/),
    async (engine) => {
      const dataDir = createTempDirectory();
      const first = await startCluster({ dataDir, engine, nodes: 3 });
      await first.client().set('color', 'red');
      const { leader } = first.view();
      const output = await inspect(join(dataDir, `node-${leader}`));
      expect(output).toMatch(new RegExp(`node ${leader} of cluster "demo"[^]* engine ${engine}[^]*Valid`));
      await first.node(leader).compact();
      await first.client().set('shape', 'round');
      await expect(VirtualCluster.start({ seed: 3, dataDir })).rejects.toThrow(/in use|uses/);
      await first.removeNode(leader);
      await first.stop();

      const realCluster = await Cluster.start({ dataDir });
      onTestFinished(() => realCluster.stop());
      expect(realCluster.nodes.map(({ id }) => id)).toEqual([1, 2, 3].filter((id) => id !== leader));
      expect(await realCluster.client().getText('color')).toBe('red');
      await realCluster.client().set('color', 'blue');
      await realCluster.stop();

      const second = await startCluster({ dataDir });
      expect(await second.client().getText('color')).toBe('blue');
      expect(await second.client().getText('shape')).toBe('round');
      await second.time.beginCommand('set color green');
      await second.client().set('color', 'green');
      expect((await second.addNode()).id).toBe(4);
      await second.time.undo();
      second.time.control('run');
      expect(await second.client().getText('color')).toBe('blue');
      const { nodes } = second;
      await second.stop();
      const third = await startCluster({ dataDir });
      expect(third.nodes.map(({ id }) => id)).toEqual(nodes.map(({ id }) => id));
    },
  );

  test('lets the other nodes reject a node whose data was deleted between two runs', async () => {
    const dataDir = createTempDirectory();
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
