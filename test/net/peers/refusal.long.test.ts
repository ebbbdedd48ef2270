/** Tests when the socket transport reports that a peer refuses connections. */

import { expect, onTestFinished, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { HELLO } from '../../conformance/transport.ts';
import { LinkProxy } from '../../live/proxy.ts';
import { findFreePorts } from '../../support/ports.ts';
import { HOST, TestNode, createLocalPeer, waitForRefusedDial } from '../test-node.ts';

test('reports a refusal only at the address at which the peer has responded', async () => {
  const ports = [await findFreePorts(1), await findFreePorts(1), await findFreePorts(1)] as const;
  const first = await TestNode.open(1, ports[0], undefined);
  onTestFinished(() => first.transport.close());
  const peer = await TestNode.open(2, ports[2], undefined);
  first.transport.setPeers([{ ...createLocalPeer(2, ports[1]), fallbackAddress: { host: HOST, port: ports[2] } }]);
  await expect.poll(() => peer.connectedPeers).toEqual([1]);
  peer.transport.send(1, [HELLO]);
  await expect.poll(() => first.received).toHaveLength(1);
  expect(first.refusingPeers).toEqual([]);
  await peer.transport.close();
  await expect.poll(() => first.refusingPeers).toContain(2);
});

test('reports no refusal while the connection from the peer is open', async () => {
  const ports = [await findFreePorts(1), await findFreePorts(1)] as const;
  const proxy = await LinkProxy.listen(ports[1], new Random(1));
  const first = await TestNode.open(1, ports[0], { id: 2, port: proxy.port });
  onTestFinished(() => first.transport.close());
  const peer = await TestNode.open(2, ports[1], undefined);
  await expect.poll(() => peer.connectedPeers).toEqual([1]);
  peer.transport.send(1, [HELLO]);
  await expect.poll(() => first.received).toHaveLength(1);
  peer.transport.setPeers([createLocalPeer(1, ports[0])]);
  const connectionCount = first.connectedPeers.length;
  await expect.poll(() => first.connectedPeers.length).toBeGreaterThan(connectionCount);
  const proxyPort = proxy.port;
  await proxy.close();
  await waitForRefusedDial(proxyPort);
  expect(first.refusingPeers).toEqual([]);
  await peer.transport.close();
  await expect.poll(() => first.refusingPeers).toContain(2);
});
