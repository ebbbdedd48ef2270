/** Compares the run of a cluster in memory with that of a cluster that keeps its data in a directory. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished } from 'vitest';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/time-travel/virtual-cluster.ts';

const SCRIPT = [
  'run until leader',
  'set color red',
  'run 50ms',
  'add',
  'run 2s',
  'undo',
  'add',
  'run 2s',
  'remove n2',
  'run 2s',
  'crash n1',
  'run 300ms',
  'restart n1',
  'run 300ms',
];

async function computeRunHash(options: Partial<VirtualClusterOptions>): Promise<string> {
  const cluster = await VirtualCluster.start({
    nodes: 3,
    seed: 5,
    mutantRegistry,
    ...options,
  });
  onTestFinished(() => cluster.stop());
  const executor = new Executor(cluster);
  onTestFinished(() => executor.close());
  for (const line of SCRIPT) {
    const parsed = parseCommand(line);
    if (parsed.kind !== 'ok') throw new Error(`${line}: ${parsed.message}`);
    const result = executor.perform(parsed.action);
    // Only `run` and `undo` are awaited. The other commands complete during a later `run`.
    if (/^(run|undo)/.test(line)) await result;
    else result.catch(() => undefined);
    // Real commands arrive in separate iterations of the event loop.
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(cluster.view().nodes.map(({ id }) => id)).toContain(5);
  return cluster.hash;
}

/** Checks that a run in a directory has the same hash as the run in memory. */
export async function expectSameHash(engine: 'memory' | 'lsm'): Promise<void> {
  const dataDir = mkdtempSync(join(tmpdir(), 'oxide-kv-home-'));
  onTestFinished(() => rmSync(dataDir, { recursive: true }));
  expect(await computeRunHash({ engine, dataDir })).toBe(await computeRunHash({ engine }));
}
