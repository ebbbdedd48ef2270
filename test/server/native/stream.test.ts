/** Tests the native protocol's stream with clients that are broken, slow or malicious. */
import { type Socket, connect } from 'node:net';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { HeaderField } from '../../../src/net/http2/frames.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import {
  type RemoteReply,
  encodeCallHeaders,
  decodeNodeItems,
  encodeClientItems,
  parseRejection,
} from '../../../src/net/client-stream.ts';
import type { ClientItem, NodeItem } from '../../../src/net/client-messages.ts';
import { MessageSplitter, parseGrpcStatus } from '../../../src/net/grpc-frames.ts';
import { Http2Connection, type Http2Stream } from '../../../src/net/http2/connection.ts';
import { type Request, type WatchEvent, createErrorReply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { ServerLimits } from '../../../src/server/connection.ts';
import { NodeServer } from '../../../src/server/node-server.ts';
import { createGetRequest } from '../../support/requests.ts';
import { StoreService } from '../etcd/store-service.ts';
import { waitForServerClock } from '../server-clock.ts';

const MIB = 1_048_576;
const tick = (): Promise<void> => new Promise((resolve) => void setImmediate(resolve));

/** Waits until a condition holds. */
async function until(isSo: () => boolean): Promise<void> {
  while (!isSo()) await tick();
}

/** The client's end of a connection and its calls. */
class Wire {
  readonly socket: Socket;
  readonly #http2: Http2Connection;

  constructor(port: number) {
    this.socket = connect(port, '127.0.0.1');
    this.#http2 = new Http2Connection(this.socket, { role: 'client' });
  }

  call(cluster?: string): NativeTestCall {
    return new NativeTestCall(this.#http2, cluster);
  }
}

class NativeTestCall {
  readonly stream: Http2Stream;
  readonly heard: NodeItem<RemoteReply>[] = [];
  readonly fields: HeaderField[] = [];
  readonly #messages = new MessageSplitter(2 ** 31, (message) =>
    this.heard.push(...decodeNodeItems(message)),
  );

  constructor(http2: Http2Connection, cluster: string | undefined) {
    this.stream = http2.request(encodeCallHeaders(cluster), {
      onHeaders: (fields) => void this.fields.push(...fields),
      onData: (chunk) => void this.#messages.push(chunk),
      onEnd: () => undefined,
      onClose: () => undefined,
    });
  }

  send(...items: readonly ClientItem[]): this {
    for (const message of encodeClientItems(items)) this.stream.write(message);
    return this;
  }

  ask(request: Request, count = 1): this {
    return this.send(
      ...Array.from({ length: count }, (_, id) => ({ kind: 'request', id, request }) as const),
    );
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
    return this.heard.flatMap((item) => (item.kind === 'event' && item.id === id ? [item.event] : []));
  }

  /** Waits for the call to end, and returns its status. */
  async ended(): Promise<{ readonly code: number; readonly message: string } | undefined> {
    await until(() => this.stream.isClosed);
    return parseGrpcStatus(this.fields);
  }
}

/** Builds a short message with its length prefix. */
const message = (...bytes: readonly number[]): Uint8Array =>
  Uint8Array.of(0, 0, 0, 0, bytes.length, ...bytes);

const PUT = createWriteRequest(createPut('smuggled', '1'));

let service: StoreService;
let server: NodeServer;
let wires: Wire[] = [];

async function open(limits: Partial<ServerLimits> = {}): Promise<Wire> {
  await server?.close();
  const short = { lineMs: 100, idleMs: 60_000, lingerMs: 50, ...limits };
  server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, limits: short });
  return more();
}

function more(): Wire {
  const wire = new Wire(server.port);
  wires.push(wire);
  return wire;
}

beforeEach(() => {
  service = new StoreService();
});

afterEach(async () => {
  const honest = more().call('test').ask({ kind: 'ready' });
  await until(() => honest.heard.length > 0);
  expect(honest.heard).toEqual([{ kind: 'reply', id: 0, reply: { kind: 'ok', index: expect.anything() } }]);
  for (const { socket } of wires) socket.destroy();
  wires = [];
  await server.close();
});

describe('a call is rejected without executing any of its requests', () => {
  test('if it is meant for another cluster', async () => {
    const call = (await open()).call('green').ask(PUT);
    await call.ended();
    expect(parseRejection(call.fields)).toEqual(
      createErrorReply('other_cluster', 'This node belongs to cluster "test"'),
    );
    expect(service.requests).toEqual([]);
  });

  test('if its connection already has such a call', async () => {
    const wire = await open();
    const first = wire.call('test').ask({ kind: 'ready' });
    const second = wire.call('test').ask(PUT);
    await second.ended();
    expect(parseRejection(second.fields)?.code).toBe('bad_request');
    expect(service.requests).toEqual([{ kind: 'ready' }]);
    expect(first.stream.isClosed).toBe(false);
  });
});

