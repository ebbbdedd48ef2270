import { once } from 'node:events';
import { type Socket, connect, createServer } from 'node:net';
import { afterEach, describe, expect, test } from 'vitest';
import { concatBytes, encodeUtf8 } from '../../src/lib/bytes.ts';
import { encodeFields } from '../../src/net/http2/hpack.ts';
import { Flag, FrameType } from '../../src/net/http2/frames.ts';
import { Random } from '../../src/lib/random.ts';
import { writePrefix } from '../../src/net/grpc-frames.ts';
import { type Handshake, PeerCall } from '../../src/net/peer-stream.ts';
import { encodeBatch } from '../../src/net/peer-messages.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import {
  HELLO,
  describeTransport,
  eventually,
  readEnvelopeNumber,
  createNumberedEnvelope,
} from '../conformance/transport.ts';
import { LinkProxy } from '../live/proxy.ts';
import { PREFACE, frame, settings } from '../support/http2-frames.ts';
import { findFreePorts } from '../support/ports.ts';
import { HOST, TestNode, UNKNOWN_NODE_ID, createLocalPeer, openRig } from './test-node.ts';

const closers: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  await Promise.all(closers.splice(0).map((close) => close()));
});

describeTransport('SocketTransport', () => openRig());

/** Encodes the first frames of one end of a connection, with these header fields. */
function encodeHead(fields: Readonly<Record<string, string>>): Uint8Array {
  const encoded = encodeFields(Object.entries(fields).map(([name, value]) => ({ name, value })));
  return concatBytes([settings(), frame(FrameType.headers, Flag.endHeaders, 1, encoded)]);
}

/** Encodes the beginning of a call whose handshake header is `text`. */
function encodeCall(text: string, path = '/oxide_kv.Peers/Talk'): Uint8Array {
  const head = { ':method': 'POST', ':scheme': 'http', ':path': path, 'oxide-kv-peer': text };
  return concatBytes([PREFACE, encodeHead(head)]);
}

/** Encodes the handshake of a node. `protocol` defaults to that of this version. */
function encodeHandshake(id: number | string, run: number = 5, protocol: number = 6): Uint8Array {
  return encodeCall(`${protocol} ${id} ${run} 0.9.0`);
}

/** Encodes a message as it is sent over the wire. */
function encodeMessage(...envelopes: readonly Envelope[]): Uint8Array {
  return frame(FrameType.data, 0, 1, encodeBatch(envelopes));
}

/** Encodes the prefix of a message that announces `length` bytes. */
function encodeLengthPrefix(length: number): Uint8Array {
  const prefix = new Uint8Array(13);
  writePrefix(prefix, length);
  return frame(FrameType.data, 0, 1, prefix);
}

const HANDSHAKE = encodeHandshake(2);
const GOOD = encodeMessage(createNumberedEnvelope(7));

/** Starts node 1, with a peer 2 at an address where nobody listens. */
async function startAlone(): Promise<{
  readonly node: TestNode;
  readonly port: number;
  readonly peerPort: number;
}> {
  const port = await findFreePorts(1);
  const peerPort = await findFreePorts(1);
  const node = await TestNode.open(1, port, { id: 2, port: peerPort });
  closers.push(() => node.transport.close());
  return { node, port, peerPort };
}

async function call(port: number): Promise<Socket> {
  const socket = connect({ host: HOST, port });
  socket.on('error', () => socket.destroy());
  closers.push(async () => socket.destroy());
  await once(socket, 'connect');
  socket.resume();
  return socket;
}

/** A fake node that records what it receives, and responds to pings. */
interface Caller {
  readonly call: PeerCall;
  /** All received handshakes and messages, in order. */
  readonly heard: (Handshake | readonly Envelope[] | undefined)[];
}

async function callAs(port: number, id: number, runId: number = 5, protocol: number = 6): Promise<Caller> {
  const heard: Caller['heard'] = [];
  const peer = new PeerCall(await call(port), 'client', {
    onHandshake: (other) => {
      heard.push(other);
      return true;
    },
    onReceive: (envelopes) => {
      if (envelopes.length === 0) peer.send([]);
      else heard.push(envelopes);
    },
  });
  peer.sendHandshake({ protocol, id, runId, version: '0.9.0' });
  return { call: peer, heard };
}

