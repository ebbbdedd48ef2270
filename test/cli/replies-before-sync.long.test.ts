/**
 * Checks that a node writes finished replies and watch events before it blocks in a sync. The test holds the syncs of
 * real processes.
 */

import { once } from 'node:events';
import { existsSync, rmSync, writeFileSync } from 'node:fs';
import { request as requestHttp } from 'node:http';
import { request as requestHttps } from 'node:https';
import { type Socket, connect as connectTcp } from 'node:net';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { connect as connectTls } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { connectToAll } from '../../src/client/connect.ts';
import { at, defined } from '../../src/lib/assert.ts';
import { CA_CERT, NODE_CERT } from '../support/certificates.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';
import { CliProcess } from './processes.ts';

const HOST = '127.0.0.1';

/** A client of one protocol. It watches the keys that begin with `a`. */
interface Client {
  readonly name: string;
  readonly put: (key: string) => Promise<unknown>;
  readonly hasSeen: (key: string) => boolean;
}

interface TestNode {
  readonly port: number;
  /** See sync-gate.cjs. */
  readonly gate: string;
  /** Sends a JSON line, and resolves with the response. */
  readonly send: (request: unknown) => Promise<string>;
}

function openSocket(port: number, isSecure: boolean): Socket {
  const socket = isSecure ? connectTls({ host: HOST, port, ca: CA_CERT }) : connectTcp(port, HOST);
  onTestFinished(() => void socket.destroy());
  return socket.setNoDelay().on('error', () => undefined);
}

function openJsonLines(port: number, isSecure: boolean): TestNode['send'] {
  const socket = openSocket(port, isSecure);
  const lines = createInterface(socket).on('error', () => undefined);
  return async (request) => {
    socket.write(`${JSON.stringify(request)}\n`);
    return String(await once(lines, 'line'));
  };
}

async function startNodes(isSecure: boolean): Promise<readonly TestNode[]> {
  const directory = temporaryDirectory();
  const files = Object.entries(isSecure ? { ...NODE_CERT, secret: 's'.repeat(32) } : {});
  for (const [name, text] of files) writeFileSync(join(directory, name), text);
  const basePort = await findFreePorts(6);
  const peers = [3, 4, 5].map((i) => `${HOST}:${basePort + i}`);
  const preload = JSON.stringify(join(import.meta.dirname, '../support/sync-gate.cjs'));
  const startNode = async (peer: string, i: number): Promise<TestNode> => {
    const [port, gate] = [basePort + i, join(directory, `gate-${i}`)];
    const args = ['node', '--addr', peer, '--client-addr', `${HOST}:${port}`, '--data', join(directory, `${i}`)];
    args.push(...files.flatMap(([name]) => [`--${name}`, join(directory, name)]));
    const env = { SYNC_GATE: gate, NODE_OPTIONS: `--require ${preload}` };
    const child = new CliProcess([...args, '--election-ms', '5000', '--peers', ...peers], { env });
    onTestFinished(async () => void (await child.stop('SIGKILL')));
    await child.waitForOutput(/for nodes/);
    return { port, gate, send: openJsonLines(port, isSecure) };
  };
  return await Promise.all(peers.map(startNode));
}

function openJsonClient(port: number, isSecure: boolean): Client {
  const send = openJsonLines(port, isSecure);
  let events = '';
  const watch = openSocket(port, isSecure).on('data', (chunk) => (events += String(chunk)));
  watch.write('{"Watch":{"prefix":"a","after":1}}\n');
  return {
    name: 'JSON lines',
    put: (key) => send({ Set: { key, value: '' } }),
    hasSeen: (key) => events.includes(`"${key}"`),
  };
}

