/**
 * Tests that a client rejects a call that misuses its API, without executing it. The error’s stack trace must include
 * the caller.
 */

import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { Cluster, type ClusterClient, type Transaction, connect, sharded } from '../../../src/index.ts';
import { at } from '../../../src/lib/assert.ts';
import { listTransports } from '../../support/transports.ts';

/** A method name and invalid arguments that untyped JavaScript may pass. */
type Call = readonly [string, ...unknown[]];

const INVALID_CLIENT_CALLS: readonly Call[] = [
  ['set', 'a', 'b', { ttl: 5 }],
  ['set', 'a', 'b', { ttlMs: 0 }],
  ['set', 5, 'b'],
  ['set', 'a', {}],
  ['set', 'a'.repeat(70_000), 'b'],
  ['get', undefined],
  ['get', 'a', { ttl: 5 }],
  ['getText', 5],
  ['delete', null],
  ['delete', 'a', { ttl: 5 }],
  ['clear', 5],
  ['cas', 'a', 5, 'b'],
  ['cas', 'a', 'a', 'b', { ttlMs: -1 }],
  ['increment', 'a', 0.5],
  ['increment', {}],
  ['increment', 'a', 1, { ttlMs: 0 }],
  ['scan', 5],
  ['scan', 'a', { limit: -1 }],
  ['watch', 5],
  ['watch', 'a', { after: -1 }],
  ['transaction', 5],
  ['lock', 5, () => undefined],
  ['lock', 'a', 5],
  ['lock', 'a', () => undefined, { ttlMs: 5 }],
];
const INVALID_TRANSACTION_CALLS = INVALID_CLIENT_CALLS.filter(([method]) =>
  ['set', 'get', 'getText', 'delete', 'scan'].includes(method),
);

function addTitles(calls: readonly Call[]): readonly [string, Call][] {
  return calls.map((call, i) => [`${call[0]}() ${i}`, call]);
}

async function callWithInvalidArguments(
  target: object,
  [method, ...args]: readonly [string, ...unknown[]],
): Promise<void> {
  const result: unknown = Reflect.apply(Reflect.get(target, method), target, args);
  await (method === 'watch' ? Reflect.get(Object(result), 'next').call(result) : result);
}

async function expectCallerInStack(target: object, call: Call): Promise<void> {
  const error = await callWithInvalidArguments(target, call).catch((reason: unknown) => reason);
  expect(error).toMatchObject({
    code: expect.stringMatching(/^(bad_request|too_large)$/),
    stack: expect.stringMatching(/at (async )?callWithInvalidArguments .*mistakes/),
  });
}

let clusters: readonly Cluster[];

/** Unsharded clients use the first cluster. The other two clusters are the shards. */
beforeAll(async () => {
  clusters = await Promise.all([1, 2, 3].map(() => Cluster.start({ nodes: 1, clientPorts: true })));
});

afterAll(() => Promise.all(clusters.map((cluster) => cluster.stop())));

const CLIENTS: readonly [string, () => ClusterClient | Promise<ClusterClient>][] = [
  // The sharded clients already cover TCP.
  ...listTransports(() => at(clusters, 0)).filter(([name]) => name !== 'TCP'),
  ['message ports to two shards', () => sharded(clusters.slice(1).map((cluster) => cluster.client()))],
  [
    'TCP to two shards',
    () =>
      connect(
        clusters
          .slice(1)
          .map((each) => each.node(1).client)
          .join('+'),
      ),
  ],
];

