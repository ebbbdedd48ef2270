/** Tests the JSON-lines servers of real nodes, and standalone nodes that communicate over TCP. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { startStandaloneNode } from '../../src/cluster/standalone-node.ts';
import { findFreePorts } from '../support/ports.ts';
import { listFollowers, sendLine, sharedCluster, temporaryDirectory } from './support.ts';

describe('Cluster servers', () => {
  const getCluster = sharedCluster({ clientPorts: true });

  test('accept any request on every node, and forward it to the leader', async () => {
    const cluster = await getCluster();
    for (const writer of cluster.nodes) {
      const value = `by ${writer.id}`;
      expect(await sendLine(writer.client, { Set: { key: 'a', value } })).toMatchObject({ status: 'ok' });
      for (const reader of cluster.nodes) {
        expect(await sendLine(reader.client, { Get: { key: 'a' } })).toEqual({ status: 'ok', data: value });
      }
    }
    const [follower] = listFollowers(cluster);
    expect(await sendLine(follower?.client ?? '', { Get: { key: 'b' } })).toEqual({ status: 'not_found' });
    const client = await connect(cluster.nodes.map((node) => node.client));
    onTestFinished(() => client.close());
    expect(await client.getText('a')).toBe('by 3');
    expect(await cluster.client().getText('a')).toBe('by 3');
  });

  test('close when their node crashes, and reopen at the same address when it restarts', async () => {
    const cluster = await getCluster();
    const [follower] = listFollowers(cluster);
    if (follower === undefined) throw new Error('There is no follower');
    const address = follower.client;
    await follower.crash();
    await expect(sendLine(address, { Get: { key: 'a' } })).rejects.toMatchObject({ code: 'ECONNREFUSED' });
    await follower.restart();
    expect(follower.client).toBe(address);
    expect(await sendLine(address, { Get: { key: 'a' } })).toEqual({ status: 'not_found' });
  });
});

describe('startStandaloneNode()', () => {
  test('rejects a malformed address and a port that is in use', async () => {
    const dataDir = temporaryDirectory();
    const port = await findFreePorts(2);
    const options = { id: 1, clientAddr: `127.0.0.1:${port}`, peers: [], dataDir, forward: true };
    await expect(startStandaloneNode({ ...options, addr: 'nowhere' })).rejects.toMatchObject({
      code: 'bad_request',
    });
    const node = await startStandaloneNode({ ...options, addr: `127.0.0.1:${port + 1}` });
    onTestFinished(() => node.stop());
    await expect(
      startStandaloneNode({ ...options, addr: `127.0.0.1:${port + 1}`, dataDir: `${dataDir}/2` }),
    ).rejects.toMatchObject({ name: 'StartError', code: 'EADDRINUSE' });
  });
});
