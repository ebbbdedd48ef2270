/**
 * Tests copied data directories with real processes. One copy runs beside its original, and outdated copies replace the original.
 */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { findFreePorts } from '../support/ports.ts';
import { CliProcess, runCli } from './processes.ts';

const directory = mkdtempSync(join(tmpdir(), 'oxide-kv-copies-'));
afterAll(() => rmSync(directory, { recursive: true }));

const processes: CliProcess[] = [];
afterAll(() => {
  for (const { child } of processes) child.kill('SIGKILL');
});

/** Starts one of three nodes. It listens at the address of node `addressId`, which is its own by default. */
function start(basePort: number, id: number, addressId = id): CliProcess {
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

test('a copy is rejected beside its original, an outdated copy is rejected or caught up, and the store keeps serving', async () => {
  const basePort = await findFreePorts(10);
  const endpoints = [1, 2, 3].map((node) => `127.0.0.1:${basePort + 2 * node + 1}`);
  const [first, second, third] = [start(basePort, 1), start(basePort, 2), start(basePort, 3)];
  await Promise.all([first, second, third].map((node) => node.waitForOutput(/Ctrl-C stops/)));
  const client = await connect(endpoints);
  const write = async (name: string): Promise<void> => {
    for (let i = 0; i < 8; i++) await client.set(`${name}${i}`, name);
  };
  await write('a');
  copyDirectory('n2', 'copy');
  await write('b');

  const duplicateNode = start(basePort, 2, 4);
  await duplicateNode.waitForOutput(/n2 is refused by n1: n2 runs twice: stop the one on a copy/);
  await first.waitForOutput(/refuses a second n2/);
  const startedMs = performance.now();
  await write('c');
  expect(performance.now() - startedMs).toBeLessThan(5000);
  await duplicateNode.stop('SIGKILL');

  // The leader still knows what n2 had acknowledged.
  expect(await runCli(['transfer', '3', '-e', endpoints.join()])).toMatchObject({ exitStatus: 0 });
  await write('c');
  await second.stop('SIGKILL');
  copyDirectory('copy', 'n2');
  const nodeWithLostEntries = start(basePort, 2);
  await nodeWithLostEntries.waitForOutput(/has lost log entries up to \d+ that it had acknowledged: reported by n3/);
  await nodeWithLostEntries.waitForOutput(/votes again: the lost entries are restored/);
  await nodeWithLostEntries.stop('SIGTERM');

  // Every node that has seen n2 restart can tell that this copy is older.
  const restartedNode = start(basePort, 2);
  await restartedNode.waitForOutput(/starts with term/);
  await write('d');
  await restartedNode.stop('SIGTERM');
  copyDirectory('copy', 'n2');
  const outdatedNode = start(basePort, 2);
  await outdatedNode.waitForOutput(/is refused by n1: n2 runs on an old copy of its data directory, or twice/);
  await write('e');
  const status = await runCli(['status', '-e', endpoints.join()]);
  expect(status.out).toMatch(/n2: It is refused by n3: n2 runs on an old copy .* "oxide-kv member remove 2"/);
  expect(await client.getText('b7')).toBe('b');
  await client.close();
}, 120_000);
