import { once } from 'node:events';
import { type Socket, connect, createServer } from 'node:net';
import { afterEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { concatBytes, encodeUtf8 } from '../../../src/lib/bytes.ts';
import { Random } from '../../../src/lib/random.ts';
import { FrameType } from '../../../src/net/http2/frames.ts';
import { type Handshake, PeerCall } from '../../../src/net/peers/peer-stream.ts';
import { PROTOCOL_VERSION } from '../../../src/net/peers/socket.ts';
import type { Envelope } from '../../../src/net/protocol.ts';
import { HELLO, describeTransport, readEnvelopeNumber, createNumberedEnvelope } from '../../conformance/transport.ts';
import { LinkProxy } from '../../live/proxy.ts';
import { PREFACE, buildFrame, buildSettings } from '../../support/http2-frames.ts';
import { findFreePorts } from '../../support/ports.ts';
import { until } from '../../support/until.ts';
import {
  HOST,
  TestNode,
  UNKNOWN_NODE_ID,
  createLocalPeer,
  createTransportFixture,
  waitForRefusedDial,
} from '../test-node.ts';
import {
  createCallHeaders,
  encodeCallStart,
  encodeHandshake,
  encodeLengthPrefix,
  encodeMessage,
  encodeOpeningFrames,
  encodeJoinedBatch,
} from './peer-frames.ts';

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  await Promise.all(cleanups.splice(0).map((close) => close()));
});

describeTransport('SocketTransport', () => createTransportFixture());

const HANDSHAKE = encodeHandshake(2);
const VALID_MESSAGE = encodeMessage(createNumberedEnvelope(7));

/** Starts node 1, with a peer 2 at an address where nobody listens. */
async function startLoneNode(options?: Parameters<typeof TestNode.open>[3]): Promise<{
  readonly node: TestNode;
  readonly port: number;
  readonly peerPort: number;
}> {
  const port = await findFreePorts(1);
  const peerPort = await findFreePorts(1);
  const node = await TestNode.open(1, port, { id: 2, port: peerPort }, options);
  cleanups.push(() => node.transport.close());
  return { node, port, peerPort };
}

async function openSocket(port: number): Promise<Socket> {
  const socket = connect({ host: HOST, port });
  socket.on('error', () => socket.destroy());
  cleanups.push(async () => socket.destroy());
  await once(socket, 'connect');
  socket.resume();
  return socket;
}

/** A fake node that records what it receives, and responds to pings. */
interface FakePeer {
  readonly call: PeerCall;
  /** All received handshakes and messages, in order. */
  readonly received: (Handshake | readonly Envelope[] | undefined)[];
}

async function connectAsNode(
  port: number,
  id: number,
  runId: number = 5,
  protocolVersion: number = PROTOCOL_VERSION,
): Promise<FakePeer> {
  const received: FakePeer['received'] = [];
  const peer = new PeerCall(await openSocket(port), 'client', {
    onHandshake: (handshake) => {
      received.push(handshake);
      return true;
    },
    onReceive: (envelopes) => {
      if (envelopes.length === 0) peer.send([]);
      else received.push(envelopes);
    },
  });
  peer.sendHandshake({ protocolVersion, id, runId, version: '0.9.0' });
  return { call: peer, received };
}

