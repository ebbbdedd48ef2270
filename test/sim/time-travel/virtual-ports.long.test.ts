/** Tests real clients that connect to the TCP ports of a cluster that runs in virtual time. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { sendLine, until } from '../../cluster/support.ts';
import { startCluster } from './served-cluster.ts';

describe('the servers of a VirtualCluster', () => {
  test("serve requests at every node while time runs, and report each other's addresses", async () => {
    const cluster = await startCluster();
    cluster.time.control('run');
    const client = await connect(cluster.nodes.map((node) => node.client));
    onTestFinished(() => client.close());
    await client.set('color', 'red');
    for (const { client: address } of cluster.nodes) {
      expect(await sendLine(address, { Get: { key: 'color' } })).toEqual({ status: 'ok', data: 'red' });
    }
    const leader = cluster.node(cluster.view().leader);
    expect(await sendLine(at(cluster.nodes, 0).client, 'Status')).toMatchObject({
      data: { leader: { id: leader.id, client: leader.client } },
    });
    await leader.crash();
    expect(await sendLine(leader.client, { Get: { key: 'color' } })).toMatchObject({ code: 'unavailable' });
    expect(await client.getText('color')).toBe('red');
  });

  test('keep working after a client has added a member that is not running', async () => {
    const cluster = await startCluster();
    cluster.time.control('run');
    const server = at(cluster.nodes, 0).client;
    const addNodeRequest = { AddNode: { server: { node_id: 4, addr: '127.0.0.1:8004' } } };
    expect(await sendLine(server, addNodeRequest)).toMatchObject({ status: 'ok' });
    expect(await sendLine(server, { Set: { key: 'k', value: 'v' } })).toMatchObject({ status: 'ok' });
    expect(await sendLine(server, { RemoveNode: { node_id: 4 } })).toMatchObject({ status: 'ok' });
  });

  test('reject requests at once with `paused` while virtual time is stopped, and the client does not retry', async () => {
    const cluster = await startCluster();
    cluster.time.control('run');
    await until('a leader is elected', () => cluster.view().leader !== 0);
    // A client that retried until this timeout would outlast the test.
    const client = await connect(
      cluster.nodes.map((node) => node.client),
      { timeoutMs: 3_600_000 },
    );
    onTestFinished(() => client.close());
    await client.set('color', 'red');
    cluster.time.control('stop');
    await expect(client.set('color', 'blue')).rejects.toMatchObject({ code: 'paused' });
    await expect(client.getText('color')).rejects.toThrow(/press Space/);
    cluster.time.control('run');
    expect(await client.getText('color')).toBe('red');
  });
});
