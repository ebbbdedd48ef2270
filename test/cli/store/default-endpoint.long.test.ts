/**
 * Tests which store the commands reach without `--endpoint`. Connections to the default ports are redirected to free
 * ports.
 */

import { existsSync } from 'node:fs';
import { Socket } from 'node:net';
import { join } from 'node:path';
import { afterEach, assert, beforeEach, expect, test, vi } from 'vitest';
import { Cluster, sharded } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { isObject } from '../../../src/lib/validate.ts';
import type { NodeStatus } from '../../../src/net/protocol.ts';
import { openServer } from '../../client/servers.ts';
import { startCluster } from '../../cluster/support.ts';
import { FakeService, STATUS } from '../../server/fake-service.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { runInProcess } from '../fake-context.ts';

const realPorts = new Map<number, number>();

beforeEach(() => {
  const connect: unknown = Reflect.get(Socket.prototype, 'connect');
  assert(typeof connect === 'function');
  vi.spyOn(Socket.prototype, 'connect').mockImplementation(function (this: Socket, ...args: unknown[]) {
    const [options] = args.flat();
    // Nothing listens on port 1.
    if (isObject(options)) Object.assign(options, { port: realPorts.get(Number(options['port'])) ?? 1 });
    Reflect.apply(connect, this, args);
    return this;
  });
});

afterEach(() => {
  vi.restoreAllMocks();
  realPorts.clear();
});

/** Starts a fake node at `port`. `memberPorts` maps the id of each member to its client port. */
async function openNode(
  port: number,
  memberPorts: Readonly<Record<number, number>>,
  { address = '', ...status }: Partial<NodeStatus> & { readonly address?: string } = {},
): Promise<FakeService> {
  const node = new FakeService();
  const members = Object.entries(memberPorts).map(
    ([id, each]) => ({ id: Number(id), role: 'voter', address, client: `127.0.0.1:${each}` }) as const,
  );
  node.status = { ...STATUS, raft: { ...STATUS.raft, role: 'leader' }, cluster: 'test', members, ...status };
  realPorts.set(port, (await openServer(node)).port);
  return node;
}

const FIVE_NODES = { 1: 9001, 2: 9002, 3: 9003, 4: 9004, 5: 9005 };

test.each([
  ['down', false],
  ['frozen', true],
])('commands find the store while its first two nodes are %s', async (_, areFrozen) => {
  if (areFrozen) for (const port of [9001, 9002]) (await openNode(port, FIVE_NODES)).deliver = () => undefined;
  const third = await openNode(9003, FIVE_NODES, { address: '127.0.0.1:8000' });
  expect(await runInProcess(['set', 'a', '1'])).toMatchObject({ code: 0 });
  expect(third.writeCount).toBe(1);
  if (areFrozen) return;
  expect(await runInProcess(['status'])).toMatchObject({ code: 0, out: expect.stringMatching(/9003 +leader/) });
  expect(await runInProcess(['snapshot'])).toMatchObject({ code: 0, out: expect.stringContaining('9003 has saved') });
  expect(await runInProcess(['status', '--node'])).toMatchObject({ code: 69 });
  expect(await runInProcess(['set', 'a', '2', '-e', '127.0.0.1:9001'])).toMatchObject({ code: 69 });
});

test.each([
  ['down', false],
  ['frozen', true],
])('commands name the -e of a demo, which works while its first two nodes are %s', async (_, areFrozen) => {
  const ports = { 1: 9101, 2: 9102, 3: 9103, 4: 9104, 5: 9105 };
  if (areFrozen) for (const port of [9101, 9102]) (await openNode(port, ports)).deliver = () => undefined;
  const third = await openNode(9103, ports);

  const commands = [
    'set a 1',
    'set a 1 --json',
    'get a -e 127.0.0.1:9001',
    'get a -e localhost:9001',
    'status',
    'status --node',
    'snapshot',
  ];
  for (const command of [...commands, 'member list', 'export -', 'snapshot save -']) {
    const { code, out, err } = await runInProcess(command.split(' '));
    expect([command, code, out + err]).toEqual([
      command,
      69,
      expect.stringContaining('a demo, give -e 127.0.0.1:9101'),
    ]);
  }
  expect(third.requests).toEqual([]);

  expect(await runInProcess(['set', 'a', '1', '-e', '127.0.0.1:9101'])).toMatchObject({ code: 0 });
  expect(third.writeCount).toBe(1);
  for (const endpoint of ['localhost:9101', 'http://LOCALHOST:9101']) {
    expect(await runInProcess(['set', 'a', '1', '-e', endpoint])).toMatchObject({ code: 0 });
  }
  expect(third.writeCount).toBe(3);
  expect(await runInProcess(['status', '--node', '-e', '127.0.0.1:9101'])).toMatchObject({ code: 69 });
});

