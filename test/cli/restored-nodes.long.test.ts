/** Starts the nodes of a restored cluster as separate processes, and repairs it as src/guides/repair.md says. */

import { cpSync, existsSync, rmSync } from 'node:fs';
import { beforeEach, expect, onTestFinished, test } from 'vitest';
import { defined } from '../../src/lib/assert.ts';
import { DISPUTE_TEXT } from '../../src/net/request-kinds.ts';
import { readIdentity, writeIdentity } from '../../src/storage/data-directory.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { copyFixture, describeDirectory } from '../fixtures/copy.ts';
import { findFreePorts } from '../support/ports.ts';
import { runInProcess } from './fake-context.ts';
import { CliProcess } from './processes.ts';

let backup: string;
let basePort: number;

beforeEach(async () => {
  backup = copyFixture('format-9-backup.db');
  basePort = await findFreePorts(6);
});

function describeMember(id: number): { readonly id: number; readonly address: string; readonly client: string } {
  return { id, address: `127.0.0.1:${basePort + id - 1}`, client: `127.0.0.1:${basePort + id + 2}` };
}

/** Restores the backup as the cluster "blue", and returns the directory that holds those of its nodes. */
async function restore(name: string, nodeCount: number): Promise<string> {
  const data = `${backup}.${name}`;
  await runInProcess(['snapshot', 'restore', backup, '--data', data, '--nodes', `${nodeCount}`, '--cluster', 'blue']);
  return data;
}

function startNode(data: string, id: number, nodeCount: number, ...moreArgs: readonly string[]): CliProcess {
  const { address, client } = describeMember(id);
  const peers = Array.from({ length: nodeCount }, (_, i) => `${i + 1}=${describeMember(i + 1).address}`);
  const identityArgs = ['--data', `${data}/node-${id}`, '--id', String(id), '--cluster', 'blue'];
  const addressArgs = ['--addr', address, '--client-addr', client, '--peers', ...peers];
  const node = new CliProcess(['node', ...identityArgs, ...moreArgs, ...addressArgs]);
  onTestFinished(async () => void (await node.stop('SIGKILL')));
  return node;
}

function runAt(id: number, ...args: readonly string[]): ReturnType<typeof runInProcess> {
  return runInProcess([...args, '-e', describeMember(id).client]);
}

async function fetchStatusCode(id: number, path: string): Promise<number | undefined> {
  const response = await fetch(`http://${describeMember(id).client}${path}`).catch(() => undefined);
  await response?.text();
  return response?.status;
}

test('a restored cluster knows the addresses of its members, and takes one back on a new disk', async () => {
  const data = await restore('restored', 3);
  const [, secondNode] = [1, 2, 3].map((id) => startNode(data, id, 3));
  for (const id of [2, 3]) await runAt(id, 'status', '--wait', '60s');

  // The log of a restored cluster has no addresses. `status` needs them to recognize the members on other machines that
  // accept only local clients.
  const { out } = await runAt(1, 'status', '--wait', '60s', '--json');
  const members = [1, 2, 3].map(describeMember);
  expect(JSON.parse(out)).toMatchObject({ nodes: [{ members }, { members }, { members }] });

  await secondNode?.stop('SIGTERM');
  rmSync(`${data}/node-2`, { recursive: true });
  await startNode(data, 2, 3, '--join').waitForOutput(/n2 is on a new data directory/);
  expect(await runAt(1, 'member', 'remove', '2')).toMatchObject({ code: 0 });
  expect(await runAt(1, 'member', 'add', '2', describeMember(2).address)).toMatchObject({ code: 0 });
  expect(await runAt(2, 'status', '--wait', '60s')).toMatchObject({ code: 0 });
});

test('a first start with --join or with other ids changes nothing, and the corrected command works', async () => {
  const data = await restore('restored', 3);
  // The lock of a start changes the time of the node's folder itself.
  const describeFiles = (): unknown => describeDirectory(`${data}/node-2`).slice(1);
  const before = describeFiles();
  const mistakes = [
    [3, ['--join'], 'without --join, and name exactly these ids'],
    [4, [], 'with exactly these ids, not with n1 n2 n3 n4'],
    [2, [], 'with exactly these ids, not with n1 n2'],
    [2, ['--peers', '7=127.0.0.1:1'], 'with exactly these ids, not with n1 n2 n7'],
  ] as const;
  for (const [nodeCount, args, remedy] of mistakes) {
    const { exitStatus, err } = await startNode(data, 2, nodeCount, ...args).finished;
    expect(err).toContain(`it was restored from a backup for n1 n2 n3, so start it ${remedy}`);
    expect(exitStatus).toBe(1);
    expect(describeFiles()).toEqual(before);
  }

  const [, secondNode] = [1, 2, 3].map((id) => startNode(data, id, 3));
  for (const id of [1, 2, 3]) expect(await runAt(id, 'status', '--wait', '60s')).toMatchObject({ code: 0 });

  // After the first start, the directory knows its initial members, and the options no longer define them.
  await secondNode?.stop('SIGTERM');
  startNode(data, 2, 3, '--join');
  expect(await runAt(2, 'status', '--wait', '60s')).toMatchObject({ code: 0 });
});

