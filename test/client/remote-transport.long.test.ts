/** Tests that the remote transport refreshes its member list, and never switches to another cluster. */

import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { RemoteCluster, connect } from '../../src/client/connect.ts';
import { RemoteTransport } from '../../src/client/remote-transport.ts';
import { at } from '../../src/lib/assert.ts';
import type { NodeStatus } from '../../src/net/protocol.ts';
import type { NodeServer } from '../../src/server/node-server.ts';
import { FakeService, STATUS } from '../server/fake-service.ts';
import { startServer } from '../server/start-server.ts';
import { ClientTimeouts, LONG_TIMEOUT } from '../support/client-timeouts.ts';
import { until } from '../support/until.ts';
import { getServerEndpoint, closeLater, findUnusedEndpoint, openServer } from './servers.ts';

test('close() stops refreshing the member list, even while a status request is in flight', async () => {
  const setTimeoutSpy = vi.spyOn(timers, 'setTimeout');
  const clearTimeoutSpy = vi.spyOn(timers, 'clearTimeout');
  syncBuiltinESMExports();
  try {
    const node = new FakeService();
    // The node does not respond to the second request.
    node.deliver = (send) => (node.requests.length > 1 ? undefined : send());
    const kv = await connect([getServerEndpoint(await openServer(node))]);
    await until(() => node.requests.length >= 2);
    await kv.close();
    // The server runs in this process and sets timers too, so the refresh timer is recognized by its callback.
    const lastRefresh = setTimeoutSpy.mock.calls.findLastIndex(([callback]) =>
      String(callback).includes('scheduleRefresh'),
    );
    expect(lastRefresh).not.toBe(-1);
    expect(clearTimeoutSpy.mock.calls.flat()).toContain(setTimeoutSpy.mock.results[lastRefresh]?.value);
  } finally {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  }
});

/** Creates a fake node of a cluster. Its status names no other node that a client could connect to. */
function createFakeNode(clusterId: string, status: Partial<NodeStatus> = {}): FakeService {
  const node = new FakeService();
  node.summary.cluster = clusterId;
  node.status = { ...STATUS, cluster: clusterId, members: [], ...status };
  return node;
}

/** Starts a server at an endpoint that is currently unused. */
async function openServerAt(endpoint: string, service: FakeService): Promise<NodeServer> {
  const port = Number(endpoint.split(':')[1]);
  return await startServer(service, { port, forward: false });
}

describe('a client of one cluster', () => {
  test('rejects endpoints that belong to two clusters, even if only one of them has a leader', async () => {
    const [blue, green] = [createFakeNode('blue', { leader: undefined }), createFakeNode('green')];
    const endpoints = [getServerEndpoint(await openServer(blue)), getServerEndpoint(await openServer(green))];
    // The second node responds last.
    const blueResponded = new Promise<void>((resolve) => {
      blue.deliver = (send) => {
        send();
        setImmediate(resolve);
      };
    });
    green.deliver = (send) => void blueResponded.then(send);
    await expect(connect(endpoints)).rejects.toMatchObject({
      code: 'other_cluster',
      message: `${endpoints.join(' and ')} belong to different clusters: list the endpoints of one cluster, or separate shards with +`,
    });
  });

  test('writes nothing to another cluster while its own cluster is down, and continues when its own cluster is back', async () => {
    const timeouts = new ClientTimeouts();
    const [blue, green] = [createFakeNode('blue'), createFakeNode('green')];
    const [server, spareEndpoint] = [await openServer(blue), await findUnusedEndpoint()];
    const kv = await connect([getServerEndpoint(server), spareEndpoint], LONG_TIMEOUT);
    closeLater(kv);
    await kv.set('a', '1');
    await openServerAt(spareEndpoint, green);
    await server.close();
    const message = `No answer in time: ${spareEndpoint} belongs to another cluster now: if the store was restored or replaced, connect again`;
    await expect(timeouts.expireAfterFailures(4, kv.set('a', '2'))).rejects.toMatchObject({
      code: 'unavailable',
      message,
    });
    await expect(timeouts.expireAfterFailures(4, kv.get('a'))).rejects.toMatchObject({ code: 'unavailable', message });
    await openServerAt(getServerEndpoint(server), blue);
    await kv.set('a', '3');
    expect([blue.writeCount, green.requests]).toEqual([2, []]);
  });

  test('detects that its endpoint now belongs to another cluster, warns, and opens no watch there', async () => {
    const emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => emitWarning.mockRestore());
    const timeouts = new ClientTimeouts();
    const [blue, green] = [createFakeNode('blue'), createFakeNode('green')];
    const server = await openServer(blue);
    const kv = await connect(getServerEndpoint(server), LONG_TIMEOUT);
    closeLater(kv);
    const changes = kv.watch('', { after: 1 })[Symbol.asyncIterator]();
    const next = changes.next();
    await expect.poll(() => blue.openWatchCount).toBe(1);
    await server.close();
    await openServerAt(getServerEndpoint(server), green);
    await expect(timeouts.expireAfterFailures(4, kv.set('a', '2'))).rejects.toThrow(
      `${getServerEndpoint(server)} belongs to another cluster now`,
    );
    await expect
      .poll(() => emitWarning.mock.calls)
      .toContainEqual([
        expect.stringMatching(/^A watch keeps waiting .* belongs to another cluster now: .* connect again$/),
      ]);
    expect([green.requests, green.openWatchCount, green.watchPollCount]).toEqual([[], 0, 0]);
    await changes.return?.();
    await next;
  });
});