describe('SocketTransport with untrusted connections', () => {
  const flippedBitMessage = new Uint8Array(VALID_MESSAGE);
  flippedBitMessage[flippedBitMessage.length - 2] = (flippedBitMessage.at(-2) ?? 0) ^ 1;
  const badChecksumMessage = encodeJoinedBatch([createNumberedEnvelope(8)]).slice();
  badChecksumMessage[7] = (badChecksumMessage[7] ?? 0) ^ 1;
  // A new call needs a new stream. Header fields on stream 1 would be the trailers of the first call.
  const secondCall = encodeOpeningFrames(createCallHeaders(`${PROTOCOL_VERSION} 3 5 0.9.0`), 3);
  // This handshake is valid except for its size.
  const oversizedHandshake = encodeOpeningFrames({
    ...createCallHeaders(`${PROTOCOL_VERSION} 2 5 0.9.0`),
    padding: '9'.repeat(70_000),
  });

  // The last column lists the envelopes that are accepted before the connection closes, by their numbers. A `hello`
  // envelope, which a node sends after the handshake to identify its cluster, is listed as -1.
  test.each<readonly [string, readonly Uint8Array[], readonly number[]]>([
    ['another protocol', [encodeUtf8('GET / HTTP/1.1\r\nHost: localhost\r\n\r\n')], []],
    [
      'a call to another method',
      [encodeCallStart(`${PROTOCOL_VERSION} 2 5 0.9.0`, '/etcdserverpb.KV/Put'), VALID_MESSAGE],
      [],
    ],
    ['a DATA frame before any HEADERS frame', [PREFACE, buildSettings(), VALID_MESSAGE], []],
    ['a second gRPC call on the same connection', [HANDSHAKE, VALID_MESSAGE, secondCall, VALID_MESSAGE], [7]],
    ['an unsupported protocol version', [encodeHandshake(2, 5, PROTOCOL_VERSION - 1), VALID_MESSAGE], []],
    ['a handshake with the receiver’s own node id', [encodeHandshake(1), VALID_MESSAGE], []],
    ['an id that is not a number', [encodeHandshake('2x'), VALID_MESSAGE], []],
    ['an id in hexadecimal', [encodeHandshake('0x2'), VALID_MESSAGE], []],
    ['no id', [encodeHandshake(''), VALID_MESSAGE], []],
    ['a handshake without a run id', [encodeCallStart(`${PROTOCOL_VERSION} 2 0.9.0`), VALID_MESSAGE], []],
    ['id 0', [encodeHandshake(0), VALID_MESSAGE], []],
    ['an oversized handshake', [PREFACE, oversizedHandshake, VALID_MESSAGE], []],
    ['a flipped bit', [HANDSHAKE, VALID_MESSAGE, flippedBitMessage, VALID_MESSAGE], [7]],
    ['a wrong checksum', [HANDSHAKE, buildFrame(FrameType.data, 0, 1, badChecksumMessage), VALID_MESSAGE], []],
    ['a huge length', [HANDSHAKE, VALID_MESSAGE, encodeLengthPrefix(0xffff_ffff), VALID_MESSAGE], [7]],
    [
      'a length just over the limit',
      [HANDSHAKE, encodeMessage(HELLO, createNumberedEnvelope(8)), encodeLengthPrefix(64 * 1024 * 1024 + 1)],
      [-1, 8],
    ],
    ['a large message before the hello', [HANDSHAKE, VALID_MESSAGE, encodeLengthPrefix(1024 * 1024 + 1)], [7]],
    [
      'a message that is not a batch',
      [
        HANDSHAKE,
        VALID_MESSAGE,
        // The bytes 9 to 14 are the gRPC length prefix, without the HTTP/2 frame header before it.
        buildFrame(FrameType.data, 0, 1, concatBytes([encodeLengthPrefix(8).subarray(9, 14), encodeUtf8('no frame')])),
        VALID_MESSAGE,
      ],
      [7],
    ],
  ])('closes the connection on %s, and accepts nothing after it', async (_name, parts, acceptedNumbers) => {
    // The timeouts are longer than the test, because they would close the connection whatever was sent on it.
    const { node, port } = await startLoneNode({ pingIntervalMs: 600_000 });
    const socket = await openSocket(port);
    const closed = once(socket, 'close');
    socket.write(concatBytes(parts));
    await closed;
    expect(node.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual(acceptedNumbers);
    // Other connections still work.
    const peerSocket = await openSocket(port);
    peerSocket.write(concatBytes([HANDSHAKE, VALID_MESSAGE]));
    await expect.poll(() => node.received.length).toBe(acceptedNumbers.length + 1);
    expect(node.received.at(-1)?.from).toBe(2);
  });

  test('closes a connection that sends no handshake, or an incomplete one', async () => {
    const port = await findFreePorts(1);
    const node = await TestNode.open(1, port, undefined, { handshakeTimeoutMs: 50 });
    cleanups.push(() => node.transport.close());
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    const silentSocket = await openSocket(port);
    const slowSocket = await openSocket(port);
    const validSocket = await openSocket(port);
    const closed = [once(silentSocket, 'close'), once(slowSocket, 'close')];
    slowSocket.write(HANDSHAKE.subarray(0, 10));
    validSocket.write(HANDSHAKE);
    await until(() => node.connectedPeers.length > 0);
    vi.advanceTimersByTime(50);
    vi.useRealTimers();
    await Promise.all(closed);
    validSocket.write(VALID_MESSAGE);
    await expect.poll(() => node.received.map(({ from }) => from)).toEqual([2]);
  });

  test('admits a peer, however many connections are silent', async () => {
    const { node, port } = await startLoneNode();
    const silentSockets = await Promise.all(Array.from({ length: 200 }, async () => await openSocket(port)));
    const peerSocket = await openSocket(port);
    peerSocket.write(concatBytes([HANDSHAKE, VALID_MESSAGE]));
    await expect.poll(() => node.received.map(({ from }) => from)).toEqual([2]);
    // The newest connections can still send their handshake.
    silentSockets.at(-1)?.write(concatBytes([encodeHandshake(7), VALID_MESSAGE]));
    await expect.poll(() => node.received.map(({ from }) => from)).toEqual([2, 7]);
    // At most 32 connections without a handshake stay open.
    await expect.poll(() => silentSockets.filter(({ destroyed }) => destroyed).length).toBeGreaterThan(160);
  });

  test('accepts a connection from a node that is not a configured peer, and responds on that connection', async () => {
    const { node, port } = await startLoneNode();
    const dialingNode = await connectAsNode(port, 7);
    dialingNode.call.send([createNumberedEnvelope(7)]);
    await expect.poll(() => node.received.map(({ from }) => from)).toEqual([7]);
    expect(node.connectedPeers).toEqual([7]);
    node.transport.send(7, [createNumberedEnvelope(5)]);
    await expect.poll(() => dialingNode.received).toHaveLength(2);
    const nodeHandshake = {
      protocolVersion: PROTOCOL_VERSION,
      id: 1,
      runId: expect.any(Number),
      version: expect.stringMatching(/^\d+\.\d+\.\d+/),
    };
    expect(dialingNode.received).toEqual([nodeHandshake, [createNumberedEnvelope(5)]]);
    const closed = once(dialingNode.call.socket, 'close');
    const newSocket = await openSocket(port);
    newSocket.write(encodeHandshake(7));
    // The older connection is closed, since its unread messages may come from an earlier process.
    await closed;
    expect(node.connectedPeers).toEqual([7, 7]);
  });

  test('if two processes claim one node id, keeps the first while it responds to pings, and tells the second why it is rejected', async () => {
    const { node, port } = await startLoneNode();
    // The first process sends no messages, but responds to pings.
    const first = await connectAsNode(port, 2);
    await expect.poll(() => first.received).toHaveLength(1);
    // The second process has the same node id, but another run id.
    const second = await connectAsNode(port, 2, 6);
    const closed = once(second.call.socket, 'close');
    second.call.send([createNumberedEnvelope(7)]);
    await closed;
    const rejection: Envelope = {
      kind: 'rejection',
      lostVoters: [],
      why: 'duplicate',
      reason: 'another is there',
      configIndex: 0,
      runId: 6,
    };
    expect(second.received).toEqual([expect.objectContaining({ id: 1 }), [rejection]]);
    expect(node.received).toEqual([]);
    expect(node.connectedPeers).toEqual([2]);
    expect(first.call.socket.destroyed).toBe(false);
  });

  test('a process whose hello was not accepted does not lock out another process with the same node id', async () => {
    const { node, port } = await startLoneNode();
    const first = await connectAsNode(port, UNKNOWN_NODE_ID);
    const closed = once(first.call.socket, 'close');
    await expect.poll(() => node.connectedPeers).toEqual([UNKNOWN_NODE_ID]);
    const second = await openSocket(port);
    second.write(encodeHandshake(UNKNOWN_NODE_ID, 6));
    await closed;
    await expect.poll(() => node.connectedPeers).toEqual([UNKNOWN_NODE_ID, UNKNOWN_NODE_ID]);
    expect(second.destroyed).toBe(false);
  });

  test('a restarted node replaces its earlier process at once', async () => {
    const { node, port } = await startLoneNode();
    const first = await openSocket(port);
    first.write(HANDSHAKE);
    await expect.poll(() => node.connectedPeers).toEqual([2]);
    const second = await openSocket(port);
    // The ping timeout never fires, so the node cannot rely on it.
    vi.useFakeTimers({ toFake: ['setTimeout'] });
    onTestFinished(() => void vi.useRealTimers());
    second.write(encodeHandshake(2, 6));
    first.destroy();
    await until(() => node.connectedPeers.length >= 2 || second.closed);
    expect(node.connectedPeers).toEqual([2, 2]);
  });

  test('a restarted node replaces its earlier process after a timeout, if that process does not respond to pings', async () => {
    const { node, port } = await startLoneNode();
    const first = await openSocket(port);
    const closed = once(first, 'close');
    first.write(HANDSHAKE);
    await expect.poll(() => node.connectedPeers).toEqual([2]);
    const second = await openSocket(port);
    second.write(encodeHandshake(2, 6));
    await closed;
    second.write(VALID_MESSAGE);
    await expect.poll(() => node.received).toHaveLength(1);
  });

  test('keeps the connections of all peers, and at most 16 connections of other nodes', async () => {
    const { node, port } = await startLoneNode();
    const peerSocket = await openSocket(port);
    peerSocket.write(HANDSHAKE);
    await expect.poll(() => node.connectedPeers).toEqual([2]);
    const first = await openSocket(port);
    const closed = once(first, 'close');
    first.write(encodeHandshake(100));
    for (let id = 101; id <= 116; id++) {
      const socket = await openSocket(port);
      socket.write(encodeHandshake(id));
    }
    await closed;
    peerSocket.write(VALID_MESSAGE);
    await expect.poll(() => node.received.map(({ from }) => from)).toEqual([2]);
  });

  test('delivers nothing from a peer that disconnects in the middle of a frame', async () => {
    const { node, port } = await startLoneNode();
    const stream = concatBytes([HANDSHAKE, VALID_MESSAGE]);
    for (let end = 1; end < stream.length; end += 5) {
      const socket = await openSocket(port);
      const closed = once(socket, 'close');
      socket.end(stream.subarray(0, end));
      await closed;
    }
    const peerSocket = await openSocket(port);
    peerSocket.write(stream);
    await expect.poll(() => node.received).toHaveLength(1);
  });
});

describe('SocketTransport', () => {
  test('connects to a peer that starts later, and reports the new connection', async () => {
    const { node, port, peerPort } = await startLoneNode();
    node.transport.send(2, [createNumberedEnvelope(1)]);
    const peer = await TestNode.open(2, peerPort, { id: 1, port });
    cleanups.push(() => peer.transport.close());
    await expect
      .poll(() => {
        node.transport.send(2, [createNumberedEnvelope(2)]);
        return peer.received.length;
      })
      .toBeGreaterThan(0);
    expect(peer.received.every(({ envelope }) => readEnvelopeNumber(envelope) === 2)).toBe(true);
    expect(node.connectedPeers).toContain(2);
    expect(peer.connectedPeers).toContain(1);
  });

  test('reports a disconnected peer once, and reports no disconnection when the transport itself is closed', async () => {
    const { node, port, peerPort } = await startLoneNode();
    const peer = await TestNode.open(2, peerPort, { id: 1, port });
    await expect.poll(() => peer.connectedPeers).toContain(1);
    await expect
      .poll(() => {
        node.transport.send(2, [createNumberedEnvelope(1)]);
        return peer.received.length;
      })
      .toBeGreaterThan(0);
    expect(node.disconnectedPeers).toEqual([]);
    await peer.transport.close();
    await expect.poll(() => node.disconnectedPeers).toEqual([2]);
    expect(peer.disconnectedPeers).toEqual([]);
    // The node keeps redialing the peer. The failed attempts must not count as disconnections.
    await waitForRefusedDial(peerPort);
    expect(node.disconnectedPeers).toEqual([2]);
  });

  test.each([
    ['dials', 2],
    ['does not dial', 4],
  ])('reports the end of a process that it %s', async (_, id) => {
    const { node, port, peerPort } = await startLoneNode();
    const peer = await TestNode.open(id, id === 2 ? peerPort : 0, { id: 1, port }, { shouldSendHello: true });
    await expect.poll(() => node.received).not.toEqual([]);
    node.gonePeers.length = 0;
    await peer.transport.close();
    await expect.poll(() => node.gonePeers).toContain(id);
  });

  test('dials a node that becomes a peer, and stops dialling a former peer', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    const second = await TestNode.open(2, ports[1], undefined);
    const third = await TestNode.open(3, ports[2], undefined);
    for (const { transport } of [first, second, third]) cleanups.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[1]), { id: 9, address: undefined }]);
    await expect.poll(() => second.connectedPeers).toEqual([1]);
    first.transport.send(2, [createNumberedEnvelope(1)]);
    // The last messages on a closing connection still arrive.
    first.transport.setPeers([createLocalPeer(3, ports[2])]);
    await expect.poll(() => second.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([1]);
    await expect.poll(() => third.connectedPeers).toEqual([1]);
    first.transport.setPeers([{ id: 3, address: undefined }]);
    first.transport.send(3, [createNumberedEnvelope(2)]);
    first.transport.send(2, [createNumberedEnvelope(3)]);
    await expect.poll(() => third.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([2]);
    expect(second.received).toHaveLength(1);
    expect(third.connectedPeers).toEqual([1]);
  });

  test('dials a peer at its new address', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    const second = await TestNode.open(2, ports[2], undefined);
    for (const { transport } of [first, second]) cleanups.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[2])]);
    await expect.poll(() => second.connectedPeers).toEqual([1]);
  });

  test('tries a peer’s fallback address until the peer is found at its main address', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    cleanups.push(() => first.transport.close());
    const peerAtFallback = await TestNode.open(2, ports[2], undefined);
    first.transport.setPeers([{ ...createLocalPeer(2, ports[1]), fallbackAddress: { host: HOST, port: ports[2] } }]);
    await expect.poll(() => peerAtFallback.connectedPeers).toEqual([1]);
    await peerAtFallback.transport.close();
    const peerAtMain = await TestNode.open(2, ports[1], undefined);
    cleanups.push(() => peerAtMain.transport.close());
    await expect.poll(() => peerAtMain.connectedPeers).toEqual([1]);
  });

  test('if a peer has moved to an unknown address, sends to it on the incoming connection from that peer', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    cleanups.push(() => first.transport.close());
    await expect.poll(() => first.transport.reachability).toMatchObject([{ failureReason: 'connection refused' }]);
    const movedPeer = await TestNode.open(2, ports[2], { id: 1, port: ports[0] });
    cleanups.push(() => movedPeer.transport.close());
    await expect.poll(() => first.connectedPeers).toEqual([2]);
    first.transport.send(2, [createNumberedEnvelope(1)]);
    await expect.poll(() => movedPeer.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([1]);
    expect(first.transport.reachability).toMatchObject([{ failureReason: undefined }]);
  });

  test('sends large messages on the incoming connection from a peer when the outgoing one is permanently gone', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
    const linkProxy = await LinkProxy.listen(ports[1], new Random('link'));
    const first = await TestNode.open(1, ports[0], { id: 2, port: linkProxy.port }, { shouldSendHello: true });
    const second = await TestNode.open(2, ports[1], { id: 1, port: ports[0] }, { shouldSendHello: true });
    for (const { transport } of [first, second]) cleanups.push(() => transport.close());
    await expect.poll(() => [first.connectedPeers.length, second.connectedPeers.length]).toEqual([2, 2]);
    await linkProxy.close();
    await expect.poll(() => first.disconnectedPeers).toEqual([2]);
    await expect
      .poll(() => {
        first.transport.send(2, [createNumberedEnvelope(7, 1_048_576)]);
        return second.received.map(({ envelope }) => readEnvelopeNumber(envelope));
      })
      .toContain(7);
    expect(first.gonePeers).toEqual([]);
  });

  test('detects a broken link even when no messages are sent, and does not mistake an idle link for a broken one', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], undefined);
    const third = await TestNode.open(3, ports[2], { id: 1, port: ports[0] });
    for (const { transport } of [first, third]) cleanups.push(() => transport.close());
    first.transport.setPeers([createLocalPeer(2, ports[1]), createLocalPeer(3, ports[2])]);
    // This socket connects as node 2, but does not respond to pings.
    const second = await openSocket(ports[0]);
    second.write(HANDSHAKE);
    await expect
      .poll(() => first.transport.reachability.map(({ failureReason }) => failureReason))
      .toEqual([undefined, undefined]);
    await expect
      .poll(() => first.transport.reachability.map(({ failureReason }) => failureReason))
      .toEqual(['no answer', undefined]);
    expect(third.transport.reachability).toMatchObject([{ failureReason: undefined }]);
  });

  test('redials a peer that does not respond to pings, but keeps an idle connection to a peer that does', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
    const acceptedSockets: Socket[] = [];
    const silentServer = createServer((socket) => void acceptedSockets.push(socket.resume()));
    silentServer.listen(ports[1], HOST);
    await once(silentServer, 'listening');
    const first = await TestNode.open(1, ports[0], undefined, { pingIntervalMs: 5 });
    const third = await TestNode.open(3, ports[2], { id: 1, port: ports[0] }, { pingIntervalMs: 5 });
    cleanups.push(
      () => first.transport.close(),
      () => third.transport.close(),
      async () => silentServer.close(),
    );
    first.transport.setPeers([createLocalPeer(2, ports[1]), createLocalPeer(3, ports[2])]);
    await expect.poll(() => acceptedSockets.length).toBeGreaterThan(2);
    expect(first.transport.reachability).toMatchObject([{ failureReason: 'no answer' }, { failureReason: undefined }]);
    expect(first.gonePeers, 'a silent process may only be paused').not.toContain(2);
    expect(first.disconnectedPeers).not.toContain(3);
    expect(third.disconnectedPeers).toEqual([]);
  });

  test.each([
    [
      'an incompatible version',
      encodeOpeningFrames({ ':status': '200', 'oxide-kv-peer': `${PROTOCOL_VERSION + 1} 2 5 0.9.0` }),
      /^it runs version 0\.9\.0 \(protocol \d+\), which is incompatible with version [\d.]+ \(protocol \d+\) here$/,
    ],
    ['another node', encodeOpeningFrames({ ':status': '200', 'oxide-kv-peer': '4 3 5 0.9.0' }), /^n3 answers there$/],
    ['a plain gRPC server', encodeOpeningFrames({ ':status': '200', 'grpc-status': '12' }), /^no node answers there/],
    [
      'a client port',
      encodeUtf8('{"status":"error","code":"bad_request","message":"Cannot read request"}\n'),
      /^no node answers there: is it a client port\?$/,
    ],
  ])('reports that it finds %s at the address of a peer', async (_name, response, expectedReason) => {
    const { node, peerPort } = await startLoneNode();
    const server = createServer((socket) => {
      socket.on('error', () => socket.destroy());
      socket.write(response);
    });
    server.listen(peerPort, HOST);
    cleanups.push(async () => server.close());
    await expect.poll(() => node.transport.reachability[0]?.failureReason).toMatch(expectedReason);
  });

  test('sends its own version to a node with an incompatible protocol before it closes that node’s connection', async () => {
    const { node, port } = await startLoneNode();
    const dialingNode = await connectAsNode(port, 2, 5, PROTOCOL_VERSION + 1);
    const closed = once(dialingNode.call.socket, 'close');
    dialingNode.call.send([createNumberedEnvelope(7)]);
    await closed;
    expect(dialingNode.received).toEqual([expect.objectContaining({ protocolVersion: PROTOCOL_VERSION, id: 1 })]);
    expect(node.connectedPeers).toEqual([]);
  });

  test('closes the connection if a node with another id listens at the address of a peer', async () => {
    const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
    const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] });
    const third = await TestNode.open(3, ports[1], undefined);
    for (const { transport } of [first, third]) cleanups.push(() => transport.close());
    await expect.poll(() => third.connectedPeers).toEqual([1]);
    third.transport.send(1, [createNumberedEnvelope(1)]);
    await expect
      .poll(() => {
        // Node 1 expects node 2 at this address, so it closes the connection and dials again.
        third.transport.send(1, [createNumberedEnvelope(1)]);
        return third.connectedPeers.length;
      })
      .toBeGreaterThan(1);
    expect(first.received).toEqual([]);
  });

  test('fails to listen on a port that is taken', async () => {
    const { port } = await startLoneNode();
    await expect(TestNode.open(3, port, { id: 1, port: 1 })).rejects.toMatchObject({ code: 'EADDRINUSE' });
  });

  test('splits a batch that is too large for one message', async () => {
    const { node, peerPort } = await startLoneNode();
    const peer = await TestNode.open(2, peerPort, undefined);
    cleanups.push(() => peer.transport.close());
    await expect
      .poll(() => {
        node.transport.send(2, [HELLO]);
        return peer.received.length;
      })
      .toBeGreaterThan(0);
    const batch = Array.from({ length: 70 }, (_, i) => createNumberedEnvelope(i + 1, 1_000_000));
    node.transport.send(2, batch);
    const getReceivedNumbers = (): readonly number[] =>
      peer.received.map(({ envelope }) => readEnvelopeNumber(envelope)).filter((number) => number > 0);
    await expect.poll(() => getReceivedNumbers().length).toBe(70);
    expect(getReceivedNumbers()).toEqual(batch.map(readEnvelopeNumber));
  });

  test('drops a large message that is sent before a hello, but delivers a whole batch that contains a hello', async () => {
    const port = await findFreePorts(1);
    const listeningNode = await TestNode.open(2, port, undefined);
    const dialingNode = await TestNode.open(1, await findFreePorts(1), { id: 2, port });
    cleanups.push(
      () => listeningNode.transport.close(),
      () => dialingNode.transport.close(),
    );
    await expect.poll(() => dialingNode.connectedPeers).toEqual([2]);
    const largeBytes = 1_048_576;
    dialingNode.transport.send(2, [createNumberedEnvelope(1, largeBytes), createNumberedEnvelope(2)]);
    dialingNode.transport.send(2, [
      createNumberedEnvelope(3),
      HELLO,
      createNumberedEnvelope(4, largeBytes),
      createNumberedEnvelope(5, largeBytes),
    ]);
    await expect.poll(() => listeningNode.received).toHaveLength(5);
    expect(listeningNode.received.map(({ envelope }) => readEnvelopeNumber(envelope))).toEqual([2, 3, -1, 4, 5]);
    expect(listeningNode.connectedPeers).toEqual([1]);
  });

  test('holds a bounded number of bytes for a peer that does not read', async () => {
    const { node, peerPort } = await startLoneNode();
    const calls: PeerCall[] = [];
    let receivedBytes = 0;
    const server = createServer((socket) => {
      const peer = new PeerCall(socket, 'server', {
        onHandshake: () => true,
        onReceive: (envelopes) => {
          receivedBytes += 1_048_576 * envelopes.filter(({ kind }) => kind === 'forward').length;
        },
      });
      socket.pause();
      calls.push(peer);
    });
    server.listen(peerPort, HOST);
    await once(server, 'listening');
    cleanups.push(async () => {
      for (const { socket } of calls) socket.destroy();
      server.close();
    });
    await expect.poll(() => [node.connectedPeers, calls.length]).toEqual([[2], 1]);
    const batch = [
      HELLO,
      createNumberedEnvelope(1, 1_048_576),
      createNumberedEnvelope(2, 1_048_576),
      createNumberedEnvelope(3, 1_048_576),
    ];
    for (let i = 0; i < 60; i++) node.transport.send(2, batch); // 180 MiB
    for (const { socket } of calls) socket.resume();
    // The transport queues at most 64 MiB for a peer, and drops the rest.
    await expect.poll(() => receivedBytes).toBeGreaterThan(60 * 1_048_576);
    let previousBytes = -1;
    await expect
      .poll(() => {
        const isUnchanged = receivedBytes === previousBytes;
        previousBytes = receivedBytes;
        return isUnchanged;
      })
      .toBe(true);
    expect(receivedBytes).toBeLessThan(80 * 1_048_576);
  });
});