function openGatewayClient(port: number, isSecure: boolean): Client {
  const post = (path: string, body: unknown, onData: (chunk: unknown) => void): void => {
    const request = (isSecure ? requestHttps : requestHttp)({ host: HOST, port, path, method: 'POST', ca: CA_CERT });
    request.on('response', (response) => response.on('data', onData).on('error', () => undefined));
    request.on('error', () => undefined).end(JSON.stringify(body));
  };
  let events = '';
  const range = { key: btoa('a'), range_end: btoa('b'), start_revision: 1 };
  post('/v3/watch', { create_request: range }, (chunk) => (events += String(chunk)));
  return {
    name: 'HTTP/1.1',
    put: (key) => new Promise((resolve) => post('/v3/kv/put', { key: btoa(key) }, resolve)),
    hasSeen: (key) => events.includes(`"${btoa(key)}"`),
  };
}

async function openStoreClient(name: string, endpoint: string, isSecure: boolean): Promise<Client> {
  const options = { isPinned: true, timeoutMs: 60_000, ...(isSecure && { ca: CA_CERT }) };
  const client = await connectToAll([[endpoint]], options);
  onTestFinished(() => client.close());
  const keys = new Set<string>();
  const watch = async (): Promise<void> => {
    for await (const { key } of client.watch('a', { after: 1 })) keys.add(String(key));
  };
  watch().catch(() => undefined);
  return { name, put: (key) => client.set(key, ''), hasSeen: (key) => keys.has(key) };
}

async function readNumber(node: TestNode, field: string): Promise<number> {
  return Number(new RegExp(`"${field}":(\\d+)`).exec(await node.send('Status'))?.[1]);
}

test.each([
  ['plain', false],
  ['TLS', true],
])('a committed put is answered and reported before the sync of the next put (%s)', async (_, isSecure) => {
  const nodes = await startNodes(isSecure);
  await until('there is a leader', async () => (await readNumber(at(nodes, 0), 'leader')) > 0);
  const leader = at(nodes, (await readNumber(at(nodes, 0), 'leader')) - 1);
  const followers = nodes.filter((node) => node !== leader);
  const untilDurable = (some: readonly TestNode[], index: number): Promise<void> =>
    until(`entry ${index} is durable`, async () =>
      (await Promise.all(some.map((node) => readNumber(node, 'durable')))).every((durable) => durable >= index),
    );
  let keyCount = 0;
  for (const [role, { port }] of Object.entries({ leader, follower: defined(followers[0], 'follower') })) {
    const clients = [
      openJsonClient(port, isSecure),
      openGatewayClient(port, isSecure),
      await openStoreClient('gRPC', `etcd://${HOST}:${port}`, isSecure),
      await openStoreClient('the native stream', `${HOST}:${port}`, isSecure),
    ];
    for (const { name, put } of clients) {
      // The first put opens the session.
      const [firstKey, key] = [`a${keyCount++}`, `a${keyCount++}`];
      await put(firstKey);
      for (const client of clients) await until(`${client.name} has ${firstKey}`, () => client.hasSeen(firstKey));
      const index = await readNumber(leader, 'durable');
      await untilDurable(followers, index);

      // While the leader syncs the put, the followers acknowledge it and the next put arrives.
      writeFileSync(leader.gate, '');
      let isAnswered = false;
      void put(key).then(() => (isAnswered = true));
      await until('the leader syncs', () => existsSync(`${leader.gate}.held`));
      await untilDurable(followers, index + 1);
      for (const { gate } of followers) writeFileSync(gate, '');
      const nextPut = leader.send({ Set: { key: 'b', value: '' } });
      rmSync(`${leader.gate}.held`);
      await until('all nodes sync the next put', () => nodes.every(({ gate }) => existsSync(`${gate}.held`)));

      await until(`the ${role} has answered over ${name}`, () => isAnswered);
      for (const client of clients) {
        await until(`the ${role} has sent the event over ${client.name}`, () => client.hasSeen(key));
      }
      for (const { gate } of nodes) for (const file of [gate, `${gate}.held`]) rmSync(file);
      expect(await nextPut).toContain('"ok"');
    }
  }
});