describe('a call ends, and its further input is ignored,', () => {
  const tooMany = Buffer.concat([
    Buffer.of(0, 0, 0, 0x4e, 0x20),
    Buffer.from('0a022200'.repeat(5_000), 'hex'),
  ]);

  test.each<[string, Uint8Array]>([
    ['for bytes that are no Protobuf', message(0xff, 0xff, 0xff)],
    ['for an item without a kind', message(0x0a, 0)],
    ['for a request without a kind', message(0x0a, 4, 0x12, 2, 0x12, 0)],
    ['for a message of 4 GiB', Uint8Array.of(0, 0xff, 0xff, 0xff, 0xff)],
    ['for a compressed message', Uint8Array.of(1, 0, 0, 0, 1, 0)],
    ['for too many items in a message', tooMany],
  ])('%s', async (_name, bytes) => {
    const call = (await open()).call('test');
    call.stream.write(bytes);
    call.ask(PUT);
    expect(await call.ended()).toMatchObject({ code: 8, message: expect.stringContaining('essage') });
    expect(service.requests).toEqual([]);
  });

  test('if a message stays incomplete', async () => {
    const call = (await open()).call('test');
    call.stream.write(Uint8Array.of(0, 0, 0, 0, 9, 0x0a));
    expect(await call.ended()).toEqual({ code: 8, message: 'Timed out waiting for the rest of a message' });
  });

  test('when the node stops, after pending requests are answered', async () => {
    const call = (await open({ lingerMs: 5_000 })).call('test').watch(1, 'w');
    const held: (() => void)[] = [];
    service.deliver = (send) => held.push(send);
    call.ask(PUT);
    await until(() => held.length === 1);
    const closed = server.close();
    call.send({ kind: 'request', id: 7, request: PUT });
    await until(() => call.heard.some(({ kind }) => kind === 'reply'));
    held[0]?.();
    expect(await call.ended()).toMatchObject({ code: 0 });
    expect(call.heard.filter(({ kind }) => kind === 'reply')).toMatchObject([
      { id: 7, reply: { kind: 'error', code: 'unavailable' } },
      { id: 0, reply: { kind: 'done' } },
    ]);
    expect(service.requests).toHaveLength(1);
    await closed;
    service.deliver = (send) => send();
    await open();
  });
});

describe('a client costs a bounded amount of memory', () => {
  test('with requests that are not answered', async () => {
    const call = (await open({ inFlightMax: 20, writeBufferBytesMax: 30 * MIB })).call('test');
    const held: (() => void)[] = [];
    service.deliver = (send) => held.push(send);
    for (let i = 0; i < 50; i++) call.ask({ kind: 'ready' }, 10);
    await until(() => held.length === 20);
    for (let i = 0; i < 5; i++) await tick();
    expect(service.requests).toHaveLength(20);
    service.deliver = (send) => send();
    for (const send of held) send();
    await until(() => call.heard.length === 500);
  });

  test('with a message whose rest has to wait until earlier requests are answered', async () => {
    const call = (await open({ inFlightMax: 1 })).call('test');
    const held: (() => void)[] = [];
    service.deliver = (send) => held.push(send);
    // These messages exceed the stream's flow-control window.
    const large = createWriteRequest(createPut('k', 'v'.repeat(1_000_000)));
    for (let i = 0; i < 6; i++) call.ask(large);
    await until(() => held.length === 1);
    await waitForServerClock(400);
    service.deliver = (send) => send();
    held[0]?.();
    await until(() => call.heard.length === 6 || call.stream.isClosed);
    expect(call.heard).toHaveLength(6);
  });

  test('with responses that it does not read', async () => {
    const wire = await open({ writeStallMs: 100 });
    service.apply(createPut('k', 'v'.repeat(MIB)));
    const call = wire.call('test').ask(createGetRequest('k'), 500);
    await until(() => service.requests.length > 0);
    wire.socket.pause();
    await until(() => server.connectionCount === 0);
    expect(service.requests.length).toBeLessThan(40);
    expect(call.heard.length).toBeLessThan(40);
  });

  test('with more messages than fit into the budget', async () => {
    const call = (await open({ inFlightMax: 1, readBufferBytesMax: 20_000 })).call('test');
    service.deliver = () => undefined;
    for (let i = 0; i < 200; i++) call.ask({ kind: 'ready' });
    expect(await call.ended()).toMatchObject({ code: 8, message: /too many requests/ });
    service.deliver = (send) => send();
  });
});

describe('a client that reads slowly', () => {
  test('receives each change once and in order when it resumes, in 1,200 watches', async () => {
    const wire = await open();
    const call = wire.call('test');
    for (let id = 0; id < 1_200; id++) call.watch(id, `w${id % 3}`);
    await until(() => call.heard.length === 1_200);
    call.stream.pause();
    const before = service.machine.store.revision;
    for (let i = 0; i < 9; i++) {
      service.apply(createPut(`w${i % 3}`, 'v'.repeat(5_000)));
      await tick();
    }
    // Another connection is not delayed.
    const other = more().call('test').ask(createGetRequest('w1'));
    await until(() => other.heard.length === 1);
    call.stream.resume();
    const revisions = new Map<number, number[]>();
    let taken = 1_200;
    const isComplete = (): boolean => {
      for (const item of call.heard.slice(taken)) {
        if (item.kind !== 'event' || item.event.kind !== 'changes') continue;
        const own = revisions.get(item.id) ?? [];
        revisions.set(item.id, own);
        own.push(...item.event.changes.map(({ modRevision }) => modRevision));
        call.send({ kind: 'more', id: item.id });
      }
      taken = call.heard.length;
      return revisions.size === 1_200 && [...revisions.values()].every(({ length }) => length >= 3);
    };
    await until(isComplete);
    for (const [id, own] of revisions)
      expect(own).toEqual([1, 4, 7].map((place) => before + place + (id % 3)));
  });
});
