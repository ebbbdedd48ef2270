/** Tests how the transport between processes reconnects to a peer that comes back online. */

import { expect, onTestFinished, test, vi } from 'vitest';
import { SocketTransport } from '../../src/net/peers/socket.ts';
import type { Envelope } from '../../src/net/protocol.ts';
import { HELLO } from '../conformance/transport.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';

const HOST = '127.0.0.1';
/** This is never called, because no two processes claim the same node id in this test. */
const createRejection = (): Envelope => HELLO;

test('SocketTransport skips its backoff and dials a peer as soon as that peer connects', async () => {
  const basePort = await findFreePorts(2);
  const listen = async (self: number, onConnected: (peer: number) => void): Promise<SocketTransport> => {
    // Node 1 listens on `basePort` and node 2 on the next port. The only peer of each node is the other one.
    const peers = [{ id: 3 - self, address: { host: HOST, port: basePort + 2 - self } }];
    const options = {
      self,
      runId: self,
      isHelloAccepted: () => true,
      createDuplicateRejection: createRejection,
      host: HOST,
      port: basePort + self - 1,
      peers,
      onConnected,
      onReceive: () => undefined,
    };
    const transport = await SocketTransport.listen(options);
    onTestFinished(() => transport.close());
    return transport;
  };
  // The timer of the backoff never fires, so only the peer's connection can make the first transport dial again.
  vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
  onTestFinished(() => void vi.useRealTimers());
  await listen(1, () => undefined);
  // The backoff begins when the first attempt has failed.
  await until(() => vi.getTimerCount() > 0);
  // The peer reports two connections: the one that it has dialled, and the one that the first transport dials.
  const connectedPeers: number[] = [];
  await new Promise<void>((resolve, reject) => {
    listen(2, (peer) => {
      if (connectedPeers.push(peer) === 2) resolve();
    }).catch(reject);
  });
  expect(connectedPeers).toEqual([1, 1]);
});
