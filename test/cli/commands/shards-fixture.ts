/** Three clusters for the tests of commands on a sharded store. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, beforeEach } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { type CommandResult, runInProcess } from '../fake-context.ts';

export let clusters: readonly Cluster[] = [];
export let folder = '';
/** The client endpoints of the three clusters. */
export let [a, b, c] = ['', '', ''];

/** Starts the clusters for the tests of a file, empties them before each test, and stops them afterwards. */
export function useClusters(): void {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'oxide-kv-shards-'));
    clusters = await Promise.all([1, 2, 3].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
    [a = '', b = '', c = ''] = clusters.map((cluster) => cluster.node(1).client);
  });
  beforeEach(async () => {
    await Promise.all(clusters.map((cluster) => cluster.reset()));
  });
  afterAll(async () => {
    await Promise.all(clusters.map((cluster) => cluster.stop()));
    rmSync(folder, { recursive: true, force: true });
  });
}

export async function runCommand(argv: readonly string[], endpoint = `${a}+${b}`, stdin = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint }, stdin });
}

export const KEYS = ['k1', 'k2', 'k3', 'k4', 'k5', 'k6'];
