/** Tests the client ports of a cluster whose members change. */
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { sleep, startCluster } from './support.ts';

test('a client switches to another member after the node that it connected to is replaced', async () => {
  const cluster = await startCluster({ clientPorts: true });
  const client = await connect(cluster.node(1).client);
  onTestFinished(() => client.close());
  await client.set('a', '1');
  // Wait until the client has fetched the member list, which it does after 500 ms.
  await sleep(700);
  await cluster.replaceNode(1);
  expect(await client.getText('a')).toBe('1');
});
