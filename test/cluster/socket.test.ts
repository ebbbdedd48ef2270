/** Tests how the transport between processes reconnects to a peer that comes back online. */
import { expect, onTestFinished, test } from 'vitest';
import type { Envelope } from '../../src/net/protocol.ts';
import { SocketTransport } from '../../src/net/socket.ts';
import { HELLO } from '../conformance/transport.ts';
import { findFreePorts } from '../support/ports.ts';
import { sleep } from './support.ts';

const HOST = '127.0.0.1';
/** This is never called, because no two processes claim the same node id in this test. */
const createRejection = (): Envelope => HELLO;

test('SocketTransport skips its backoff and dials a peer as soon as that peer connects', async () => {
  const basePort = await findFreePorts(2);
  const listen = async (
    self: number,
    callbacks: { readonly onConnected: (peer: number) => void; readonly onReceive: () => void },
  ): Promise<SocketTransport> => {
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
      ...callbacks,
    };
    const transport = await SocketTransport.listen(options);
    onTestFinished(() => transport.close());
    return transport;
  };
  const first = await listen(1, {
    onConnected: () => first.send(2, [HELLO]),
    onReceive: () => undefined,
  });
  // After this wait, the first transport has failed to connect at 0, 50, 150, 350 and 750 ms. Its backoff would delay the next
  // attempt until 1550 ms.
  await sleep(900);
  const startedMs = performance.now();
  await new Promise<void>((resolve) => {
    listen(2, { onConnected: () => undefined, onReceive: resolve }).catch(() => undefined);
  });
  expect(performance.now() - startedMs).toBeLessThan(500);
});
