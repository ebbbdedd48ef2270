/** Compares the diagram and the two crashes in src/client/sharding/README.md with the requests that clients send. */

import { expect, test } from 'vitest';
import { COORDINATOR_RECORD_PREFIX, LOCK_PREFIX } from '../../../src/client/sharding/reserved-keys.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import type { StoreConnection, TransactionAttempt } from '../../../src/client/transaction.ts';
import type { Operation, TxnStep } from '../../../src/kv/operation.ts';
import { at } from '../../../src/lib/assert.ts';
import { readPage } from '../../support/readme.ts';
import { VirtualShards } from './virtual-shards.ts';

const PAGE = readPage('src/client/sharding/README.md');
/** The diagram's names for the shards, by number. */
const SHARD_NAMES = ['H', 'S'];
/** The coordinator creates its record, and then needs three writes for each of its first seven transactions. */
const EARLIER_WRITE_COUNT = 1 + 7 * 3;

/** Describes a write in the words of the diagram. */
function describeWrite(write: Operation | TxnStep): string {
  if (write.kind === 'txn') return write.success.map(describeWrite).join(', ');
  if (write.kind === 'deleteRange') return write.range.start.replace(LOCK_PREFIX, 'unlock ');
  if (write.kind !== 'put') throw new Error(`Unexpected ${write.kind}`);

  const { key, value } = write;
  if (key.startsWith(LOCK_PREFIX)) {
    const [, newValue] = value.split('\n');
    return `lock ${key.slice(LOCK_PREFIX.length)}, with new value ${newValue}`;
  }
  return `${key.startsWith(COORDINATOR_RECORD_PREFIX) ? 'record' : key} = ${value}`;
}

/** Creates a client, and the list in which its writes are recorded. */
function createClient(shards: VirtualShards, writesBeforeDeath?: number) {
  const writes: string[] = [];
  const connections = shards.createConnections(writesBeforeDeath).map((connection, shard): StoreConnection => ({
    ...connection,
    executeOperation: (operation) => {
      writes.push(`${at(SHARD_NAMES, shard)}: ${describeWrite(operation)}`);
      return connection.executeOperation(operation);
    },
  }));
  const client = new TwoPhaseCommit(new Map(connections.entries()), {
    findShard: ({ start }) => (start === 'ann' ? 0 : 1),
    clock: shards.clock,
  });
  return { client, writes };
}

async function transfer(tx: TransactionAttempt): Promise<void> {
  tx.set('ann', String(Number((await tx.getText('ann')) ?? 170) - 10));
  tx.set('bob', String(Number((await tx.getText('bob')) ?? 30) + 10));
}

/** Runs eight transfers. The coordinator crashes after `writesBeforeCrash` writes of the last one. */
async function runTransfers(writesBeforeCrash: number) {
  const shards = new VirtualShards(2, () => 1);
  const { client, writes } = createClient(shards, EARLIER_WRITE_COUNT + writesBeforeCrash);
  for (let number = 1; number <= 8; number++) await shards.run(() => client.transact(transfer));
  return { shards, writes: writes.slice(EARLIER_WRITE_COUNT) };
}

async function readBob(shards: VirtualShards, client: TwoPhaseCommit): Promise<string | undefined> {
  let balance: string | undefined;
  await shards.run(() => client.transact(async (tx) => (balance = await tx.getText('bob'))));
  return balance;
}

test('the diagram shows the writes of the eighth transaction', async () => {
  const arrows = Array.from(PAGE.matchAll(/^ {2}C->>(\w): \w+: (.*)$/gm), ([, shard, text]) => `${shard}: ${text}`);
  expect(arrows).toEqual((await runTransfers(Infinity)).writes);
});

test('after a crash before the commit point, readers see the old value, and a writer aborts after three seconds', async () => {
  const { shards } = await runTransfers(1);
  const { client, writes } = createClient(shards);

  expect(await readBob(shards, client)).toBe('100');
  expect(writes).toEqual([]);

  const elapsedMs = await shards.run(() => client.transact((tx) => tx.set('bob', '0')));
  expect(Math.round(elapsedMs / 1000)).toBe(3);
  expect(writes).toEqual(['S: bob = 0', 'H: record = 8 aborted', 'S: unlock bob', 'S: bob = 0']);
});

test('after a crash after the commit point, a reader finishes the transaction', async () => {
  const { shards } = await runTransfers(2);
  const { client, writes } = createClient(shards);

  expect(await readBob(shards, client)).toBe('110');
  expect(writes).toEqual(['S: unlock bob, bob = 110']);
});
