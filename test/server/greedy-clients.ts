/** Clients of every protocol that ask for far more than they read, and well-behaved clients to run beside them. */

import { type IncomingMessage, request as requestHttp1 } from 'node:http';
import { type IncomingHttpHeaders, connect as connectHttp2 } from 'node:http2';
import { type Socket, connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { type Operation, createPut, createRangeQuery, createTxn } from '../../src/kv/operation.ts';
import { createPrefixRange } from '../../src/lib/key-range.ts';
import { isObject, getValueAtPath } from '../../src/lib/validate.ts';
import type { ClientItem } from '../../src/net/client-messages.ts';
import { CLIENT_STREAM_PATH, encodeClientItems } from '../../src/net/grpc/client-stream.ts';
import { PREFIX_BYTES, writePrefix } from '../../src/net/grpc/grpc-frames.ts';
import { Flag, FrameType, Setting } from '../../src/net/http2/frames.ts';
import { encodeFields } from '../../src/net/http2/hpack.ts';
import { FRAME_BYTES_MAX } from '../../src/net/http2/writer.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { METHODS } from '../../src/server/etcd/methods.ts';
import { buildFrame, buildSettings, uint32 } from '../support/http2-frames.ts';
import { GrpcClient } from './etcd/grpc-client.ts';
import { base64 as b64 } from './etcd/placeholders.ts';
import { sendAndReadLines } from './raw-connection.ts';

const VALUE_BYTES = 1_000_000;

/**
 * The data that the store must hold for these clients: a value of zero bytes that grows to 6 MB when escaped as JSON,
 * 20 MB under `big/`, and the key of an election's leader.
 */
export const LARGE_KEY_VALUES: readonly (readonly [key: string, value: string])[] = [
  ['a-zeros', '\0'.repeat(VALUE_BYTES)],
  ...Array.from({ length: 20 }, (_, i) => [`big/${i + 10}`, 'v'.repeat(VALUE_BYTES)] as const),
  ['election/1', 'v'.repeat(VALUE_BYTES)],
];

const GET_ONE_KEY = { key: b64('big/10') };
const GET_FOUR_KEYS = { key: b64('big/10'), range_end: b64('big/14') };
const GET_ALL_KEYS = { key: b64('big/'), range_end: b64('big0') };
const PUT_AND_GET = { success: [{ request_put: { key: b64('w') } }, { request_range: GET_FOUR_KEYS }] };
const WATCH_ALL_KEYS = { create_request: { ...GET_ALL_KEYS, start_revision: 2 } };
const NATIVE_READ = createRangeQuery({ start: 'big/10', end: 'big/14' });
const NATIVE_WRITE: Operation = createTxn([], [createPut('w', ''), NATIVE_READ]);

function buildJsonLines(request: unknown, count: number): Buffer {
  return Buffer.from(`${JSON.stringify(request)}\n`.repeat(count));
}

function buildHttp1(path: string, request: unknown, count: number): Buffer {
  const body = JSON.stringify(request);
  return Buffer.from(`POST ${path} HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`.repeat(count));
}

/**
 * Opens `count` streams with the same request. Each gets a flow-control window of `windowBytes`, which is never
 * widened.
 */
function buildHttp2(path: string, body: Uint8Array | undefined, count: number, windowBytes = 0): Buffer {
  // Only gRPC paths contain a dot, as in `/etcdserverpb.KV/Range`.
  const contentType = path.includes('.') ? 'application/grpc' : 'application/json';
  const headers = {
    ':method': body ? 'POST' : 'GET',
    ':scheme': 'http',
    ':path': path,
    'content-type': contentType,
  };
  const fields = encodeFields(Object.entries(headers).map(([name, value]) => ({ name, value })));
  const chunks = Array.from({ length: Math.ceil((body?.length ?? 1) / FRAME_BYTES_MAX) }, (_, n) =>
    body?.subarray(n * FRAME_BYTES_MAX, (n + 1) * FRAME_BYTES_MAX),
  );
  const streams = Array.from({ length: count }, (_, i) => [
    buildFrame(FrameType.headers, Flag.endHeaders, 2 * i + 1, fields),
    ...chunks.map((chunk, n) =>
      buildFrame(
        FrameType.data,
        path === CLIENT_STREAM_PATH || n < chunks.length - 1 ? 0 : Flag.endStream,
        2 * i + 1,
        chunk,
      ),
    ),
  ]);
  return Buffer.concat([
    Buffer.from('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n'),
    buildSettings([Setting.initialWindowSize, windowBytes]),
    buildFrame(FrameType.windowUpdate, 0, 0, uint32(2 ** 30)),
    ...streams.flat(),
  ]);
}

function encodeMessage(path: string, request: unknown): Uint8Array {
  const codec = METHODS.get(path)?.request ?? expect.fail(path);
  const message = codec.fromJson(request);
  const bytes = codec.encode(isObject(message) ? message : {}, PREFIX_BYTES);
  writePrefix(bytes, bytes.length - PREFIX_BYTES);
  return bytes;
}

function buildGrpc(path: string, request: unknown, count: number, windowBytes = 0): Buffer {
  return buildHttp2(path, encodeMessage(path, request), count, windowBytes);
}

/**
 * Builds four streams that each create 23,000 watches on the key `polite`, which the well-behaved client writes. The
 * flow-control windows of the streams are large enough for all responses.
 */
function buildManyWatches(): Buffer {
  const path = '/etcdserverpb.Watch/Watch';
  const message = encodeMessage(path, { create_request: { key: b64('polite') } });
  return buildHttp2(path, Buffer.concat(Array.from({ length: 23_000 }, () => message)), 4, 2 ** 30);
}

function buildNativeCall(createItem: (id: number) => ClientItem): Buffer {
  const messages = encodeClientItems(Array.from({ length: 100 }, (_, id) => createItem(id)));
  return buildHttp2(CLIENT_STREAM_PATH, Buffer.concat(messages), 1);
}

interface ClientTraits {
  /** The client has only one response in flight, which takes a small part of a server's memory budget. */
  readonly isModest?: boolean;
  /** The fake store has only a fixed status, and makes no snapshots. */
  readonly needsRealNode?: boolean;
}

/** The name of each greedy client, and all the bytes that it sends. */
export const GREEDY_CLIENTS: readonly (readonly [name: string, bytes: Buffer, traits?: ClientTraits])[] = [
  ['JSON reads', buildJsonLines({ Get: { key: 'a-zeros' } }, 256)],
  [
    'JSON transactions',
    // oxlint-disable-next-line unicorn/no-thenable -- the protocol has this name
    buildJsonLines({ Txn: { then: Array.from({ length: 4 }, () => ({ Get: { key: 'big/10' } })) } }, 256),
  ],
  ['JSON compare-and-sets', buildJsonLines({ Cas: { key: 'a-zeros', expected: 'x', value: 'y' } }, 256)],
  ['a JSON watch', buildJsonLines({ Watch: { prefix: '', after: 1 } }, 1), { isModest: true }],
  ['HTTP/1.1 reads', buildHttp1('/v3/kv/range', GET_FOUR_KEYS, 100), { isModest: true }],
  ['HTTP/1.1 lists', buildHttp1('/v3/kv/range', GET_ALL_KEYS, 10)],
  ['an HTTP/1.1 watch', buildHttp1('/v3/watch', WATCH_ALL_KEYS, 1), { isModest: true }],
  ['HTTP/2 reads', buildHttp2('/v3/kv/range', Buffer.from(JSON.stringify(GET_FOUR_KEYS)), 300)],
  ['HTTP/2 metrics', buildHttp2('/metrics', undefined, 1000), { needsRealNode: true }],
  ['gRPC reads', buildGrpc('/etcdserverpb.KV/Range', GET_FOUR_KEYS, 300)],
  ['the last bytes of gRPC reads', buildGrpc('/etcdserverpb.KV/Range', GET_ONE_KEY, 60, VALUE_BYTES)],
  ['gRPC lists', buildGrpc('/etcdserverpb.KV/Range', GET_ALL_KEYS, 2)],
  ['gRPC transactions', buildGrpc('/etcdserverpb.KV/Txn', PUT_AND_GET, 300)],
  ['gRPC watches', buildGrpc('/etcdserverpb.Watch/Watch', WATCH_ALL_KEYS, 100)],
  ['thousands of gRPC watches', buildManyWatches()],
  ['gRPC Election.Leader responses', buildGrpc('/v3electionpb.Election/Leader', { name: b64('election') }, 300)],
  ['gRPC Election.Observe streams', buildGrpc('/v3electionpb.Election/Observe', { name: b64('election') }, 300)],
  ['gRPC snapshots', buildGrpc('/etcdserverpb.Maintenance/Snapshot', {}, 10), { needsRealNode: true }],
  ['native reads', buildNativeCall((id) => ({ kind: 'request', id, request: { kind: 'query', query: NATIVE_READ } }))],
  [
    'native transactions',
    buildNativeCall((id) => ({ kind: 'request', id, request: createWriteRequest(NATIVE_WRITE) })),
  ],
  [
    'native watches',
    buildNativeCall((id) => ({
      kind: 'watch',
      id,
      watch: { range: createPrefixRange(''), after: 1, prevKv: false },
    })),
  ],
];

/**
 * Connects and sends `bytes`, without consuming the responses. An HTTP/2 client blocks the responses through its
 * flow-control windows, so it still reads its socket. The other clients do not read their sockets.
 */
export function startGreedyClient(port: number, bytes: Buffer): Socket {
  const socket = connect(port, '127.0.0.1').on('error', () => undefined);
  socket.write(bytes);
  return bytes.toString('latin1', 0, 3) === 'PRI' ? socket.resume() : socket;
}

/** Reads a stream to its end at a steady 2 MB/s, and returns the number of bytes. */
async function readSteadily(stream: AsyncIterable<Buffer>): Promise<number> {
  let bytes = 0;
  for await (const { length } of stream) {
    bytes += length;
    await sleep(length / 2000);
  }
  return bytes;
}

/**
 * Acts as a client of each protocol that lists 12 MB over a slow link. Fails unless each gets all of it at its first
 * attempt.
 */
export async function expectSteadyReadersToFinish(port: number): Promise<void> {
  const range = { key: b64('big/10'), range_end: b64('big/22') };
  const session = connectHttp2(`http://127.0.0.1:${port}`).on('error', () => undefined);
  const path = '/etcdserverpb.KV/Range';
  const grpc = session.request({ ':method': 'POST', ':path': path, 'content-type': 'application/grpc' });
  // A call that fails at once has its status in the headers, and any other in the trailers.
  const grpcFields: IncomingHttpHeaders = {};
  for (const event of ['response', 'trailers']) {
    grpc.on(event, (fields: IncomingHttpHeaders) => Object.assign(grpcFields, fields));
  }
  grpc.end(encodeMessage(path, range));
  const http1 = new Promise<IncomingMessage>((resolve, reject) => {
    const options = { host: '127.0.0.1', port, method: 'POST', path: '/v3/kv/range', agent: false };
    requestHttp1(options, resolve).on('error', reject).end(JSON.stringify(range));
  });
  const lines = connect(port, '127.0.0.1').end(buildJsonLines({ Get: { key: 'big/10' } }, 12));
  try {
    const sizes = await Promise.all([readSteadily(grpc), http1.then(readSteadily), readSteadily(lines)]);
    const megabytes = sizes.map((bytes) => Math.floor(bytes / VALUE_BYTES));
    const { 'grpc-status': status = 'none', 'grpc-message': message = '' } = grpcFields;
    const grpcOutcome = `grpc-status ${String(status)} ${decodeURIComponent(String(message))}`;
    // The gateway sends values in base64.
    expect(megabytes, `${grpcOutcome}, RST_STREAM code ${grpc.rstCode}`).toEqual([12, 16, 12]);
  } finally {
    session.destroy();
    lines.destroy();
  }
}

/**
 * Acts as the well-behaved client: watches a key, writes it, and reads a large value, all on new connections. Fails
 * unless each request succeeds at its first attempt.
 */
export async function expectToBeServed(port: number): Promise<void> {
  const client = new GrpcClient(port);
  try {
    const watch = client.open('/etcdserverpb.Watch/Watch');
    watch.send({ create_request: { key: b64('polite') } });
    await expect.poll(() => watch.responses).toHaveLength(1);
    expect(await client.call('/etcdserverpb.KV/Put', { key: b64('polite'), prev_kv: true })).toMatchObject({
      code: 0,
    });
    await expect
      .poll(() => watch.responses.some((response) => getValueAtPath(response, 'events') !== undefined))
      .toBe(true);
    const { code, responses } = await client.call('/etcdserverpb.KV/Range', GET_ONE_KEY);
    expect([code, getValueAtPath(responses[0], 'count')]).toEqual([0, '1']);
  } finally {
    client.close();
  }
  const [line] = await sendAndReadLines(port, '{"Get":{"key":"polite"}}\n');
  expect(line).toContain('"status":"ok"');
  const init = { method: 'POST', body: JSON.stringify({ key: b64('polite') }) };
  expect(await (await fetch(`http://127.0.0.1:${port}/v3/kv/range`, init)).json()).toMatchObject({
    count: '1',
  });
}
