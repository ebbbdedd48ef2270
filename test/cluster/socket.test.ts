/** Tests how the transport between processes reconnects to a peer that returns. */
import { expect, onTestFinished, test } from 'vitest';
import type { Envelope } from '../../src/net/protocol.ts';
import { SocketTransport } from '../../src/net/socket.ts';
import { HELLO } from '../conformance/transport.ts';
import { findFreePorts } from '../support/ports.ts';
import { sleep } from './support.ts';

const HOST = '127.0.0.1';
/** This is never called, because no two processes claim the same node id in this test. */
const createRejection = (): Envelope => HELLO;

test('SocketTransport dials a peer at once when the peer has dialled it', async () => {
  const basePort = await findFreePorts(2);
  const listen = async (
    self: number,
    callbacks: { readonly onConnected: (peer: number) => void; readonly onReceive: () => void },
  ): Promise<SocketTransport> => {
    const peers = [{ id: 3 - self, address: { host: HOST, port: basePort + 2 - self } }];
    const options = {
      self,
      runId: self,
      isAccepted: () => true,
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
  // By now the first transport has dialled in vain at 0, 50, 150, 350 and 750 ms, and would not dial again until 1550 ms.
  await sleep(900);
  const startedMs = performance.now();
  await new Promise<void>((resolve) => {
    listen(2, { onConnected: () => undefined, onReceive: resolve }).catch(() => undefined);
  });
  expect(performance.now() - startedMs).toBeLessThan(500);
});