/**
 * Starts three fake members. The last one leads, and `cutOff` makes the other two hold back all responses but their
 * status.
 */
async function openMembers() {
  const nodes = [createFakeNode('blue'), createFakeNode('blue'), createFakeNode('blue')] as const;
  const endpoints = await Promise.all(nodes.map(async (node) => getServerEndpoint(await openServer(node))));
  const members = endpoints.map((client, i) => ({ id: i + 1, role: 'voter', address: '', client }) as const);
  for (const node of nodes) node.status = { ...node.status, members };
  const [first, second, leader] = nodes;
  leader.status = { ...leader.status, raft: { ...STATUS.raft, role: 'leader' } };
  const heldResponses: (() => void)[] = [];
  const cutOff = (status: Partial<NodeStatus>): void => {
    for (const node of [first, second]) {
      node.status = { ...node.status, ...status };
      node.deliver = (send, request) => (request.kind === 'status' ? send() : void heldResponses.push(send));
    }
  };
  return { first, second, leader, endpoints, heldResponses, cutOff };
}

const listKinds = (node: FakeService): readonly string[] => [...new Set(node.requests.map(({ kind }) => kind))];

describe('a client whose node is cut off from the majority', () => {
  test.each([true, false])('connects to a member that knows the leader (wait: %s)', async (wait) => {
    const { first, leader, endpoints, cutOff } = await openMembers();
    cutOff({ leader: undefined });
    const kv = await connect(endpoints.slice(0, 1), { wait, atMostOnce: true });
    closeLater(kv);
    await kv.set('a', '1');
    expect([listKinds(first), leader.writeCount]).toEqual([['status'], 1]);
  });

  test.each<[string, Partial<NodeStatus>]>([
    ['knows no leader', { leader: undefined }],
    ['has also forgotten the other members', { leader: undefined, members: STATUS.members.slice(0, 1) }],
    ['still believes in its leader', {}],
  ])('moves its reads and watches past the rest of the minority if the node %s', async (_, status) => {
    const { first, second, leader, endpoints, cutOff } = await openMembers();
    const kv = await connect(endpoints.slice(0, 1));
    closeLater(kv);
    const next = kv.watch('', { after: 1 })[Symbol.asyncIterator]().next();
    await expect.poll(() => first.openWatchCount).toBe(1);
    cutOff(status);
    leader.data.set('a', Buffer.from('new'));
    expect(await kv.getText('a')).toBe('new');
    await expect.poll(() => [first.openWatchCount, leader.openWatchCount]).toEqual([0, 1]);
    expect(listKinds(second).filter((kind) => kind !== 'status')).toEqual([]);
    await kv.close();
    await next;
  });

  test('moves a waiting read although the node has answered a later request', async () => {
    const { first, second, leader, endpoints, cutOff } = await openMembers();
    const kv = await connect(endpoints.slice(0, 1));
    closeLater(kv);
    cutOff({});
    leader.data.set('a', Buffer.from('new'));
    const read = kv.getText('a');
    await expect.poll(() => listKinds(first)).toContain('query');
    await kv.status();
    expect(await read).toBe('new');
    // A client that waits for a timeout would try the next member.
    expect(listKinds(second)).not.toContain('query');
  });

  test('moves a watch that has stayed behind when the requests went to another node', async () => {
    const { first, leader, endpoints, cutOff } = await openMembers();
    const transport = new RemoteTransport(endpoints.slice(0, 1), 10_000);
    closeLater({ close: async () => transport.close() });
    await transport.open(10_000);
    const kv = new RemoteCluster(transport, { timeoutMs: 10_000 });
    const next = kv.watch('', { after: 1 })[Symbol.asyncIterator]().next();
    await expect.poll(() => first.openWatchCount).toBe(1);
    // A hint to the leader has this effect.
    transport.target = at(endpoints, 2);
    cutOff({ leader: undefined });
    await expect.poll(() => [first.openWatchCount, leader.openWatchCount]).toEqual([0, 1]);
    await kv.close();
    await next;
  });

  test('leaves a write without a session at its node, which alone can tell the outcome', async () => {
    const { first, leader, endpoints, heldResponses, cutOff } = await openMembers();
    // In an empty store, the write would wait for a check, and not be sent to this node at all.
    first.data.set('a', Buffer.from('0'));
    const kv = await connect(endpoints.slice(0, 1), { atMostOnce: true });
    closeLater(kv);
    cutOff({ leader: undefined });
    const write = kv.set('a', '1');
    await kv.get('a');
    for (const send of heldResponses) send();
    await write;
    expect([first.writeCount, leader.writeCount]).toEqual([1, 0]);
  });
});
