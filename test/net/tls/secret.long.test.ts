/** Tests that nodes with a shared secret communicate normally, and that nobody without the secret can connect. */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { type Socket, connect, createServer } from 'node:net';
import { connect as connectSecurely } from 'node:tls';
import { afterEach, describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { Secret } from '../../../src/net/tls/secret.ts';
import { describeTransport, readEnvelopeNumber, createNumberedEnvelope } from '../../conformance/transport.ts';
import { scaleIterations } from '../../support/iterations.ts';
import { findFreePorts } from '../../support/ports.ts';
import { HOST, TestNode, createTransportFixture } from '../test-node.ts';

const SECRET = new Uint8Array(32).fill(7);
const OTHER_SECRET = new Uint8Array(32).fill(8);

describeTransport('SocketTransport with a secret', () => createTransportFixture(SECRET));

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  await Promise.all(cleanups.splice(0).map((close) => close()));
});

/**
 * Starts nodes 1 and 2, which dial each other. The arguments are their secrets, and undefined means that a node has
 * none.
 */
async function startPair(...secrets: readonly (Uint8Array | undefined)[]): Promise<readonly [TestNode, TestNode]> {
  const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
  const first = await TestNode.open(1, ports[0], { id: 2, port: ports[1] }, { secret: secrets[0] });
  const second = await TestNode.open(2, ports[1], { id: 1, port: ports[0] }, { secret: secrets[1] });
  for (const { transport } of [first, second]) cleanups.push(() => transport.close());
  return [first, second];
}

/** Connects node 2 to node 1 through a proxy, and records the bytes from node 2 until node 1 has received a message. */
async function recordTraffic(listeningNode: TestNode, port: number): Promise<Buffer> {
  const parts: Buffer[] = [];
  const proxyPort = await findFreePorts(1);
  const proxy = createServer((downstream) => {
    const upstream = connect({ host: HOST, port });
    for (const socket of [downstream, upstream]) socket.on('error', () => socket.destroy());
    downstream.on('data', (chunk: Buffer) => parts.push(chunk));
    downstream.pipe(upstream).pipe(downstream);
  });
  proxy.listen(proxyPort, HOST);
  await once(proxy, 'listening');
  const dialingNode = await TestNode.open(2, await findFreePorts(1), { id: 1, port: proxyPort }, { secret: SECRET });
  await expect
    .poll(() => {
      dialingNode.transport.send(1, [createNumberedEnvelope(7)]);
      return listeningNode.received.length;
    })
    .toBeGreaterThan(0);
  await dialingNode.transport.close();
  await new Promise((resolve) => void proxy.close(resolve));
  return Buffer.concat(parts);
}

/** Sends bytes to a port and closes the connection. Resolves when the other end has closed it too. */
async function sendAndClose(port: number, bytes: Uint8Array): Promise<void> {
  const socket: Socket = connect({ host: HOST, port });
  socket.on('error', () => socket.destroy());
  const closed = new Promise((resolve) => void socket.once('close', resolve));
  socket.resume().end(bytes);
  await closed;
}

describe('a secret', () => {
  test.each([
    ['another secret', OTHER_SECRET, 'it has another secret', 'it has another secret', 'another secret'],
    [
      'no secret',
      undefined,
      'it has no secret',
      'it closes the connection before the handshake: is it configured with a secret while this node is not?',
      'no secret',
    ],
  ])(
    'rejects a node with %s, and both nodes report why',
    async (_name, secret, firstReason, secondReason, rejectionReason) => {
      const [first, second] = await startPair(SECRET, secret);
      await expect
        .poll(() => [first, second].map(({ transport }) => transport.reachability))
        .toMatchObject([[{ failureReason: firstReason }], [{ failureReason: secondReason }]]);
      await expect.poll(() => first.authFailures).toContain(rejectionReason);
      first.transport.send(2, [createNumberedEnvelope(1)]);
      second.transport.send(1, [createNumberedEnvelope(1)]);
      expect([first.connectedPeers, first.received, second.received]).toEqual([[], [], []]);
    },
  );

  test('encrypts the traffic, and makes replaying it useless', async () => {
    const port = await findFreePorts(1);
    const listeningNode = await TestNode.open(1, port, undefined, { secret: SECRET });
    cleanups.push(() => listeningNode.transport.close());
    const recording = await recordTraffic(listeningNode, port);
    expect(recording.includes('oxide-kv-peer')).toBe(false);
    await sendAndClose(port, recording);
    // The only accepted connection is the recorded one.
    expect(listeningNode.connectedPeers).toEqual([2]);
    expect(listeningNode.authFailures).toEqual(['another secret']);
  });

  test('does not keep a valid node from connecting, however many other connections are silent or stall in the TLS handshake', async () => {
    const port = await findFreePorts(1);
    const listeningNode = await TestNode.open(1, port, undefined, { secret: SECRET });
    cleanups.push(() => listeningNode.transport.close());
    const silentSockets = Array.from({ length: 200 }, (_, i) => {
      const socket = connect({ host: HOST, port });
      socket.on('error', () => socket.destroy());
      // These bytes are the beginning of a TLS ClientHello.
      if (i % 2 === 0) socket.write(Uint8Array.of(0x16, 3, 1, 0, 100, 1));
      return socket;
    });
    cleanups.push(async () => silentSockets.forEach((socket) => socket.destroy()));
    const dialingNode = await TestNode.open(2, await findFreePorts(1), { id: 1, port }, { secret: SECRET });
    cleanups.push(() => dialingNode.transport.close());
    await expect
      .poll(() => {
        dialingNode.transport.send(1, [createNumberedEnvelope(7)]);
        return listeningNode.received.map(({ envelope }) => readEnvelopeNumber(envelope));
      })
      .toContain(7);
  });

  test('limits the effect of a corrupted TLS handshake to its own connection', async () => {
    const port = await findFreePorts(1);
    const listeningNode = await TestNode.open(1, port, undefined, { secret: SECRET });
    cleanups.push(() => listeningNode.transport.close());
    const recording = await recordTraffic(listeningNode, port);
    const random = new Random('broken handshakes');
    for (let remaining = scaleIterations(2_000); remaining > 0; remaining--) {
      const bytes = Buffer.from(recording);
      for (let i = random.int(1, 4); i > 0; i--) bytes[random.int(0, 300)] = random.int(0, 255);
      await sendAndClose(port, bytes.subarray(0, random.int(1, bytes.length)));
    }
    expect(listeningNode.connectedPeers).toEqual([2]);
    // A valid node can still connect.
    await recordTraffic(listeningNode, port);
  });
});

test('a node issues no TLS session ticket, even to a peer that asks for one', async () => {
  const port = await findFreePorts(1);
  const secret = new Secret(SECRET);
  const server = createServer((socket) => secret.accept(socket, () => undefined).on('error', () => undefined));
  await once(server.listen(port, HOST), 'listening');
  const psk = createHash('sha256').update(SECRET).digest();
  const peer = connectSecurely({
    host: HOST,
    port,
    ciphers: 'ECDHE-PSK-CHACHA20-POLY1305',
    maxVersion: 'TLSv1.2',
    pskCallback: () => ({ psk, identity: 'oxide-kv' }),
    checkServerIdentity: () => undefined,
  });
  await once(peer, 'secureConnect');
  const ticket = peer.getTLSTicket();
  peer.destroy();
  server.close();
  expect(ticket).toBeUndefined();
});
