/** The cluster and the folder that the tests of `oxide-kv export` and `import` use. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll } from 'vitest';
import type { ClusterClient } from '../../../src/client/api.ts';
import { Cluster } from '../../../src/index.ts';
import { type CommandResult, runInProcess } from '../fake-context.ts';

export let folder = '';
export let cluster: Cluster;
export let client: ClusterClient;
export let endpoint = '';

/** Starts the cluster and creates the folder for the tests of a file, and removes both afterwards. */
export function useCluster(): void {
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'oxide-kv-export-'));
    cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    await cluster.leader();
    client = cluster.client();
    endpoint = cluster.node(1).client;
  });

  afterAll(async () => {
    await cluster.stop();
    rmSync(folder, { recursive: true, force: true });
  });
}

export async function runCommand(argv: readonly string[], stdin = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint }, stdin });
}