describe.each(CLIENTS)('A transaction over %s', (_name, open) => {
  const MISSING_AWAITS: Readonly<Record<string, (tx: Transaction) => unknown>> = {
    'its function returns while a read is pending': (tx) => {
      const stock = tx.getText('stock');
      tx.set('stock', String(Number(stock) - 1));
    },
    'a read has completed but was never awaited': async (tx) => {
      const stock = tx.getText('stock');
      await tx.get('price');
      await tx.get('price');
      tx.set('stock', String(Number(stock) - 1));
    },
    'a scan is not awaited': async (tx) => {
      const scan = tx.scan('{a}');
      await tx.scan('{a}');
      tx.set('stock', String(Reflect.get(scan, 'length')));
    },
    'an async helper is still running': async (tx) => {
      const sell = async (): Promise<void> => tx.set('stock', String(Number(await tx.getText('stock')) - 1));
      void sell().catch(() => undefined);
      tx.set('sold', 'yes');
    },
  };

  test.each(Object.entries(MISSING_AWAITS))('writes nothing if %s', async (_description, run) => {
    await using client = await open();
    await client.set('stock', '10');
    await expect(client.transaction(run)).rejects.toMatchObject({
      code: 'bad_request',
      message: expect.stringContaining('its function must await all its calls'),
    });
    expect([await client.getText('stock'), await client.getText('sold')]).toEqual(['10', undefined]);
  });

  test('accepts reads that are awaited together, returned, or abandoned after a failure', async () => {
    await using client = await open();
    await client.set('stock', '10');
    expect(await client.transaction((tx) => tx.getText('stock'))).toBe('10');
    expect(await client.transaction((tx) => Promise.all([tx.getText('stock'), tx.get('no')]))).toHaveLength(2);
    const failed = client.transaction(async (tx) => {
      await Promise.all([tx.get('stock'), Promise.reject(new Error('sold out'))]);
    });
    await expect(failed).rejects.toThrow('sold out');
  });

  const WRITES_OUTSIDE_TRANSACTION: Readonly<Record<string, (client: ClusterClient) => Promise<unknown>>> = {
    'set()': (client) => client.set('n', '1'),
    'delete()': (client) => client.delete('n'),
    'cas()': (client) => client.cas('n', '0', '1'),
    'clear()': (client) => client.clear('n'),
    'increment()': (client) => client.increment('n'),
    'a transaction': (client) => client.transaction((inner) => inner.set('n', '1')),
    'set() within a lock': (client) => client.lock('lock', (_signal, _token, store) => store.set('n', '1')),
  };

  test.each(Object.entries(WRITES_OUTSIDE_TRANSACTION))(
    'fails if its function reads a key and then writes that key through the client instead of tx: %s',
    async (_call, change) => {
      await using client = await open();
      let attempts = 0;
      const run = async (tx: Transaction): Promise<void> => {
        attempts += 1;
        await client.set('n', '0').catch(() => undefined);
        await tx.getText('n');
        await change(client);
        tx.set('last', 'anna');
      };
      await expect(client.transaction(run)).rejects.toMatchObject({
        code: 'bad_request',
        message: expect.stringContaining('"n"'),
      });
      expect(attempts).toBeLessThan(4);
    },
  );

  test('fails, or sees the new value, if its function writes a key through the client instead of tx and then reads that key', async () => {
    await using client = await open();
    const run = async (tx: Transaction): Promise<void> => {
      await tx.get('first');
      await client.increment('late');
      tx.set('seen', String(await tx.getText('late')));
    };
    const outcome = await client.transaction(run).catch((error: unknown) => error);
    // Shards have no common revision, so each read sees the newest value.
    if (outcome === undefined) expect(await client.getText('seen')).toBe(await client.getText('late'));
    else expect(outcome).toMatchObject({ code: 'bad_request', message: expect.stringContaining('"late"') });
  });

  test('may use its client to change other keys, and keys that it has not read yet', async () => {
    await using client = await open();
    await client.set('n', '0');
    let attempts = 0;
    await client.transaction(async (tx) => {
      attempts += 1;
      await client.increment('rounds');
      const n = Number(await tx.getText('n'));
      // Another client causes one conflict.
      if (attempts === 1) await (await open()).set('n', '5');
      await client.set(`seen/${n}`, 'yes');
      tx.set('n', String(n + 1));
    });
    expect([await client.getText('n'), attempts]).toEqual(['6', 2]);
  });
});

describe.each(CLIENTS)('A watch over %s', (_name, open) => {
  test.each([[{}], [{ after: 0 }], [{ after: 1 }]])(
    'throws if it is opened after its client was closed: %o',
    async (options) => {
      const client = await open();
      await client.get('a');
      const openWatch = client.watch('{a}', options)[Symbol.asyncIterator]();
      const next = openWatch.next();
      await client.close();
      expect((await next).done, 'Closing the client ends an open watch').toBe(true);
      const lateWatch = client.watch('{a}', options)[Symbol.asyncIterator]();
      await expect(lateWatch.next()).rejects.toMatchObject({
        code: 'closed',
        message: 'The client was closed',
      });
    },
  );
});

describe.each(CLIENTS)('Over %s, the stack trace of an invalid-argument error includes the caller', (_name, open) => {
  test.each(addTitles(INVALID_CLIENT_CALLS))('%s', async (_title, call) => {
    await using client = await open();
    await expectCallerInStack(client, call);
    if (call[0] !== 'lock') await client.lock('lock', (_signal, _token, store) => expectCallerInStack(store, call));
  });

  test.each(addTitles(INVALID_TRANSACTION_CALLS))('in a transaction: %s', async (_title, call) => {
    await using client = await open();
    await client.transaction((tx) => expectCallerInStack(tx, call));
  });
});
