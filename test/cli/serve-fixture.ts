/** Starts `oxide-kv serve` in its own process, and waits until it is ready. */

import { expect } from 'vitest';
import { findFreePorts } from '../support/ports.ts';
import { CliProcess } from './processes.ts';

interface ReadyEvent {
  readonly leader: number;
  readonly nodes: readonly { readonly id: number; readonly client: string }[];
}

export async function waitForReadyLine(server: CliProcess): Promise<ReadyEvent> {
  const match = await server.waitForOutput(/^(\{"event":"ready".*\})\n/m);
  return JSON.parse(match[1] ?? '');
}

/**
 * Starts `oxide-kv serve` with three nodes. Returns its first client port, and the environment that points commands to
 * it.
 */
export async function startServe(
  dataDir: string,
): Promise<{ readonly server: CliProcess; readonly port: number; readonly env: Record<string, string> }> {
  const port = await findFreePorts(3);
  const server = new CliProcess(['serve', '--json', '--data', dataDir, '--client-port', String(port)]);
  const ready = await waitForReadyLine(server);
  expect(ready.nodes).toEqual([0, 1, 2].map((i) => ({ id: i + 1, client: `127.0.0.1:${port + i}` })));
  expect([1, 2, 3]).toContain(ready.leader);
  return { server, port, env: { OXIDE_KV_ENDPOINT: ready.nodes.map(({ client }) => client).join(',') } };
}
