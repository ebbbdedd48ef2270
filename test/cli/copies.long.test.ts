/**
 * Tests copied data directories with real processes. First, a second process starts on a copy while the original node
 * is still running. Then the node is restored from the outdated copy twice. The second time, its peers have seen it
 * restart since the copy was made, so they reject it.
 */

import { cpSync, readdirSync, rmSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { sharedDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { CliProcess, runCli } from './processes.ts';

const directory = sharedDirectory();

const processes: CliProcess[] = [];
afterAll(() => {
  for (const { child } of processes) child.kill('SIGKILL');
});

/**
 * Starts node `id` of a three-node cluster. If `addressId` differs from `id`, the node listens at the addresses of node
 * `addressId` and uses the copied data directory.
 */
function startNode(basePort: number, id: number, addressId = id, ...extraArgs: readonly string[]): CliProcess {
  const getAddress = (node: number): string => `127.0.0.1:${basePort + 2 * node}`;
  const peers = [1, 2, 3].filter((other) => other !== id).map((other) => `${other}=${getAddress(other)}`);
  const addressArgs = ['--addr', getAddress(addressId), '--client-addr', `127.0.0.1:${basePort + 2 * addressId + 1}`];
  const dataArgs = ['--data', join(directory, addressId === id ? `n${id}` : 'copy'), '--engine', 'lsm'];
  const node = new CliProcess([
    'node',
    '--id',
    String(id),
    '--cluster',
    'copied',
    ...addressArgs,
    ...dataArgs,
    ...extraArgs,
    '--peers',
    ...peers,
  ]);
  processes.push(node);
  return node;
}

function copyDirectory(from: string, to: string): void {
  rmSync(join(directory, to), { recursive: true, force: true });
  // Like a backup, the copy omits sockets.
  cpSync(join(directory, from), join(directory, to), {
    recursive: true,
    filter: (path) => !basename(path).startsWith('LOCK'),
  });
}

test('the cluster rejects a duplicate node, either repairs or rejects a node with an outdated data directory, and keeps serving', async () => {
  const basePort = await findFreePorts(10);
  const endpoints = [1, 2, 3].map((node) => `127.0.0.1:${basePort + 2 * node + 1}`);
  const [first, second, third] = [startNode(basePort, 1), startNode(basePort, 2), startNode(basePort, 3)];
  await Promise.all([first, second, third].map((node) => node.waitForOutput(/Press Ctrl-C to stop/)));
  const client = await connect(endpoints);
  const writeKeys = async (name: string): Promise<void> => {
    for (let i = 0; i < 8; i++) await client.set(`${name}${i}`, name);
  };
  await writeKeys('a');
  copyDirectory('n2', 'copy');
  await writeKeys('b');

  const duplicateNode = startNode(basePort, 2, 4);
  await duplicateNode.waitForOutput(/n2 is refused by n1: n2 is used by two processes\. Stop the one that has a copy/);
  await first.waitForOutput(/refuses a second n2/);
  await writeKeys('c');
  await duplicateNode.stop('SIGKILL');

  // Make n3 the leader and write more keys. When n2 restarts from the outdated copy, n3 knows that n2 had acknowledged
  // entries that the copy lacks.
  expect(await runCli(['transfer', '3', '-e', endpoints.join()])).toMatchObject({ exitStatus: 0 });
  await writeKeys('c');
  await second.stop('SIGKILL');
  copyDirectory('copy', 'n2');
  const nodeWithLostEntries = startNode(basePort, 2);
  await nodeWithLostEntries.waitForOutput(/has lost log entries up to \d+ that it had acknowledged: reported by n3/);
  await nodeWithLostEntries.waitForOutput(/may vote again: the lost entries are restored/);
  await nodeWithLostEntries.stop('SIGTERM');

  // Restart n2 normally. Its peers record this restart, so from now on they recognize the copy as outdated and reject
  // it.
  const restartedNode = startNode(basePort, 2);
  await restartedNode.waitForOutput(/starts with term/);
  await writeKeys('d');
  await restartedNode.stop('SIGTERM');
  copyDirectory('copy', 'n2');
  const outdatedNode = startNode(basePort, 2);
  await outdatedNode.waitForOutput(
    /is refused by n1: n2 runs on an old copy of its data directory, or two processes use its id/,
  );
  await writeKeys('e');
  const status = await runCli(['status', '-e', endpoints.join()]);
  expect(status.out).toMatch(/n2: It is refused by n3: n2 runs on an old copy .* "oxide-kv member remove 2 -e \S+"/);
  expect(await client.getText('b7')).toBe('b');
  await client.close();

  // The refusal outlasts a restart while the peers are down, unless the operator ends it.
  await Promise.all([first, third, outdatedNode].map((node) => node.stop('SIGKILL')));
  const loneNode = startNode(basePort, 2);
  await loneNode.waitForOutput(/is refused by n1: .*--forget-refusals/);
  await loneNode.stop('SIGKILL');
  await startNode(basePort, 2, 2, '--forget-refusals').waitForOutput(/Press Ctrl-C to stop/);
  expect(readdirSync(join(directory, 'n2'))).not.toContain('refusals.json');
});
