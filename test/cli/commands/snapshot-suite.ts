/** What the quick and the long tests of `oxide-kv snapshot` have in common. */

import { join } from 'node:path';
import { beforeAll, expect, test } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { type CommandResult, runInProcess } from '../fake-context.ts';

export let folder = '';
export let backupFile = '';

export async function runCommand(argv: readonly string[], endpoint = ''): Promise<CommandResult> {
  return await runInProcess(argv, { env: { OXIDE_KV_ENDPOINT: endpoint } });
}

/** Saves a backup of a few keys for the tests of a file, and removes its folder afterwards. */
export function useBackup(): void {
  folder = sharedDirectory();
  beforeAll(async () => {
    backupFile = join(folder, 'backup.db');
    const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
    const client = cluster.client();
    for (const [key, value] of [
      ['color', 'green'],
      ['color', 'blue'],
      ['size', '3'],
    ] as const) {
      await client.set(key, value);
    }
    await client.set(Uint8Array.of(0xff), Uint8Array.of(0, 0xff));
    const { code, out, err } = await runCommand(['snapshot', 'save', backupFile], cluster.node(1).client);
    expect({ code, err }).toEqual({ code: 0, err: '' });
    expect(out).toMatch(/^Saved a backup \(.*B\) to .*backup.db\n$/);
    await cluster.stop();
  });
}

/** Tests that a cluster of each engine works after it was restored from the backup. */
export function testRestore(engines: readonly ('memory' | 'lsm')[]): void {
  test.each(engines)('restore creates a new cluster with the %s engine', async (engine) => {
    const data = join(folder, `restored-${engine}`);
    const result = await runCommand(['snapshot', 'restore', backupFile, '--data', data, '--engine', engine, '--json']);
    expect(result).toMatchObject({ code: 0, err: '' });
    expect(JSON.parse(result.out)).toMatchObject({
      ok: true,
      data,
      nodes: 3,
      engine,
      keys: 3,
      leases: 0,
      revision: 5,
    });
    expect((await runCommand(['inspect', data, '--verify'])).code).toBe(0);
    const cluster = await Cluster.start({ dataDir: data });
    const client = cluster.client();
    expect(cluster.nodes).toHaveLength(3);
    expect(await client.getText('color')).toBe('blue');
    expect(await client.getText('size')).toBe('3');
    expect(await client.get(Uint8Array.of(0xff))).toEqual(Buffer.of(0, 0xff));
    expect(await client.scan('')).toHaveLength(3);
    const addedNode = await cluster.addNode();
    await client.set('color', 'red');
    await cluster.transferLeader(addedNode.id);
    expect(await client.getText('color')).toBe('red');
    await cluster.stop();
  });
}