describe('SocketTransport with untrusted connections', () => {
  const flipped = new Uint8Array(GOOD);
  flipped[flipped.length - 2] = (flipped.at(-2) ?? 0) ^ 1;
  const badChecksumMessage = encodeBatch([createNumberedEnvelope(8)]).slice();
  badChecksumMessage[7] = (badChecksumMessage[7] ?? 0) ^ 1;

  test.each<readonly [string, readonly Uint8Array[], readonly number[]]>([
    ['another protocol', [encodeUtf8('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')], []],
    ['another call', [encodeCall('4 2 5 0.9.0', '/etcdserverpb.KV/Put'), GOOD], []],
    ['no call', [PREFACE, settings(), GOOD], []],
    ['a second call', [HANDSHAKE, GOOD, encodeHandshake(3).subarray(PREFACE.length), GOOD], [7]],
    ['another version', [encodeHandshake(2, 5, 1)], []],
    ['the id of this node', [encodeHandshake(1), GOOD], []],
    ['an id that is no number', [encodeHandshake('2x'), GOOD], []],
    ['an id in other clothes', [encodeHandshake('0x2'), GOOD], []],
    ['no id', [encodeCall('4 '), GOOD], []],
    ['no number of its process', [encodeCall('4 2'), GOOD], []],
    ['id 0', [encodeHandshake(0), GOOD], []],
    ['an endless greeting', [encodeCall('9'.repeat(70_000)), GOOD], []],
    ['a flipped bit', [HANDSHAKE, GOOD, flipped, GOOD], [7]],
    ['a wrong checksum', [HANDSHAKE, frame(FrameType.data, 0, 1, badChecksumMessage), GOOD], []],
    ['a huge length', [HANDSHAKE, GOOD, encodeLengthPrefix(0xffff_ffff), GOOD], [7]],
    [
      'a length just over the limit',
      [HANDSHAKE, encodeMessage(HELLO, createNumberedEnvelope(8)), encodeLengthPrefix(64 * 1024 * 1024 + 1)],
      [-1, 8],
    ],
    ['more than a little before its hello', [HANDSHAKE, GOOD, encodeLengthPrefix(1024 * 1024 + 1)], [7]],
    [
      'a message of something else',
      [
        HANDSHAKE,
        GOOD,
        frame(
          FrameType.data,
          0,
          1,
          concatBytes([encodeLengthPrefix(8).subarray(9, 14), encodeUtf8('no frame')]),
        ),
        GOOD,
      ],
      [7],
    ],
  ])('closes the connection on %s, and accepts nothing after it', async (_name, parts, taken) => {
    const { node, port } = await startAlone();
    const socket = await call(port);
    const closed = once(socket, 'close');
    socket.write(concatBytes(parts));
    await closed;
    expect(node.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual(taken);
    // Other connections still work.
    const friend = await call(port);
    friend.write(concatBytes([HANDSHAKE, GOOD]));
    await eventually(() => expect(node.received.length).toBe(taken.length + 1));
    expect(node.received.at(-1)?.from).toBe(2);
  });

  test('closes a connection that sends no handshake, or an incomplete one', async () => {
    const port = await findFreePorts(1);
    const node = await TestNode.open(1, port, undefined, { handshakeMs: 50 });
    closers.push(() => node.transport.close());
    const silent = await call(port);
    const slow = await call(port);
    const polite = await call(port);
    const closed = [once(silent, 'close'), once(slow, 'close')];
    slow.write(HANDSHAKE.subarray(0, 10));
    polite.write(HANDSHAKE);
    await Promise.all(closed);
    polite.write(GOOD);
    await eventually(() => expect(node.received.map(({ from }) => from)).toEqual([2]));
  });

  test('admits a peer, however many connections are silent', async () => {
    const { node, port } = await startAlone();
    const silent = await Promise.all(Array.from({ length: 200 }, async () => await call(port)));
    const friend = await call(port);
    friend.write(concatBytes([HANDSHAKE, GOOD]));
    await eventually(() => expect(node.received.map(({ from }) => from)).toEqual([2]));
    // The newest connections can still send their handshake.
    silent.at(-1)?.write(concatBytes([encodeHandshake(7), GOOD]));
    await eventually(() => expect(node.received.map(({ from }) => from)).toEqual([2, 7]));
    await eventually(() => expect(silent.filter(({ destroyed }) => destroyed).length).toBeGreaterThan(160));
  });

  test('accepts a node that is not a peer, and responds on that node’s connection', async () => {
    const { node, port } = await startAlone();
    const caller = await callAs(port, 7);
    caller.call.send([createNumberedEnvelope(7)]);
    await eventually(() => expect(node.received.map(({ from }) => from)).toEqual([7]));
    expect(node.connected).toEqual([7]);
    node.transport.send(7, [createNumberedEnvelope(5)]);
    await eventually(() => expect(caller.heard).toHaveLength(2));
    const itself = {
      protocol: 6,
      id: 1,
      runId: expect.any(Number),
      version: expect.stringMatching(/^\d+\.\d+\.\d+/),
    };
    expect(caller.heard).toEqual([itself, [createNumberedEnvelope(5)]]);
    const closed = once(caller.call.socket, 'close');
    const again = await call(port);
    again.write(encodeHandshake(7));
    // The older connection is closed, since its unread messages may come from an earlier process.
    await closed;
    expect(node.connected).toEqual([7, 7]);
  });

  test('if two processes claim one node id, the first stays connected while it is alive, and the second is told why it is rejected', async () => {
    const { node, port } = await startAlone();
    // The first process sends no messages, but responds to pings.
    const first = await callAs(port, 2);
    await eventually(() => expect(first.heard).toHaveLength(1));
    const second = await callAs(port, 2, 6);
    const closed = once(second.call.socket, 'close');
    second.call.send([createNumberedEnvelope(7)]);
    await closed;
    const rejection: Envelope = { kind: 'refusal', why: 'another is there', index: 0, run: 6 };
    expect(second.heard).toEqual([expect.objectContaining({ id: 1 }), [rejection]]);
    expect(node.received).toEqual([]);
    expect(node.connected).toEqual([2]);
    expect(first.call.socket.destroyed).toBe(false);
  });

  test('a rejected process does not lock out another with the same node id', async () => {
    const { node, port } = await startAlone();
    const first = await callAs(port, UNKNOWN_NODE_ID);
    const closed = once(first.call.socket, 'close');
    await eventually(() => expect(node.connected).toEqual([UNKNOWN_NODE_ID]));
    const second = await call(port);
    second.write(encodeHandshake(UNKNOWN_NODE_ID, 6));
    await closed;
    await eventually(() => expect(node.connected).toEqual([UNKNOWN_NODE_ID, UNKNOWN_NODE_ID]));
    expect(second.destroyed).toBe(false);
  });

  test('a restarted node replaces its earlier process at once', async () => {
    const { node, port } = await startAlone();
    const first = await call(port);
    first.write(HANDSHAKE);
    await eventually(() => expect(node.connected).toEqual([2]));
    const second = await call(port);
    second.write(encodeHandshake(2, 6));
    const startedMs = performance.now();
    first.destroy();
    await eventually(() => expect(node.connected).toEqual([2, 2]));
    expect(performance.now() - startedMs).toBeLessThan(800);
  });

  test('a node whose earlier process is silent replaces it after a timeout', async () => {
    const { node, port } = await startAlone();
    const first = await call(port);
    const closed = once(first, 'close');
    first.write(HANDSHAKE);
    await eventually(() => expect(node.connected).toEqual([2]));
    const second = await call(port);
    second.write(encodeHandshake(2, 6));
    await closed;
    second.write(GOOD);
    await eventually(() => expect(node.received).toHaveLength(1));
  });

  test('keeps the connections of all peers, and a bounded number of others', async () => {
    const { node, port } = await startAlone();
    const friend = await call(port);
    friend.write(HANDSHAKE);
    await eventually(() => expect(node.connected).toEqual([2]));
    const first = await call(port);
    const closed = once(first, 'close');
    first.write(encodeHandshake(100));
    for (let id = 101; id <= 116; id++) {
      const socket = await call(port);
      socket.write(encodeHandshake(id));
    }
    await closed;
    friend.write(GOOD);
    await eventually(() => expect(node.received.map(({ from }) => from)).toEqual([2]));
  });

  test('delivers nothing from a peer that disconnects in the middle of a frame', async () => {
    const { node, port } = await startAlone();
    const stream = concatBytes([HANDSHAKE, GOOD]);
    for (let end = 1; end < stream.length; end += 5) {
      const socket = await call(port);
      const closed = once(socket, 'close');
      socket.end(stream.subarray(0, end));
      await closed;
    }
    const friend = await call(port);
    friend.write(stream);
    await eventually(() => expect(node.received).toHaveLength(1));
  });
});

describe('SocketTransport', () => {
  test('connects to a peer that starts later, and reports the new connection', async () => {
    const { node, port, peerPort } = await startAlone();
    node.transport.send(2, [createNumberedEnvelope(1)]);
    const other = await TestNode.open(2, peerPort, { id: 1, port });
    closers.push(() => other.transport.close());
    await eventually(() => {
      node.transport.send(2, [createNumberedEnvelope(2)]);
      expect(other.received.length).toBeGreaterThan(0);
    });
    expect(other.received.every(({ envelope }) => readEnvelopeNumber(envelope) === 2)).toBe(true);
    expect(node.connected).toContain(2);
    expect(other.connected).toContain(1);
  });

  test('reports a disconnected peer once, and reports nothing when it closes itself', async () => {
    const { node, port, peerPort } = await startAlone();
    const other = await TestNode.open(2, peerPort, { id: 1, port });
    await eventually(() => expect(other.connected).toContain(1));
    await eventually(() => {
      node.transport.send(2, [createNumberedEnvelope(1)]);
      expect(other.received.length).toBeGreaterThan(0);
    });
    expect(node.disconnected).toEqual([]);
    await other.transport.close();
    await eventually(() => expect(node.disconnected).toEqual([2]));
    expect(other.disconnected).toEqual([]);
    // Meanwhile the peer is redialled repeatedly without success.
    await new Promise((resolve) => setTimeout(resolve, 200));
    expect(node.disconnected).toEqual([2]);
  });

  test('dials a node that becomes a peer, and stops dialling a former peer', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    const second = await TestNode.open(2, ports[1], undefined);
    const third = await TestNode.open(3, ports[2], undefined);
    for (const { transport } of [first, second, third]) closers.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[1]), { id: 9, address: undefined }]);
    await eventually(() => expect(second.connected).toEqual([1]));
    first.transport.send(2, [createNumberedEnvelope(1)]);
    // The last messages on a closing connection still arrive.
    first.transport.setPeers([createLocalPeer(3, ports[2])]);
    await eventually(() =>
      expect(second.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([1]),
    );
    await eventually(() => expect(third.connected).toEqual([1]));
    first.transport.setPeers([{ id: 3, address: undefined }]);
    first.transport.send(3, [createNumberedEnvelope(2)]);
    first.transport.send(2, [createNumberedEnvelope(3)]);
    await eventually(() =>
      expect(third.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([2]),
    );
    expect(second.received).toHaveLength(1);
    expect(third.connected).toEqual([1]);
  });

  test('dials a peer at its new address', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    const second = await TestNode.open(2, ports[2], undefined);
    for (const { transport } of [first, second]) closers.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[2])]);
    await eventually(() => expect(second.connected).toEqual([1]));
  });

  test('tries a peer’s alternative address until the peer is found at its main one', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    closers.push(() => first.transport.close());
    const elsewhere = await TestNode.open(2, ports[2], undefined);
    first.transport.setPeers([
      { ...createLocalPeer(2, ports[1]), fallbackAddress: { host: HOST, port: ports[2] } },
    ]);
    await eventually(() => expect(elsewhere.connected).toEqual([1]));
    await elsewhere.transport.close();
    const there = await TestNode.open(2, ports[1], undefined);
    closers.push(() => there.transport.close());
    await eventually(() => expect(there.connected).toEqual([1]));
  });

  test('responds to a peer that has moved on that peer’s own connection', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    closers.push(() => first.transport.close());
    await eventually(() =>
      expect(first.transport.reachability).toMatchObject([{ failureReason: 'connection refused' }]),
    );
    const moved = await TestNode.open(2, ports[2], { id: 1, port: ports[0] });
    closers.push(() => moved.transport.close());
    await eventually(() => expect(first.connected).toEqual([2]));
    first.transport.send(2, [createNumberedEnvelope(1)]);
    await eventually(() =>
      expect(moved.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([1]),
    );
    expect(first.transport.reachability).toMatchObject([{ failureReason: '' }]);
  });

  test('sends large messages on the peer’s connection when its own is permanently gone', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
    const linkProxy = await LinkProxy.listen(ports[1], new Random('link'));
    const first = await TestNode.open(1, ports[0], { id: 2, port: linkProxy.port }, { saysHello: true });
    const second = await TestNode.open(2, ports[1], { id: 1, port: ports[0] }, { saysHello: true });
    for (const { transport } of [first, second]) closers.push(() => transport.close());
    await eventually(() => expect([first.connected.length, second.connected.length]).toEqual([2, 2]));
    await linkProxy.close();
    await eventually(() => expect(first.disconnected).toEqual([2]));
    await eventually(() => {
      first.transport.send(2, [createNumberedEnvelope(7, 1_048_576)]);
      expect(second.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toContain(7);
    });
  });

  test('detects a cut link without traffic, and does not mistake an idle link for a cut one', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    const third = await TestNode.open(3, ports[2], { id: 1, port: ports[0] });
    for (const { transport } of [first, third]) closers.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[1]), createLocalPeer(3, ports[2])]);
    // This caller does not respond to pings.
    const second = await call(ports[0]);
    second.write(HANDSHAKE);
    await eventually(() =>
      expect(first.transport.reachability.map(({ failureReason }) => failureReason)).toEqual(['', '']),
    );
    await eventually(() =>
      expect(first.transport.reachability.map(({ failureReason }) => failureReason)).toEqual([
        'no answer',
        '',
      ]),
    );
    expect(third.transport.reachability).toMatchObject([{ failureReason: '' }]);
  });

  test('replaces a silent connection, but not an idle one', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const accepted: Socket[] = [];
    const silent = createServer((socket) => void accepted.push(socket.resume()));
    silent.listen(ports[1], HOST);
    await once(silent, 'listening');
    const first = await TestNode.open(1, ports[0], undefined, { pingMs: 5 });
    const third = await TestNode.open(3, ports[2], { id: 1, port: ports[0] }, { pingMs: 5 });
    closers.push(
      () => first.transport.close(),
      () => third.transport.close(),
      async () => silent.close(),
    );
    first.transport.setPeers([createLocalPeer(2, ports[1]), createLocalPeer(3, ports[2])]);
    await eventually(() => expect(accepted.length).toBeGreaterThan(2));
    expect(first.transport.reachability).toMatchObject([
      { failureReason: 'no answer' },
      { failureReason: '' },
    ]);
    expect(first.disconnected).not.toContain(3);
    expect(third.disconnected).toEqual([]);
  });

  test.each([
    [
      'a version that does not fit',
      encodeHead({ ':status': '200', 'oxide-kv-peer': '7 2 5 0.9.0' }),
      /^it runs version 0\.9\.0, which is incompatible with version [\d.]+ here$/,
    ],
    ['another node', encodeHead({ ':status': '200', 'oxide-kv-peer': '4 3 5 0.9.0' }), /^n3 answers there$/],
    ['a server of gRPC', encodeHead({ ':status': '200', 'grpc-status': '12' }), /^no node answers there/],
    [
      'a port for clients',
      encodeUtf8('{"status":"error","code":"bad_request","message":"Cannot read request"}\n'),
      /^no node answers there: is it a client port\?$/,
    ],
  ])('reports that it finds %s at the address of a peer', async (_name, answer, why) => {
    const { node, peerPort } = await startAlone();
    const server = createServer((socket) => {
      socket.on('error', () => socket.destroy());
      socket.write(answer);
    });
    server.listen(peerPort, HOST);
    closers.push(async () => server.close());
    await eventually(() => expect(node.transport.reachability[0]?.failureReason).toMatch(why));
  });

  test('sends its version to an incompatible caller before it disconnects', async () => {
    const { node, port } = await startAlone();
    const caller = await callAs(port, 2, 5, 7);
    const closed = once(caller.call.socket, 'close');
    caller.call.send([createNumberedEnvelope(7)]);
    await closed;
    expect(caller.heard).toEqual([expect.objectContaining({ protocol: 6, id: 1 })]);
    expect(node.connected).toEqual([]);
  });

  test('does not mistake another node for its peer', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    const third = await TestNode.open(3, ports[1], undefined);
    for (const { transport } of [first, third]) closers.push(() => transport.close());
    await eventually(() => expect(third.connected).toEqual([1]));
    third.transport.send(1, [createNumberedEnvelope(1)]);
    await eventually(() => {
      // Node 1 has closed the connection.
      third.transport.send(1, [createNumberedEnvelope(1)]);
      expect(third.connected.length).toBeGreaterThan(1);
    });
    expect(first.received).toEqual([]);
  });

  test('fails to listen on a port that is taken', async () => {
    const { port } = await startAlone();
    await expect(TestNode.open(3, port, { id: 1, port: 1 })).rejects.toMatchObject({ code: 'EADDRINUSE' });
  });

  test('splits a batch that is too large for one message', async () => {
    const { node, peerPort } = await startAlone();
    const other = await TestNode.open(2, peerPort, undefined);
    closers.push(() => other.transport.close());
    await eventually(() => {
      node.transport.send(2, [HELLO]);
      expect(other.received.length).toBeGreaterThan(0);
    });
    const batch = Array.from({ length: 70 }, (_, i) => createNumberedEnvelope(i + 1, 1_000_000));
    node.transport.send(2, batch);
    const numbers = (): readonly number[] =>
      other.received.map(({ envelope }) => readEnvelopeNumber(envelope)).filter((number) => number > 0);
    await eventually(() => expect(numbers().length).toBe(70));
    expect(numbers()).toEqual(batch.map(readEnvelopeNumber));
  });

  test('delivers everything that accompanies a hello, and no large message before it', async () => {
    const port = await findFreePorts(1);
    const callee = await TestNode.open(2, port, undefined);
    const caller = await TestNode.open(1, await findFreePorts(1), { id: 2, port });
    closers.push(
      () => callee.transport.close(),
      () => caller.transport.close(),
    );
    await eventually(() => expect(caller.connected).toEqual([2]));
    const large = 1_048_576;
    caller.transport.send(2, [createNumberedEnvelope(1, large), createNumberedEnvelope(2)]);
    caller.transport.send(2, [
      createNumberedEnvelope(3),
      HELLO,
      createNumberedEnvelope(4, large),
      createNumberedEnvelope(5, large),
    ]);
    await eventually(() => expect(callee.received).toHaveLength(5));
    expect(callee.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([2, 3, -1, 4, 5]);
    expect(callee.connected).toEqual([1]);
  });

  test('holds a bounded number of bytes for a peer that does not read', async () => {
    const { node, peerPort } = await startAlone();
    const calls: PeerCall[] = [];
    let bytes = 0;
    const server = createServer((socket) => {
      const peer = new PeerCall(socket, 'server', {
        onHandshake: () => true,
        onReceive: (envelopes) => {
          bytes += 1_048_576 * envelopes.filter(({ kind }) => kind === 'forward').length;
        },
      });
      socket.pause();
      calls.push(peer);
    });
    server.listen(peerPort, HOST);
    await once(server, 'listening');
    closers.push(async () => {
      for (const { socket } of calls) socket.destroy();
      server.close();
    });
    await eventually(() => expect([node.connected, calls.length]).toEqual([[2], 1]));
    const batch = [
      HELLO,
      createNumberedEnvelope(1, 1_048_576),
      createNumberedEnvelope(2, 1_048_576),
      createNumberedEnvelope(3, 1_048_576),
    ];
    for (let i = 0; i < 60; i++) node.transport.send(2, batch); // 180 MiB
    for (const { socket } of calls) socket.resume();
    await eventually(() => expect(bytes).toBeGreaterThan(60 * 1_048_576));
    let before = -1;
    await eventually(() => {
      const isStill = bytes === before;
      before = bytes;
      expect(isStill).toBe(true);
    });
    expect(bytes).toBeLessThan(80 * 1_048_576);
  });
});
