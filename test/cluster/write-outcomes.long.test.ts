/**
 * A write succeeds, certainly fails, or has an unknown outcome. These tests write through every protocol of a real node
 * during a fault, and compare what each client was told with what the cluster holds afterwards.
 */

import { connect as connectHttp2 } from 'node:http2';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, onTestFinished, test } from 'vitest';
import { type Cluster, type ClusterClient, type ClusterNode, connect } from '../../src/index.ts';
import { hadNoEffect } from '../../src/lib/errors.ts';
import { getValueAtPath } from '../../src/lib/validate.ts';
import { GrpcClient } from '../server/etcd/grpc-client.ts';
import { until } from '../support/until.ts';
import { catchErrorCode, getStatus, listFollowers, sendLine, startCluster } from './support.ts';

type Outcome = 'done' | 'failed' | 'unknown';
type Writer = (key: string) => Promise<Outcome>;

/** The versions that a fresh key may have after one write. An absent key has version 0. */
const ALLOWED_VERSIONS: Readonly<Record<Outcome, readonly number[]>> = { done: [1], failed: [0], unknown: [0, 1] };
/** A leader without a majority steps down within a second, and its server then waits 3 s for another leader. */
const LONG_OUTAGE_MS = 5000;
const GATEWAY_HEADERS = { 'grpc-metadata-hasleader': 'true' };

const createPutRequest = (key: string): object => ({ key: btoa(key), value: btoa('v') });

/** Only these errors of etcd leave the outcome open. An empty message means that the call has succeeded. */
function classifyEtcdMessage(message: unknown = ''): Outcome {
  if (message === '') return 'done';
  return /request timed out|server stopped/.test(String(message)) ? 'unknown' : 'failed';
}

function createClientWriter(client: ClusterClient): Writer {
  onTestFinished(() => client.close());
  return (key) =>
    client.set(key, 'v').then(
      () => 'done',
      (error: unknown) => (hadNoEffect(error) ? 'failed' : 'unknown'),
    );
}

/** Returns a writer for each protocol of a node. A writer rejects if its connection breaks. */
async function openWriters(cluster: Cluster, node: ClusterNode): Promise<Readonly<Record<string, Writer>>> {
  const address = node.client;
  const origin = new URL(`http://${address}`);
  const grpc = new GrpcClient(Number(origin.port));
  const http2 = connectHttp2(origin).on('error', () => undefined);
  onTestFinished(() => grpc.close());
  onTestFinished(() => http2.destroy());

  return {
    native: createClientWriter(await connect(address)),
    'native, at most once': createClientWriter(await connect(address, { atMostOnce: true })),
    MessagePort: createClientWriter(cluster.client({ node: node.id })),
    'etcd://': createClientWriter(await connect(`etcd://${address}`)),
    'JSON lines': async (key) => {
      const reply = await sendLine(address, { Set: { key, value: 'v' } });
      if (getValueAtPath(reply, 'status') === 'ok') return 'done';
      return getValueAtPath(reply, 'code') === 'unknown' ? 'unknown' : 'failed';
    },
    gRPC: async (key) => {
      const { code, message } = await grpc.call('/etcdserverpb.KV/Put', createPutRequest(key), { hasleader: 'true' });
      return code === undefined ? 'unknown' : classifyEtcdMessage(message);
    },
    'gateway over HTTP/1': async (key) => {
      const body = JSON.stringify(createPutRequest(key));
      const response = await fetch(new URL('/v3/kv/put', origin), { method: 'POST', headers: GATEWAY_HEADERS, body });
      return classifyEtcdMessage(getValueAtPath(await response.json(), 'message'));
    },
    'gateway over HTTP/2': async (key) => {
      const stream = http2.request({ ':method': 'POST', ':path': '/v3/kv/put', ...GATEWAY_HEADERS });
      stream.end(JSON.stringify(createPutRequest(key)));
      return classifyEtcdMessage(getValueAtPath(await json(stream), 'message'));
    },
  };
}

