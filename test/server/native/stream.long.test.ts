/**
 * Tests the gRPC stream of the native protocol, which our own client uses, with clients that are buggy, slow or
 * malicious.
 */

import { type Socket, connect } from 'node:net';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { ClientItem, NodeItem } from '../../../src/net/client-messages.ts';
import {
  type RemoteReply,
  encodeCallHeaders,
  decodeNodeItems,
  encodeClientItems,
  parseRejection,
} from '../../../src/net/grpc/client-stream.ts';
import { MessageSplitter, parseGrpcStatus } from '../../../src/net/grpc/grpc-frames.ts';
import { Http2Connection, type Http2Stream } from '../../../src/net/http2/connection.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import { type Request, type WatchEvent, createErrorReply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { ServerLimits } from '../../../src/server/connection.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { createGetRequest } from '../../support/requests.ts';
import { until } from '../../support/until.ts';
import { StoreService } from '../etcd/store-service.ts';
import { LONG_TIMEOUTS, waitForServerClock } from '../server-clock.ts';
import { startServer } from '../start-server.ts';

const MIB = 1_048_576;

/** The client's end of an HTTP/2 connection, on which a test starts gRPC calls. */
class TestConnection {
  readonly socket: Socket;
  readonly #http2: Http2Connection;

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1');
    this.#http2 = new Http2Connection(this.socket, { role: 'client' });
  }

  startCall(cluster?: string): NativeTestCall {
    return new NativeTestCall(this.#http2, cluster);
  }
}

class NativeTestCall {
  readonly stream: Http2Stream;
  readonly receivedItems: NodeItem<RemoteReply>[] = [];
  readonly headerFields: HeaderField[] = [];
  readonly #splitter = new MessageSplitter(2 ** 31, (message) => this.receivedItems.push(...decodeNodeItems(message)));

  constructor(http2: Http2Connection, cluster: string | undefined) {
    this.stream = http2.request(encodeCallHeaders(cluster), {
      onHeaders: (fields) => void this.headerFields.push(...fields),
      onData: (chunk) => void this.#splitter.push(chunk),
      onEnd: () => undefined,
      onClose: () => undefined,
    });
  }

  send(...items: readonly ClientItem[]): this {
    for (const message of encodeClientItems(items)) this.stream.write(message);
    return this;
  }

  sendRequest(request: Request, count = 1): this {
    return this.send(...Array.from({ length: count }, (_, id) => ({ kind: 'request', id, request }) as const));
  }

  watch(id: number, prefix: string): this {
    return this.send({
      kind: 'watch',
      id,
      watch: { range: createPrefixRange(prefix), after: 1, prevKv: false },
    });
  }

  /** Returns the events that a watch has received. */
  listEvents(id: number): readonly WatchEvent[] {
    return this.receivedItems.flatMap((item) => (item.kind === 'event' && item.id === id ? [item.event] : []));
  }

  /** Waits for the call to end, and returns its status. */
  async waitForEnd(): Promise<{ readonly code: number; readonly message: string } | undefined> {
    await until(() => this.stream.isClosed);
    return parseGrpcStatus(this.headerFields);
  }
}

/** Builds a short message with its length prefix. */
const frameMessage = (...bytes: readonly number[]): Uint8Array => Uint8Array.of(0, 0, 0, 0, bytes.length, ...bytes);

const PUT = createWriteRequest(createPut('smuggled', '1'));

let service: StoreService;
let server: NodeServer;
let connections: TestConnection[] = [];

async function startServerAndConnect(limits: Partial<ServerLimits> = {}): Promise<TestConnection> {
  await server?.close();
  server = await startServer(service, { limits: { ...LONG_TIMEOUTS, lingerMs: 50, ...limits } });
  return openConnection();
}

function openConnection(): TestConnection {
  const connection = new TestConnection(server.port);
  connections.push(connection);
  return connection;
}

beforeEach(() => {
  service = new StoreService();
});

afterEach(async () => {
  const honestCall = openConnection().startCall('test').sendRequest({ kind: 'ready' });
  await until(() => honestCall.receivedItems.length > 0);
  expect(honestCall.receivedItems).toEqual([{ kind: 'reply', id: 0, reply: { kind: 'ok', index: expect.anything() } }]);
  for (const { socket } of connections) socket.destroy();
  connections = [];
});

