/** Runs two npm clients of etcd: `etcd3`, and `@keyv/etcd`, which is built on it. */

import { createRequire } from 'node:module';
import { join } from 'node:path';
import { installPackage } from '../../support/npm-packages.ts';
import { type Program, killLeader } from './program.ts';

/** The subset of `etcd3` that the tests use. */
export interface Etcd3 {
  put(key: string): { value(value: string | number): Promise<unknown> };
  get(key: string): { string(): Promise<string | null>; number(): Promise<number | null> };
  getAll(): { prefix(prefix: string): { keys(): Promise<readonly string[]> } };
  watch(): { prefix(prefix: string): { create(): Promise<Watcher> } };
  lock(key: string): { ttl(seconds: number): { acquire(): Promise<{ release(): Promise<void> }> } };
  lease(
    ttlSeconds: number,
    options?: { readonly autoKeepAlive: boolean },
  ): {
    put(key: string): { value(value: string): Promise<unknown> };
    revoke(): Promise<void>;
  };
  stm(options: { readonly retries: number }): { transact(body: (tx: Etcd3) => Promise<void>): Promise<void> };
  close(): void;
}

interface Watcher {
  on(event: 'put', listener: (keyValue: { readonly key: Buffer }) => void): void;
  cancel(): Promise<void>;
}

interface Keyv {
  set(key: string, value: string): Promise<unknown>;
  get(key: string): Promise<unknown>;
  delete(key: string): Promise<boolean>;
  disconnect(): unknown;
}

const PUT_COUNT = 300;

/** Loads a package. It is not a dependency of this project, so its types are not available. */
function loadPackage(name: string, version: string): unknown {
  const folder = installPackage(name, version);
  return createRequire(join(folder, 'package.json'))(folder);
}

/** Returns the client class of `etcd3`, after installing the package if necessary. */
export function loadEtcd3(): new (options: object) => Etcd3 {
  // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the package is loaded without types
  return (loadPackage('etcd3', '1.1.2') as { readonly Etcd3: new (options: object) => Etcd3 }).Etcd3;
}

function expectEqual(description: string, actual: unknown, expected: unknown): void {
  if (JSON.stringify(actual) !== JSON.stringify(expected)) {
    throw new Error(`${description}: ${JSON.stringify(actual)} instead of ${JSON.stringify(expected)}`);
  }
}

export const ETCD3: Program = {
  name: 'npm etcd3',
  requiredCommands: ['npm'],
  installHint: 'it comes with Node.js',

  async run(nodes) {
    const Client = loadEtcd3();
    const client = new Client({ hosts: nodes.endpoints.map((endpoint) => `http://${endpoint}`) });
    try {
      const watchedKeys: string[] = [];
      const watcher = await client.watch().prefix('w/').create();
      watcher.on('put', ({ key }) => void watchedKeys.push(key.toString()));
      const expectedKeys = Array.from({ length: PUT_COUNT }, (_, i) => `w/${String(i).padStart(3, '0')}`);
      let pendingKill: Promise<void> | undefined;
      let longestMs = 0;
      for (const [i, key] of expectedKeys.entries()) {
        if (i === PUT_COUNT / 3) pendingKill = killLeader(nodes);
        const startMs = performance.now();
        await client.put(key).value(i);
        longestMs = Math.max(longestMs, performance.now() - startMs);
      }
      await pendingKill;
      expectEqual('keys', await client.getAll().prefix('w/').keys(), expectedKeys);
      const lock = await client.lock('lock').ttl(5).acquire();
      const isRejected = await client
        .lock('lock')
        .ttl(5)
        .acquire()
        .then(
          () => false,
          () => true,
        );
      expectEqual('a second lock is rejected', isRejected, true);
      await lock.release();
      const lease = client.lease(5);
      await lease.put('leased').value('x');
      await lease.revoke();
      expectEqual('a key whose lease was revoked', await client.get('leased').string(), null);
      await client.put('count').value(0);
      const increment = async (tx: Etcd3): Promise<void> =>
        void (await tx.put('count').value(Number(await tx.get('count').number()) + 1));
      await Promise.all([1, 2, 3, 4].map(() => client.stm({ retries: 20 }).transact(increment)));
      expectEqual('the sum of four transactions', await client.get('count').number(), 4);
      expectEqual('the keys that the watch reported', watchedKeys, expectedKeys);
      await watcher.cancel();
      return `${PUT_COUNT} puts, the slowest took ${Math.round(longestMs)} ms; watch, lock, lease and transactions work`;
    } finally {
      client.close();
    }
  },
};

export const KEYV: Program = {
  name: 'npm @keyv/etcd',
  requiredCommands: ['npm'],
  installHint: 'it comes with Node.js',

  async run(nodes) {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the package is loaded without types
    const { KeyvEtcd } = loadPackage('@keyv/etcd', '2.1.1') as {
      readonly KeyvEtcd: new (url: string) => Keyv;
    };
    const store = new KeyvEtcd(`http://${nodes.endpoints[0]}`);
    await store.set('a', '1');
    expectEqual('a value', await store.get('a'), '1');
    expectEqual('deleted', await store.delete('a'), true);
    await store.disconnect();
    return 'set, get and delete work';
  },
};
