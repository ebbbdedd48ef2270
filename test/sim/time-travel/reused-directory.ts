/** Starts clusters one after another in the same data directory. */
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { Cluster } from '../../../src/cluster/cluster.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';
import { runInProcess } from '../../cli/fake-context.ts';
import { temporaryDirectory } from '../../cluster/support.ts';

/** Starts a cluster whose virtual time runs faster than the default speed. */
export async function startCluster(options: Partial<VirtualClusterOptions>): Promise<VirtualCluster> {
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

/** Inspects the directory of a running cluster, and then hands it to a real cluster and to two simulated ones. */
export async function expectDirectoryReused(engine: 'memory' | 'lsm'): Promise<void> {
  const dataDir = temporaryDirectory();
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
}