describe('a call is rejected without executing any of its requests', () => {
  test('if it is meant for another cluster', async () => {
    const call = (await startServerAndConnect()).startCall('green').sendRequest(PUT);
    await call.waitForEnd();
    expect(parseRejection(call.headerFields)).toEqual(
      createErrorReply('other_cluster', 'This node belongs to cluster "test"'),
    );
    expect(service.requests).toEqual([]);
  });

  test('if its connection already has an open call of the native protocol', async () => {
    const connection = await startServerAndConnect();
    const first = connection.startCall('test').sendRequest({ kind: 'ready' });
    const second = connection.startCall('test').sendRequest(PUT);
    await second.waitForEnd();
    expect(parseRejection(second.headerFields)?.code).toBe('bad_request');
    expect(service.requests).toEqual([{ kind: 'ready' }]);
    expect(first.stream.isClosed).toBe(false);
  });
});

describe('the server ends a call and ignores its further input', () => {
  // A gRPC prefix that announces 20,000 bytes, followed by 5,000 items of 4 bytes each.
  const tooManyItems = Buffer.concat([Buffer.of(0, 0, 0, 0x4e, 0x20), Buffer.from('0a022200'.repeat(5_000), 'hex')]);

  test.each<[string, Uint8Array]>([
    ['if a message is not valid Protobuf', frameMessage(0xff, 0xff, 0xff)],
    ['if an item of a message has no kind', frameMessage(0x0a, 0)],
    ['if a request has no kind', frameMessage(0x0a, 4, 0x12, 2, 0x12, 0)],
    ['if a message announces a length of 4 GiB', Uint8Array.of(0, 0xff, 0xff, 0xff, 0xff)],
    ['if a message is compressed', Uint8Array.of(1, 0, 0, 0, 1, 0)],
    ['if a message has too many items', tooManyItems],
  ])('%s', async (_name, bytes) => {
    const call = (await startServerAndConnect()).startCall('test');
    call.stream.write(bytes);
    call.sendRequest(PUT);
    // The gRPC status code 8 is RESOURCE_EXHAUSTED.
    expect(await call.waitForEnd()).toMatchObject({ code: 8, message: expect.stringContaining('essage') });
    expect(service.requests).toEqual([]);
  });

  test('if a message stays incomplete', async () => {
    const call = (await startServerAndConnect({ partialRequestMs: 100 })).startCall('test');
    // The gRPC prefix announces nine bytes, but only one follows.
    call.stream.write(Uint8Array.of(0, 0, 0, 0, 9, 0x0a));
    expect(await call.waitForEnd()).toEqual({
      code: 8,
      message: 'Timed out waiting for the rest of a message',
    });
  });

  test('when the node stops, after it has responded to pending requests', async () => {
    const call = (await startServerAndConnect({ lingerMs: 600_000 })).startCall('test').watch(1, 'w');
    const heldResponses: (() => void)[] = [];
    service.deliver = (send) => heldResponses.push(send);
    call.sendRequest(PUT);
    await until(() => heldResponses.length === 1);
    const closed = server.close();
    call.send({ kind: 'request', id: 7, request: PUT });
    await until(() => call.receivedItems.some(({ kind }) => kind === 'reply'));
    heldResponses[0]?.();
    expect(await call.waitForEnd()).toMatchObject({ code: 0 });
    expect(call.receivedItems.filter(({ kind }) => kind === 'reply')).toMatchObject([
      { id: 7, reply: { kind: 'error', code: 'unavailable' } },
      { id: 0, reply: { kind: 'done' } },
    ]);
    expect(service.requests).toHaveLength(1);
    await closed;
    service.deliver = (send) => send();
    await startServerAndConnect();
  });
});

