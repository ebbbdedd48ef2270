/** A cluster behaves the same whether its threads are connected by MessageChannel or by sockets. */
import { connect } from 'node:net';
import { describe, test } from 'vitest';
import { getPeerAddress, describeLinkFaults } from './transport-suite.ts';
import { collectEvents, startCluster, until } from './support.ts';

describeLinkFaults(['tcp']);

describe('over tcp', () => {
  const transport = 'tcp';

  test('the peer port rejects a connection that does not use the cluster’s shared secret', async () => {
    const cluster = await startCluster({ transport, nodes: 1 });
    const events = collectEvents(cluster);
    const socket = connect(getPeerAddress(cluster, 1)).on('error', () => undefined);
    socket.resume().write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
    await until(
      'the connection is rejected',
      () => socket.destroyed && events.some(({ text }) => text.includes('no secret')),
    );
  });
});