test.each([
  [[], 9101],
  [['--client-port', '9001'], 9001],
])('a demo with the options %j begins at port %i', async (options, basePort) => {
  const start = vi.spyOn(Cluster, 'start').mockRejectedValue(new Error('Not started'));
  await runInProcess(['demo', '--plain', ...options]);
  expect(start.mock.calls[0]?.[0]?.clientPorts).toEqual({ basePort });
});

test.each(['127.0.0.1', 'localhost'])(
  'a command for a demo at %s that does not run never goes to the store',
  async (host) => {
    const store = await openNode(9001, FIVE_NODES);
    const { code, err } = await runInProcess(['set', 'a', '1', '-e', `${host}:9101`]);
    expect([code, err]).toEqual([69, expect.stringMatching(/refused\. Start one with `oxide-kv demo`\n$/)]);
    expect(store.requests).toEqual([]);
  },
);

test('commands find a store that has removed its first node', async () => {
  const second = await openNode(9002, { 2: 9002, 3: 9003 });
  await runInProcess(['set', 'a', '1']);
  expect(second.writeCount).toBe(1);
});

test.each([
  ['whose first port is 9002', { 1: 9002, 2: 9003 }, ''],
  ['of separate processes', { 1: 7001, 2: 9002 }, '127.0.0.1:8000'],
])('commands do not use another store %s', async (_, memberPorts, address) => {
  const other = await openNode(9002, memberPorts, { address });
  for (const argv of [['set', 'a', '1'], ['get', 'a'], ['snapshot'], ['status']]) {
    const { code, out, err } = await runInProcess(argv);
    expect([code, out + err]).toEqual([69, expect.not.stringContaining('9002')]);
  }
  expect(new Set(other.requests.map(({ kind }) => kind))).toEqual(new Set(['status']));
});

test('status shows the own view of a node without a leader, and no other node answers for it', async () => {
  await openNode(9001, FIVE_NODES, { leader: undefined, raft: STATUS.raft });
  await openNode(9002, FIVE_NODES);
  expect((await runInProcess(['status'])).out).toMatch(/9001 +pre_candidate/);
});

test('a shard at the default address gives no backup and deletes nothing, unless it is named', async () => {
  const clusters = await Promise.all([1, 2].map(() => startCluster({ nodes: 1, clientPorts: true })));
  const store = sharded(clusters.map((cluster) => cluster.client()));
  await Promise.all(['k1', 'k2', 'k3', 'k4', 'k5', 'k6'].map((key) => store.set(key, '')));
  await store.close();
  realPorts.set(9001, Number(at(clusters, 0).node(1).client.split(':')[1]));

  const file = join(temporaryDirectory(), 'shard.db');
  const commands = [
    [['snapshot', 'save', file], 'this backup has only that one shard'],
    [['del', '--prefix', 'k'], 'has deleted nothing on the others'],
  ] as const;
  for (const [argv] of commands) {
    expect(await runInProcess(argv)).toMatchObject({ code: 64, err: expect.stringContaining('is one of 2 shards') });
  }
  expect(existsSync(file)).toBe(false);
  for (const [argv, note] of commands) {
    const result = await runInProcess([...argv, '-e', '127.0.0.1:9001']);
    expect(result).toMatchObject({ code: 0, err: expect.stringContaining(note) });
  }
});