describe('the server bounds the memory that it uses for a client', () => {
  test('whose requests the node has not answered yet', async () => {
    const call = (await startServerAndConnect({ inFlightMax: 20, writeBufferBytesMax: 30 * MIB })).startCall('test');
    const heldResponses: (() => void)[] = [];
    service.deliver = (send) => heldResponses.push(send);
    for (let i = 0; i < 50; i++) call.sendRequest({ kind: 'ready' }, 10);
    await until(() => heldResponses.length === 20);
    for (let i = 0; i < 5; i++) await yieldToEventLoop();
    expect(service.requests).toHaveLength(20);
    service.deliver = (send) => send();
    for (const send of heldResponses) send();
    await until(() => call.receivedItems.length === 500);
  });

  test('whose large messages must wait for earlier requests, and does not time them out', async () => {
    const call = (await startServerAndConnect({ inFlightMax: 1, partialRequestMs: 100 })).startCall('test');
    const heldResponses: (() => void)[] = [];
    service.deliver = (send) => heldResponses.push(send);
    // These messages exceed the stream's flow-control window.
    const largePut = createWriteRequest(createPut('k', 'v'.repeat(1_000_000)));
    for (let i = 0; i < 6; i++) call.sendRequest(largePut);
    await until(() => heldResponses.length === 1);
    // The server stops reading for longer than the timeout for an incomplete message. That is not the client's fault,
    // so the call must stay open.
    await waitForServerClock(400);
    service.deliver = (send) => send();
    heldResponses[0]?.();
    await until(() => call.receivedItems.length === 6 || call.stream.isClosed);
    expect(call.receivedItems).toHaveLength(6);
  });

  test('that does not read its responses', async () => {
    const connection = await startServerAndConnect({ writeStallMs: 100 });
    service.apply(createPut('k', 'v'.repeat(MIB)));
    const call = connection.startCall('test').sendRequest(createGetRequest('k'), 500);
    await until(() => service.requests.length > 0);
    connection.socket.pause();
    await until(() => server.connectionCount === 0);
    expect(service.requests.length).toBeLessThan(40);
    expect(call.receivedItems.length).toBeLessThan(40);
  });

  test('that sends more messages than fit into the read buffer', async () => {
    const call = (await startServerAndConnect({ inFlightMax: 1, readBufferBytesMax: 20_000 })).startCall('test');
    service.deliver = () => undefined;
    for (let i = 0; i < 200; i++) call.sendRequest({ kind: 'ready' });
    const status = await call.waitForEnd();
    service.deliver = (send) => send();
    expect(status).toMatchObject({ code: 8, message: expect.stringContaining('at its memory limit') });
  });
});

describe('a client that reads slowly', () => {
  test('receives each change of its 1,200 watches once and in order when it resumes reading', async () => {
    const connection = await startServerAndConnect();
    const call = connection.startCall('test');
    for (let id = 0; id < 1_200; id++) call.watch(id, `w${id % 3}`);
    await until(() => call.receivedItems.length === 1_200);
    call.stream.pause();
    const startRevision = service.machine.store.revision;
    for (let i = 0; i < 9; i++) {
      service.apply(createPut(`w${i % 3}`, 'v'.repeat(5_000)));
      await yieldToEventLoop();
    }
    // Another connection is not delayed.
    const otherCall = openConnection().startCall('test').sendRequest(createGetRequest('w1'));
    await until(() => otherCall.receivedItems.length === 1);
    call.stream.resume();
    const revisions = new Map<number, number[]>();
    let processedCount = 1_200;
    const isComplete = (): boolean => {
      for (const item of call.receivedItems.slice(processedCount)) {
        if (item.kind !== 'event' || item.event.kind !== 'changes') continue;
        const watchRevisions = revisions.get(item.id) ?? [];
        revisions.set(item.id, watchRevisions);
        watchRevisions.push(...item.event.changes.map(({ modRevision }) => modRevision));
        call.send({ kind: 'more', id: item.id });
      }
      processedCount = call.receivedItems.length;
      return revisions.size === 1_200 && [...revisions.values()].every(({ length }) => length >= 3);
    };
    await until(isComplete);
    for (const [id, watchRevisions] of revisions) {
      // The nine writes cycle through three keys, so each watch sees every third revision.
      expect(watchRevisions).toEqual([1, 4, 7].map((offset) => startRevision + offset + (id % 3)));
    }
  });
});
