/**
 * Tests the lock service with a third-party gRPC client, through every node and across a leader crash. Also checks that
 * a real etcd still gives the responses that the scripts in scripts/calls expect.
 */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { Client, credentials } from '@grpc/grpc-js';
import { expect, onTestFinished, test } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { isObject, getValueAtPath } from '../../../src/lib/validate.ts';
import { METHODS } from '../../../src/server/etcd/methods.ts';
import { PORT_COUNT, StoreCluster } from '../../bench/store-cluster.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { findFreePorts } from '../../support/ports.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { runScriptAsync } from '../../support/script-parsing.ts';
import { CallScript } from './call-script.ts';
import { GrpcClient } from './grpc-client.ts';
import { base64 as b64 } from './placeholders.ts';

const CLIENT_COUNT = 9;
const ROUNDS = 6;
const TIMEOUT_MS = 15_000;

/** A client that fails over to the next node when one does not respond. */
class FailoverClient {
  readonly #clients: readonly Client[];
  #nodeIndex: number;

  constructor(addresses: readonly string[], firstNodeIndex: number) {
    this.#clients = addresses.map((address) => new Client(address, credentials.createInsecure()));
    this.#nodeIndex = firstNodeIndex;
  }

  async call(path: string, request: unknown): Promise<unknown> {
    const method = defined(METHODS.get(path), path);
    const encode = (message: unknown): Buffer => {
      const parsedRequest = method.request.fromJson(message);
      return Buffer.from(method.request.encode(isObject(parsedRequest) ? parsedRequest : {}));
    };
    const decode = (bytes: Buffer): unknown => {
      const response = method.response.decode(bytes);
      return method.response.toJson(isObject(response) ? response : {});
    };
    const endMs = performance.now() + TIMEOUT_MS;
    for (;;) {
      const client = at(this.#clients, this.#nodeIndex % this.#clients.length);
      const [error, response] = await new Promise<readonly [unknown, unknown]>((resolve) => {
        client.makeUnaryRequest(path, encode, decode, request, (callError, value) => resolve([callError, value]));
      });
      if (error === null) return response;
      // Only the gRPC status code 14 (UNAVAILABLE) causes a failover.
      if (getValueAtPath(error, 'code') !== 14 || performance.now() > endMs) throw error;
      this.#nodeIndex += 1;
      await sleep(20);
    }
  }

  close(): void {
    for (const client of this.#clients) client.close();
  }
}

test('only one client at a time holds a lock, even if the clients use different nodes and the leader crashes', async () => {
  const cluster = await Cluster.start({ nodes: 3, seed: 1, clientPorts: true });
  const addresses = cluster.nodes.map(({ client }) => client);
  const holderHistory: number[] = [];
  let holder: number | undefined;
  const runClient = async (id: number): Promise<void> => {
    const client = new FailoverClient(addresses, id);
    const lease = 100 + id;
    await client.call('/etcdserverpb.Lease/LeaseGrant', { ID: lease, TTL: 60 });
    for (let round = 0; round < ROUNDS; round++) {
      const lock = await client.call('/v3lockpb.Lock/Lock', { name: b64('l'), lease });
      expect(holder).toBeUndefined();
      holder = id;
      holderHistory.push(id);
      if (holderHistory.length === CLIENT_COUNT) await (await cluster.leader()).crash();
      await sleep(1);
      expect(holder).toBe(id);
      holder = undefined;
      await client.call('/v3lockpb.Lock/Unlock', { key: getValueAtPath(lock, 'key') });
    }
    client.close();
  };
  try {
    await Promise.all(Array.from({ length: CLIENT_COUNT }, (_, id) => runClient(id)));
  } finally {
    await cluster.stop();
  }
  expect(holderHistory).toHaveLength(CLIENT_COUNT * ROUNDS);
});

test('a real etcd gives the responses that the scripts expect', requirePrograms('etcd'), async () => {
  const folder = temporaryDirectory();
  const etcd = new StoreCluster({ kind: 'etcd' }, folder, await findFreePorts(PORT_COUNT));
  onTestFinished(async () => {
    etcd.disconnect();
    await etcd.kill();
  });
  etcd.start();
  const client = new GrpcClient(etcd.getClientPort(await etcd.findLeader()));
  try {
    for (const name of ['locks', 'elections']) {
      const source = readFileSync(new URL(`scripts/calls/${name}`, import.meta.url), 'utf8');
      const script = new CallScript(client);
      await script.reset();
      expect(await runScriptAsync(source, (command) => script.run(command))).toBe(source);
      script.assertAllConsumed();
    }
  } finally {
    client.close();
  }
});
