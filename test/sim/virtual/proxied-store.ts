/** Starts a test server, and calls it through its single address. */
import { expect, onTestFinished } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TestServer, type TestServerOptions } from '../../../src/sim/script/test-server.ts';
import { until } from '../../cluster/support.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';

/** The key "a" in base64. */
export const KEY = 'YQ==';
/** With this gRPC metadata, etcd fails a call at once if there is no leader. */
export const REQUIRE_LEADER_METADATA = { hasleader: 'true' };

export async function startStore(options: Partial<TestServerOptions> = {}) {
  const listen = [{ host: '127.0.0.1', port: 0 }];
  const store = await TestServer.start({ nodes: 3, seed: 1, isTimeStopped: true, listen, ...options });
  const address = at(store.addresses, 0);
  const port = Number(address.split(':')[1]);
  const client = new GrpcClient(port);
  onTestFinished(async () => {
    client.close();
    await store.stop();
  });
  const run = async (script: string): Promise<void> =>
    expect(await store.run(script), script).toMatchObject({ kind: 'ok' });
  const put = () => client.call('/etcdserverpb.KV/Put', { key: KEY, value: KEY }, REQUIRE_LEADER_METADATA);
  // Opens a watch, and returns a function that lists the key versions that it has received.
  const watch = (headers = {}): (() => readonly number[]) => {
    const call = client.open('/etcdserverpb.Watch/Watch', headers);
    call.send({ create_request: { key: KEY } });
    return () =>
      call.responses.flatMap((response) => Object(response).events ?? []).map(({ kv }) => Number(kv.version));
  };
  return { store, address, port, client, run, put, watch };
}

export function countTo(last: number): readonly number[] {
  return Array.from({ length: last }, (_, i) => i + 1);
}

/** Checks that the fault neither loses nor repeats a write, at whichever stage of the write it hits the leader. */
export async function expectWriteAppliedOnce(fault: 'crash' | 'freeze' | 'isolate'): Promise<void> {
  const { store, run, put, watch } = await startStore();
  const { cluster } = store;
  const listVersions = watch();
  await put();
  // Each round injects the fault `delayMs` after the request arrives. The links are slow so that the write takes
  // several milliseconds, and the rounds hit different stages of it.
  for (const delayMs of countTo(12)) {
    for (const from of countTo(3)) for (const to of countTo(3)) if (from !== to) cluster.link(from, to, { delayMs: 4 });
    const leader = cluster.node(cluster.view().leader);
    const stopListening = cluster.onClientRequest(() => {
      stopListening();
      const stopTimer = cluster.time.runEvery(delayMs, () => {
        stopTimer();
        void (fault === 'isolate' ? cluster.isolate(leader.id) : leader[fault]());
      });
      return () => undefined;
    });
    expect((await put()).code).toBe(0);
    await run('run 20ms');
    await run(`${{ crash: 'restart', freeze: 'thaw', isolate: 'rejoin' }[fault]} n${leader.id}\nrun 1s`);
  }
  await until('the watch has caught up', () => listVersions().length >= 13);
  expect(listVersions()).toEqual(countTo(13));
}
