/**
 * Tests that a follower resends the requests that a broken connection has lost, without waiting for a timer. Times are
 * virtual.
 */

import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SERVER_TIMING } from '../../../src/raft/settings.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const PUT = createWriteRequest(createPut('key', 'value'));
const IN_SESSION = { forward: true, retryInNodeSession: true };

/** Starts a cluster that n1 leads, and opens the session of n2. */
function startCluster(): NodeNetwork {
  const network = new NodeNetwork({ nodes: 3, seed: 1, shouldCampaignOnBootstrap: true, raft: SERVER_TIMING });
  network.submit(2, PUT, IN_SESSION);
  network.run(500);
  expect(network.leader?.id).toBe(1);
  return network;
}

function getRevision(network: NodeNetwork): number {
  return network.host(1).runningNode.summary.revision;
}

const LOSSES = [
  ['the request', 2, 1],
  ['the reply', 1, 2],
] as const;
const RESETS: readonly (readonly [string, (network: NodeNetwork) => void])[] = [
  ['both nodes', (network) => network.reconnect(1, 2)],
  ['the leader', (network) => network.host(1).runningNode.onConnected(2)],
  ['the follower', (network) => network.host(2).runningNode.onConnected(1)],
];

test.each(LOSSES.flatMap((loss) => RESETS.map((reset) => [loss[0], reset[0], loss[1], loss[2], reset[1]] as const)))(
  'a write is applied promptly and once if %s is lost, and the reset is noticed by %s',
  (_lost, _noticedBy, from, to, reset) => {
    const network = startCluster();
    const revision = getRevision(network);
    network.link(from, to, { isCut: true });
    const write = network.submit(2, PUT, IN_SESSION);
    network.run(network.nowMs + 100);
    expect(write.outcome).toBeUndefined();
    network.link(from, to, { isCut: false });
    reset(network);
    network.run(network.nowMs + 200);
    expect(write.outcome).toMatchObject({ kind: 'done' });
    network.run(network.nowMs + 5000);
    expect(getRevision(network)).toBe(revision + 1);
  },
);

test('a write without a session is not resent', () => {
  const network = startCluster();
  const revision = getRevision(network);
  network.link(1, 2, { isCut: true });
  const write = network.submit(2, PUT);
  network.run(network.nowMs + 100);
  network.link(1, 2, { isCut: false });
  network.reconnect(1, 2);
  network.run(network.nowMs + 15_000);
  expect(write.outcome).toMatchObject({ code: 'unknown' });
  expect(getRevision(network)).toBe(revision + 1);
});

test('a write without a session gets its reply if the connection is reset before the write is committed', () => {
  const network = startCluster();
  for (const id of [2, 3]) network.link(1, id, { isCut: true });
  const write = network.submit(2, PUT);
  network.run(network.nowMs + 100);
  network.link(1, 2, { isCut: false });
  network.reconnect(1, 2);
  network.run(network.nowMs + 200);
  expect(write.outcome).toMatchObject({ kind: 'done' });
});
