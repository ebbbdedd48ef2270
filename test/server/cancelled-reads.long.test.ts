/** The node learns which reads were cancelled, and they count against their connection until it has ended them. */

import { request as requestHttp } from 'node:http';
import { connect } from 'node:net';
import { expect, onTestFinished, test } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { Http2Code } from '../../src/net/http2/frames.ts';
import { CANCELLED, NO_MEMORY, type Reply } from '../../src/net/protocol.ts';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { until } from '../support/until.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { StoreService } from './etcd/store-service.ts';
import { startServer } from './start-server.ts';

const RANGE = '/etcdserverpb.KV/Range';
const KEY = { key: btoa('k') };
const NAME = { name: btoa('n') };

/** Starts a server whose node delivers a reply only when the test says so. */
async function startHeldServer(): Promise<{
  service: StoreService;
  held: (() => void)[];
  client: GrpcClient;
  port: number;
}> {
  const service = new StoreService();
  const held: (() => void)[] = [];
  service.deliver = (send) => void held.push(send);
  const { port } = await startServer(service);
  const client = new GrpcClient(port);
  onTestFinished(() => client.close());
  return { service, held, client, port };
}

/** Waits until the server has processed everything that the client has sent. */
async function awaitServer(client: GrpcClient): Promise<void> {
  await client.open('/None/None').outcome;
}

test.each([
  [RANGE, KEY],
  ['/etcdserverpb.KV/Txn', { success: [{ request_range: KEY }] }],
  ['/v3electionpb.Election/Leader', NAME],
  ['/v3electionpb.Election/Observe', NAME],
])('cancelled calls of %s count until the node has ended their reads', async (path, request) => {
  const { service, held, client } = await startHeldServer();
  service.intercept = () => CANCELLED;
  for (let i = 0; i < SERVER_LIMITS.inFlightMax + 10; i++) {
    const call = client.open(path);
    call.send(request);
    call.stream.reset(Http2Code.cancelled);
  }
  client.open(path).send(request);
  await awaitServer(client);
  expect(held).toHaveLength(SERVER_LIMITS.inFlightMax);
  expect(service.submitOptions.every(({ isCancelled }) => isCancelled?.())).toBe(true);

  at(held, 0)();
  expect(held).toHaveLength(SERVER_LIMITS.inFlightMax + 1);
  expect(service.submitOptions.at(-1)?.isCancelled?.()).toBe(false);
});

const TOO_LARGE: Reply = {
  kind: 'read',
  index: 1,
  confirmedBy: 'index',
  result: { kind: 'rejected', reason: 'rangeTooLarge', revision: 1, compactedRevision: 0 },
};

test.each([
  ['is repeated for lack of memory', NO_MEMORY],
  ['continues in pages', TOO_LARGE],
])('a read that %s can still be cancelled', async (_how, firstReply) => {
  const { service, held, client } = await startHeldServer();
  service.intercept = () => firstReply;
  const call = client.open(RANGE);
  call.send(KEY);
  await until('the read has arrived', () => held.length === 1);
  at(held, 0)();
  await until('the next read has arrived', () => held.length === 2);
  const { isCancelled } = at(service.submitOptions, 1);
  expect(isCancelled?.()).toBe(false);

  call.stream.reset(Http2Code.cancelled);
  await awaitServer(client);
  expect(isCancelled?.()).toBe(true);
});

test.each<[string, (port: number) => { destroy(): unknown }]>([
  [
    'JSON lines',
    (port) => {
      const socket = connect(port, '127.0.0.1');
      socket.write('{"Get":{"key":"k"}}\n');
      return { destroy: () => socket.resetAndDestroy() };
    },
  ],
  [
    'HTTP/1.1',
    (port) =>
      requestHttp({ host: '127.0.0.1', port, method: 'POST', path: '/v3/kv/range' })
        .on('error', () => undefined)
        .end(JSON.stringify(KEY)),
  ],
])('a read over %s is cancelled when its connection closes', async (_protocol, sendRead) => {
  const { service, held, port } = await startHeldServer();
  const connection = sendRead(port);
  await until('the read has arrived', () => held.length === 1);
  const { isCancelled } = at(service.submitOptions, 0);
  expect(isCancelled?.()).toBe(false);

  connection.destroy();
  await until('the read is cancelled', () => isCancelled?.() === true);
});
