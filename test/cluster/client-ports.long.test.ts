/** Tests the client ports of real nodes, both in a cluster of threads and standalone. */

import { once } from 'node:events';
import { readdirSync } from 'node:fs';
import { createServer } from 'node:net';
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { type StandaloneNode, startStandaloneNode } from '../../src/cluster/standalone-node.ts';
import { at } from '../../src/lib/assert.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';
import { getStatus, listFollowers, sendLine, sharedCluster, startCluster } from './support.ts';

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

  test('without forwarding, a follower responds that it is not the leader, and names the leader', async () => {
    const cluster = await startCluster({
      nodes: 2,
      clientPorts: { basePort: await findFreePorts(2), forward: false },
    });
    // On a busy machine the leader may step down, so each attempt observes the roles anew.
    let address = '';
    const expectRedirect = async (): Promise<void> => {
      const leader = await cluster.leader();
      const follower = at(listFollowers(cluster), 0);
      expect(await sendLine(leader.client, { Set: { key: 'a', value: '1' } })).toMatchObject({ status: 'ok' });
      for (const request of [{ Set: { key: 'a', value: '2' } }, { Get: { key: 'a' } }]) {
        expect(await sendLine(follower.client, request)).toEqual({
          error: 'Not a leader. Please connect to the leader node.',
          code: 'not_leader',
          leader: { id: leader.id, client: leader.client },
        });
      }
      address = follower.client;
    };
    await expect.poll(expectRedirect).toBeUndefined();
    // A client that knows only a follower finds the leader from that response.
    const client = await connect([address]);
    onTestFinished(() => client.close());
    expect(await client.getText('a')).toBe('1');
  });

  test('serve health probes at a separate address, with one port per node', async () => {
    const port = await findFreePorts(2);
    const cluster = await startCluster({ nodes: 2, clientPorts: { probes: `127.0.0.1:${port}` } });
    const fetchReadyz = async (i: number): Promise<string> =>
      fetch(`http://127.0.0.1:${port + i}/readyz`).then((response) => response.text());
    await until('both are ready', async () => (await fetchReadyz(0)) === 'ok\n' && (await fetchReadyz(1)) === 'ok\n');
    await cluster.node(1).crash();
    await expect(fetchReadyz(0)).rejects.toThrow('fetch failed');
    await cluster.node(1).restart();
    expect(await fetchReadyz(0)).toMatch(/^(?:ok|It .*)\n$/);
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

  test('forms a cluster over TCP that keeps working while one node is stopped, and lets that node rejoin', async () => {
    const directory = temporaryDirectory();
    const basePort = await findFreePorts(6);
    const addresses = [0, 1, 2].map((i) => `127.0.0.1:${basePort + i}`);
    const clientAddresses = [3, 4, 5].map((i) => `127.0.0.1:${basePort + i}`);
    const start = async (id: number): Promise<StandaloneNode> => {
      const node = await startStandaloneNode({
        id,
        addr: at(addresses, id - 1),
        clientAddr: at(clientAddresses, id - 1),
        peers: addresses.map((addr, i) => ({ id: i + 1, addr })).filter((peer) => peer.id !== id),
        dataDir: `${directory}/${id}`,
        forward: true,
      });
      onTestFinished(() => node.stop());
      return node;
    };
    const nodes = await Promise.all([1, 2, 3].map(start));
    const messages: string[] = [];
    for (const node of nodes) node.onEvent(({ text }) => messages.push(text));
    const client = await connect(clientAddresses, { timeoutMs: 20_000 });
    onTestFinished(() => client.close());
    for (const [i, server] of clientAddresses.entries()) {
      expect(await sendLine(server, { Set: { key: `k${i}`, value: String(i) } })).toMatchObject({
        status: 'ok',
      });
    }
    const { data } = Object(await sendLine(at(clientAddresses, 0), 'Status'));
    const leader = Number(data.raft.leader);
    await at(nodes, leader - 1).stop();
    // The leader transferred leadership before it stopped, so no other node had to wait for an election timeout.
    await expect
      .poll(() => messages)
      .toContainEqual(expect.stringContaining(`candidate in term ${data.raft.term + 1}: n${leader} hands over`));
    await client.set('without', 'one');
    await start(leader);
    const response = await sendLine(at(clientAddresses, leader - 1), { Get: { key: 'without' } });
    expect(response).toEqual({ status: 'ok', data: 'one' });
    expect(await client.scan('k')).toHaveLength(3);
  });
});

test('a client switches to another member after the node that it connected to is replaced', async () => {
  const cluster = await startCluster({ clientPorts: true });
  // The client fetches the member list when it connects.
  await until(
    'node 1 knows the client addresses of all members',
    () => getStatus(cluster, 1)?.members.filter(({ client }) => client !== '').length === 3,
  );
  const client = await connect(cluster.node(1).client);
  onTestFinished(() => client.close());
  await client.set('a', '1');
  await cluster.replaceNode(1);
  expect(await client.getText('a')).toBe('1');
});

/** Returns an address at which another server listens. */
async function takeAddress(): Promise<string> {
  const port = await findFreePorts(1);
  const server = createServer().listen(port, '127.0.0.1');
  onTestFinished(() => void server.close());
  await once(server, 'listening');
  return `127.0.0.1:${port}`;
}

describe('a start that cannot listen', () => {
  test.each(['addr', 'clientAddr', 'probes'])(
    'on %s leaves a new directory empty, and keeps a used one',
    async (name) => {
      const dataDir = temporaryDirectory();
      const port = await findFreePorts(2);
      const addresses = { addr: `127.0.0.1:${port}`, clientAddr: `127.0.0.1:${port + 1}` };
      const options = { id: 1, ...addresses, peers: [], clusterName: 'blue', dataDir, forward: true };
      const wrongOptions = { ...options, [name]: await takeAddress() };
      await expect(startStandaloneNode(wrongOptions)).rejects.toThrow('the port is taken');
      expect(readdirSync(dataDir)).toEqual([]);

      const node = await startStandaloneNode(options);
      await node.stop();
      const names = readdirSync(dataDir);
      await expect(startStandaloneNode(wrongOptions)).rejects.toThrow('the port is taken');
      expect(readdirSync(dataDir)).toEqual(expect.arrayContaining(names));
    },
  );

  test('for probes leaves the new directory of a cluster empty', async () => {
    const dataDir = temporaryDirectory();
    const clientPorts = { probes: await takeAddress() };
    await expect(Cluster.start({ nodes: 1, dataDir, clientPorts })).rejects.toThrow('the port is taken');
    expect(readdirSync(dataDir)).toEqual([]);
  });
});