test('a restored directory whose node.json names no voters starts', async () => {
  const data = await restore('restored', 2);
  const fs = new NodeFileSystem();
  const identity = defined(readIdentity(fs, `${data}/node-2`), 'identity');
  expect(identity.restoredVoters).toEqual([1, 2]);
  writeIdentity(fs, `${data}/node-2`, { ...identity, restoredVoters: undefined });

  for (const id of [1, 2]) startNode(data, id, 2);
  expect(await runAt(2, 'status', '--wait', '60s')).toMatchObject({ code: 0 });
});

test('nodes from separate restores of one file refuse each other', async () => {
  startNode(await restore('first', 2), 1, 2);
  const secondNode = startNode(await restore('second', 2), 2, 2);
  await secondNode.waitForOutput(/refuses n1: n1 and n2 come from separate restores/);
  expect(await fetchStatusCode(2, '/readyz')).toBe(503);
});

test('empty nodes wait for a restored member, and serve no keys when it runs', async () => {
  const data = await restore('restored', 3);
  for (const id of [2, 3]) rmSync(`${data}/node-${id}`, { recursive: true });
  const emptyNodes = [2, 3].map((id) => startNode(data, id, 3));
  const waitText = `waits for n1 at ${describeMember(1).address}: `;
  for (const node of emptyNodes) await node.waitForOutput(new RegExp(`${waitText}.* --join`));
  expect(await runAt(2, 'status')).toMatchObject({ code: 1, out: expect.stringContaining(waitText) });
  expect((await runAt(2, 'get', 'x', '--timeout', '3000')).err).toContain(waitText);

  startNode(data, 1, 3);
  const failedStatus = { code: 1, err: expect.stringContaining('n1 comes from the restore of a backup') };
  await expect.poll(() => runAt(2, 'status')).toMatchObject(failedStatus);
  for (const id of [2, 3]) expect(await fetchStatusCode(id, '/readyz')).toBe(503);
  expect((await runAt(2, 'get', 'x', '--timeout', '500')).err).toContain('comes from the restore of a backup');
  expect(await runAt(2, 'member', 'list', '--timeout', '500')).toMatchObject({ code: 69, out: '' });
});

test('two voters that differ fail their health checks, until the operator has removed one', async () => {
  const data = await restore('first', 2);
  cpSync(`${await restore('second', 2)}/node-2/snapshots`, `${data}/node-2/snapshots`, { recursive: true });
  const nodes = [1, 2].map((id) => startNode(data, id, 2));
  await Promise.all(nodes.map((node) => node.waitForOutput(new RegExp(DISPUTE_TEXT))));

  for (const id of [1, 2]) {
    const paths = ['/readyz', '/health', '/health?serializable=true', '/livez'];
    expect(await Promise.all(paths.map((path) => fetchStatusCode(id, path)))).toEqual([503, 503, 200, 200]);
    expect(await runAt(id, 'status')).toMatchObject({ code: 1, out: expect.stringContaining(DISPUTE_TEXT) });
    expect((await runAt(id, 'get', 'x', '--timeout', '1000')).err).toContain(DISPUTE_TEXT);

    expect(await runAt(id, 'member', 'list')).toMatchObject({ code: 0, out: expect.stringMatching(/^2 +voter/m) });

    const saving = await runAt(id, 'snapshot', 'save', `${backup}.${id}`);
    expect(saving).toMatchObject({
      code: 0,
      err: expect.stringContaining(`${describeMember(id).client}: ${DISPUTE_TEXT}`),
    });
    expect(existsSync(`${backup}.${id}`)).toBe(true);
  }

  expect(await runAt(1, 'member', 'remove', '2')).toMatchObject({ code: 0 });
  expect(await runAt(1, 'status', '--wait', '60s')).toMatchObject({ code: 0 });
  expect(await runAt(1, 'set', 'x', '1')).toMatchObject({ code: 0 });
});
