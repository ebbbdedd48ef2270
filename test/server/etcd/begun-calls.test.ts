/** Once the node has the request of a unary call, the server ends that call with no error that means "no effect". */

import { expect, onTestFinished, test } from 'vitest';
import { concatBytes } from '../../../src/lib/bytes.ts';
import { PutRequest } from '../../../src/net/grpc/etcd-messages.ts';
import { encodeWithPrefix } from '../../../src/net/grpc/grpc-call.ts';
import { LONG } from '../../support/tags.ts';
import { until } from '../../support/until.ts';
import { sendAndReadAll } from '../raw-connection.ts';
import { startServer } from '../start-server.ts';
import { GrpcClient } from './grpc-client.ts';
import { StoreService } from './store-service.ts';

const PUT_PATH = '/etcdserverpb.KV/Put';
const REQUIRE_LEADER = { hasleader: 'true' };
const key = btoa('a');
const leader = { name: key, key, rev: 2 };

const UNARY_WRITES = Object.entries({
  [PUT_PATH]: { key },
  '/etcdserverpb.KV/DeleteRange': { key },
  '/etcdserverpb.KV/Txn': { success: [{ request_put: { key } }] },
  '/etcdserverpb.KV/Compact': { revision: 1 },
  '/etcdserverpb.Lease/LeaseGrant': { TTL: 60 },
  '/etcdserverpb.Lease/LeaseRevoke': { ID: 5 },
  '/etcdserverpb.Cluster/MemberAdd': { peerURLs: ['http://a:1'] },
  '/etcdserverpb.Cluster/MemberRemove': { ID: 3 },
  '/etcdserverpb.Cluster/MemberPromote': { ID: 3 },
  '/etcdserverpb.Maintenance/MoveLeader': { targetID: 3 },
  '/v3lockpb.Lock/Unlock': { key },
  '/v3electionpb.Election/Proclaim': { leader },
  '/v3electionpb.Election/Resign': { leader },
});
const LONG_LIVED_CALLS = Object.entries({
  '/etcdserverpb.Lease/LeaseKeepAlive': { ID: 5 },
  '/v3lockpb.Lock/Lock': { name: key, lease: 5 },
  '/v3electionpb.Election/Campaign': { name: key, lease: 5 },
  '/v3electionpb.Election/Observe': { name: key },
});

/** Connects to a node that sends a reply only when the test calls its function in `replies`. */
async function connectToSlowNode(): Promise<{ service: StoreService; client: GrpcClient; replies: (() => void)[] }> {
  const service = new StoreService();
  const replies: (() => void)[] = [];
  service.deliver = (send) => replies.push(send);
  const client = new GrpcClient((await startServer(service)).port);
  onTestFinished(() => client.close());
  return { service, client, replies };
}

test(
  'the loss of the leader times out a write that has begun, and ends other calls with "no leader"',
  LONG,
  async () => {
    const { service, client, replies } = await connectToSlowNode();
    const withoutRequest = client.open(PUT_PATH, REQUIRE_LEADER).outcome;
    const writes = UNARY_WRITES.map(([path, request]) => client.call(path, request, REQUIRE_LEADER));
    const longLived = LONG_LIVED_CALLS.map(([path, request]) => client.call(path, request, REQUIRE_LEADER));
    await until(() => replies.length === writes.length + longLived.length);

    service.leader = 0;
    const late = client.call(PUT_PATH, { key }, REQUIRE_LEADER);
    for (const { message } of await Promise.all(writes)) expect(message).toContain('etcdserver: request timed out');
    for (const { message } of await Promise.all([withoutRequest, late, ...longLived])) {
      expect(message).toBe('etcdserver: no leader');
    }
  },
);

const PUT_MESSAGE = encodeWithPrefix((reservedBytes) => PutRequest.encode({ key: 'a' }, reservedBytes));
const MALFORMED_MESSAGE = Uint8Array.of(0, 0, 0, 0, 1, 0xff);

test.each([
  ['the same frame', [concatBytes([PUT_MESSAGE, MALFORMED_MESSAGE])]],
  ['a later frame', [PUT_MESSAGE, MALFORMED_MESSAGE]],
])('a write is not reported as invalid because of what follows it in %s', async (_, chunks) => {
  const { client, replies } = await connectToSlowNode();
  const call = client.open(PUT_PATH);
  for (const chunk of chunks) {
    call.stream.write(chunk);
    // The response to a later call shows that the server has read the chunk.
    await client.call('/etcdserverpb.Auth/AuthStatus', {});
  }
  call.stream.end();

  for (const send of replies) send();
  expect(await call.outcome).toMatchObject({ code: 0 });
});

const HTTP_PUT = 'POST /v3/kv/put HTTP/1.1\r\nContent-Length: 14\r\n\r\n{"key":"YQ=="}';

test.each([
  [400, 'GET junk\r\n\r\n'],
  [431, `GET /health HTTP/1.1\r\nCookie: ${'a'.repeat(70_000)}\r\n\r\n`],
])('over HTTP/1, a pending write does not get the status %d of the request behind it', async (status, request) => {
  const service = new StoreService();
  service.deliver = () => undefined;
  const { port } = await startServer(service);

  expect(await sendAndReadAll(port, request)).toMatch(new RegExp(`^HTTP/1.1 ${status} `));
  expect(await sendAndReadAll(port, HTTP_PUT + request)).toBe('');
});
