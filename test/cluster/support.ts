/**
 * Helpers for the tests of real clusters: starting a cluster that stops when the test ends, waiting for its nodes,
 * and sending JSON-lines requests.
 */

import { execFile } from 'node:child_process';
import { connect } from 'node:net';
import { afterAll, expect, onTestFinished } from 'vitest';
import type { ClientOptions } from '../../src/client/api.ts';
import { StoreClient } from '../../src/client/store-client.ts';
import type { ClusterOptions, ClusterNode } from '../../src/cluster/api.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import type { ClusterEvent, NodeMemberRole, NodeStatus } from '../../src/cluster/view.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { SEED } from '../support/seed.ts';
import { DEADLINE_MS, until } from '../support/until.ts';

/** Starts a cluster and waits for its leader. The cluster stops when the test ends. */
export async function startCluster(options: ClusterOptions = {}): Promise<Cluster> {
  const cluster = await Cluster.start({ seed: SEED, ...options });
  onTestFinished(() => cluster.stop());
  await cluster.leader({ timeoutMs: DEADLINE_MS });
  return cluster;
}

/** Creates a client that also has the internal methods, such as those for leases. */
export function createStoreClient(cluster: Cluster, options?: ClientOptions): StoreClient {
  const client = cluster.client(options);
  if (client instanceof StoreClient) return client;
  throw new Error('The client of a cluster is not a StoreClient');
}

/**
 * Shares one cluster among the tests of a file, which is much faster than one per test. The returned function resets
 * the cluster, so every test finds all nodes running, connected, converged and empty.
 */
export function sharedCluster(options: ClusterOptions = {}): () => Promise<Cluster> {
  let cluster: Cluster | undefined;
  afterAll(() => cluster?.stop());
  return async () => {
    cluster ??= await Cluster.start({ seed: SEED, ...options });
    await cluster.reset();
    await awaitConvergence(cluster);
    return cluster;
  };
}

/** Returns an array that holds the cluster's recent events, and to which all future events are appended. */
export function collectEvents(cluster: Cluster): readonly ClusterEvent[] {
  const events: ClusterEvent[] = [];
  cluster.onEvent((event) => events.push(event));
  return events;
}

/** Waits until every running node has applied as much as the leader has committed. */
export async function awaitConvergence(cluster: Cluster): Promise<void> {
  await until('all nodes have applied the same entries', () => {
    const raftStatuses = cluster.view().nodes.map((node) => node.status?.raft);
    const applied = new Set(raftStatuses.map((raft) => raft?.applied));
    const hasLeader = cluster.view().leader !== 0;
    // Right after the first election, the last statuses agree too, although a follower may still have an empty log.
    if (!hasLeader || applied.has(0)) return false;
    return applied.size === 1 && raftStatuses.every((raft) => raft?.applied === raft?.commit);
  });
}

/** Writes a value, and expects that every node can read it. */
export async function expectReplication(cluster: Cluster, value: string): Promise<void> {
  await cluster.client().set('a', value);
  for (const { id } of cluster.nodes) expect(await cluster.client({ node: id }).getText('a')).toBe(value);
}

export function getStatus(cluster: Cluster, id: number): NodeStatus | undefined {
  return cluster.view().nodes[id - 1]?.status;
}

/** Lists the followers in ascending order of id. */
export function listFollowers(cluster: Cluster): readonly ClusterNode[] {
  const { leader } = cluster.view();
  return cluster.nodes.filter((node) => node.id !== leader);
}

/** Returns the code of the OxideError with which a promise rejects, or `none` if it resolves. */
export async function catchErrorCode(promise: Promise<unknown>): Promise<string> {
  try {
    await promise;
    return 'none';
  } catch (error) {
    return error instanceof OxideError ? error.code : `not an OxideError: ${String(error)}`;
  }
}

/** Sends one JSON line to a server, and waits for the response. */
export function sendLine(address: string, request: unknown): Promise<unknown> {
  const [host, port] = address.split(':');
  return new Promise((resolve, reject) => {
    const socket = connect({ host: host ?? '', port: Number(port) });
    let text = '';
    socket.setEncoding('utf8').on('data', (chunk: string) => {
      text += chunk;
      const end = text.indexOf('\n');
      if (end < 0) return;
      socket.destroy();
      resolve(JSON.parse(text.slice(0, end)));
    });
    socket.on('error', reject);
    socket.on('close', () => reject(new Error('The server closed without a response')));
    socket.write(`${JSON.stringify(request)}\n`);
  });
}

export const PACKAGE_URL: string = new URL('../../dist/src/index.js', import.meta.url).href;

/**
 * Runs a program that uses the built package, in its own process.
 *
 * @param prelude code that runs before the package is imported
 * @returns the program's output, once it has exited by itself
 */
export function runProgram(program: string, prelude = ''): Promise<{ readonly code: number; readonly out: string }> {
  const text = `${prelude}\nconst { Cluster, connect, sharded } = await import(${JSON.stringify(PACKAGE_URL)});\n${program}`;
  const args = ['--input-type=module', '--eval', text];
  return new Promise((resolve) => {
    execFile(process.execPath, args, { timeout: 25_000 }, (error, out, err) => {
      resolve({ code: error === null ? 0 : 1, out: `${out}${err}` });
    });
  });
}

/** Lists the member role of each node in the view. */
export function listMemberRoles(cluster: Cluster): readonly (readonly [number, NodeMemberRole])[] {
  return cluster.view().nodes.map(({ id, memberRole }) => [id, memberRole]);
}

/** Waits until the view shows exactly these voters. */
export async function awaitVoters(cluster: Cluster, ids: readonly number[]): Promise<void> {
  const expected = JSON.stringify(ids.map((id) => [id, 'voter']));
  await until(`the voters are ${ids.join(' ')}`, () => JSON.stringify(listMemberRoles(cluster)) === expected);
}

export function getTwoFollowerIds(cluster: Cluster): readonly [number, number] {
  const [a, b] = listFollowers(cluster).map((node) => node.id);
  if (a === undefined || b === undefined) throw new Error('Two followers were expected');
  return [a, b];
}

/**
 * Starts a cluster in which one follower has the usual election timeout, thanks to its fast clock. The other nodes wait
 * ten times as long, so that a busy machine does not make them elect a new leader.
 */
export async function startWithImpatientFollower(): Promise<{ readonly cluster: Cluster; readonly id: number }> {
  const cluster = await startCluster({ electionMs: 2500 });
  await awaitConvergence(cluster);
  const [id] = getTwoFollowerIds(cluster);
  cluster.node(id).setClock('fast');
  return { cluster, id };
}
