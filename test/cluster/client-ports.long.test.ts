/** Tests the client ports of a cluster whose members change. */
import { expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { sleep, startCluster } from './support.ts';

test('a client finds the other client ports after its own node was replaced', async () => {
  const cluster = await startCluster({ clientPorts: true });
  const client = await connect(cluster.node(1).client);
  onTestFinished(() => client.close());
  await client.set('a', '1');
  // The client asks for the members after half a second.
  await sleep(700);
  await cluster.replaceNode(1);
  expect(await client.getText('a')).toBe('1');
});