interface Scenario {
  readonly cluster: Cluster;
  readonly leader: ClusterNode;
  /** Writes one fresh key through each protocol at the same time, and resolves when all writes have ended. */
  readonly write: () => Promise<unknown>;
  /** Waits until the leader's log has an uncommitted entry for each protocol. */
  readonly waitUntilTaken: () => Promise<void>;
}

/** Each function injects a fault, writes, and makes the cluster whole again. */
const FAULTS: Readonly<Record<string, (scenario: Scenario) => Promise<void>>> = {
  'both followers are frozen for longer than the node waits for a leader': async ({
    cluster,
    write,
    waitUntilTaken,
  }) => {
    const followers = listFollowers(cluster);
    for (const follower of followers) follower.freeze();
    void write();
    await waitUntilTaken();

    await sleep(LONG_OUTAGE_MS);
    void write();
    for (const follower of followers) follower.thaw();
  },
  'all disks are full': ({ cluster, write }) => writeWithFullDisks(cluster.nodes, write),
  'the disks of both followers are full': ({ cluster, write }) => writeWithFullDisks(listFollowers(cluster), write),
  'the node stops': async ({ cluster, leader, write, waitUntilTaken }) => {
    // The followers store the writes, but the leader does not learn of that before it stops.
    for (const { id } of listFollowers(cluster)) cluster.link(id, leader.id, { blocked: true });
    void write();
    await waitUntilTaken();

    const restart = leader.restart();
    void write();
    await restart;
    cluster.heal();
  },
};

/** The first writes make the nodes notice that their disks are full, and the second ones meet nodes that know it. */
async function writeWithFullDisks(nodes: readonly ClusterNode[], write: Scenario['write']): Promise<void> {
  for (const node of nodes) node.setDisk('full');
  await write();
  await write();
  for (const node of nodes) node.setDisk('healthy');
}

test.each(Object.entries(FAULTS))('every protocol reports a true outcome if %s', async (_, runFault) => {
  const cluster = await startCluster({ clientPorts: true, electionMs: 600 });
  const leader = await cluster.leader();
  const writers = Object.entries(await openWriters(cluster, leader));
  const outcomes = new Map<string, Promise<Outcome>>();

  const write = (): Promise<readonly Outcome[]> => {
    for (const [protocol, writer] of writers) {
      const key = `${outcomes.size} ${protocol}`;
      const outcome = writer(key).catch((): Outcome => 'unknown');
      outcomes.set(key, outcome);
    }
    return Promise.all(outcomes.values());
  };
  const waitUntilTaken = (): Promise<void> =>
    until('the leader has taken all writes', () => {
      const raft = getStatus(cluster, leader.id)?.raft;
      return raft !== undefined && raft.last.index >= commitBeforeFault + writers.length;
    });

  // These writes open the sessions, without which the later writes would not reach the log.
  expect(await write()).toEqual(writers.map(() => 'done'));
  // With these, the native clients see a key. Until then, each of their writes would first wait for a read.
  await write();
  const commitBeforeFault = Number(getValueAtPath(await sendLine(leader.client, 'Status'), 'data', 'raft', 'commit'));
  await runFault({ cluster, leader, write, waitUntilTaken });
  await Promise.all(outcomes.values());

  // Once a later write at the same node is committed, the earlier ones have had their chance.
  const client = cluster.client({ node: leader.id });
  await until(async () => (await catchErrorCode(client.set('last', ''))) === 'none');
  const versions = new Map((await client.scan('')).map(({ key, version }) => [String(key), version]));
  const results = await Promise.all(
    Array.from(outcomes, async ([key, outcome]) => ({ key, outcome: await outcome, version: versions.get(key) ?? 0 })),
  );

  expect(results.filter(({ outcome, version }) => !ALLOWED_VERSIONS[outcome].includes(version))).toEqual([]);
  expect(results.filter(({ outcome }) => outcome !== 'done')).not.toEqual([]);
});
