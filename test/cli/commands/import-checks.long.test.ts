/** Tests that `oxide-kv import` refuses a file that cannot succeed, and reports success only for a whole import. */

import { appendFileSync, truncateSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { ProgressLine } from '../../../src/cli/io/progress.ts';
import { run } from '../../../src/cli/main.ts';
import { connect } from '../../../src/client/connect.ts';
import { buildLockPut } from '../../../src/client/sharding/key-locks.ts';
import { findShardIndex } from '../../../src/client/sharding/sharded.ts';
import { StoreClient } from '../../../src/client/store-client.ts';
import { LEASES_MAX, type Put, createPut } from '../../../src/kv/operation.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { startCluster } from '../../cluster/support.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { requirePrograms } from '../../support/requirements.ts';
import { startEtcdForTest } from '../../support/transports.ts';
import { type CommandResult, createFakeContext, runInProcess } from '../fake-context.ts';

/** Nothing listens at these endpoints, because the check asks the store nothing. */
const ONE_CLUSTER = '127.0.0.1:1';
const TWO_SHARDS = '127.0.0.1:1+127.0.0.1:2';

const formatLine = (key: string, value: string, ttlMs?: number): string => `${JSON.stringify({ key, value, ttlMs })}\n`;

function formatLines(prefix: string, count: number, ttlMs?: number): string {
  return Array.from({ length: count }, (_, i) => formatLine(prefix + i, '', ttlMs)).join('');
}

function runImport(endpoint: string, stdin: string, ...options: readonly string[]): Promise<CommandResult> {
  return runInProcess(['import', '-', '-e', endpoint, ...options], { stdin });
}

/** Starts a store of one cluster, or of several shards, and returns its endpoint. */
async function startStore(clusterCount: number): Promise<string> {
  const addresses: string[] = [];
  for (let i = 0; i < clusterCount; i++) {
    addresses.push((await startCluster({ nodes: 1, clientPorts: true })).node(1).client);
  }
  return addresses.join('+');
}

describe('the check of the leases', () => {
  const fullCluster = formatLines('{a}', LEASES_MAX, 60_000);
  const oneMore = formatLine('{a}more', '', 60_000);

  test.each([
    ['one cluster', ONE_CLUSTER, fullCluster + oneMore],
    ['one of two shards', TWO_SHARDS, fullCluster + oneMore],
    ['one cluster, until a later line', ONE_CLUSTER, fullCluster + oneMore + formatLine('{a}0', '')],
  ])('refuses one expiring key too many for %s', async (_name, endpoint, lines) => {
    expect(await runImport(endpoint, lines)).toEqual({
      code: 1,
      out: '',
      err: 'oxide-kv: Cannot import, nothing was set: line 100001: one cluster can hold at most 100,000 keys with "ttlMs"\n',
    });
  });

  const spareLines = [formatLine('{a}0', 'again', 60_000), formatLine('{a}permanent', '')];
  test.each([
    ['keys that are repeated or permanent', ONE_CLUSTER, fullCluster + spareLines.join(''), []],
    ['internal keys', ONE_CLUSTER, fullCluster + formatLine('\0queue\0job', '', 60_000), []],
    ['keys outside the prefix', ONE_CLUSTER, fullCluster + formatLine('b', '', 60_000), ['--prefix', '{a}']],
    ['keys on another shard', TWO_SHARDS, formatLines('', 1.2 * LEASES_MAX, 60_000), []],
    ['keys for etcd', `etcd://${ONE_CLUSTER}`, fullCluster + oneMore, []],
  ])('does not count %s', async (_name, endpoint, lines, options) => {
    expect(await runImport(endpoint, lines, '--dry-run', ...options)).toMatchObject({ code: 0, err: '' });
  });
});

test('shards take as many expiring keys as the check allows, even if some are set again', async () => {
  const endpoint = await startStore(2);
  // A transaction on both shards would lock the keys of the second one, and each such lock needs a further lease.
  expect([findShardIndex('{d}', 2), findShardIndex('{a}', 2)]).toEqual([0, 1]);
  const repeatedLines = formatLine('{d}', '') + formatLines('{a}', 10, 3_600_000);

  const result = await runImport(endpoint, formatLines('{a}', LEASES_MAX, 3_600_000) + repeatedLines);
  expect(result).toEqual({ code: 0, out: 'Imported 100,011 keys\n', err: '' });
});

describe('the check of the sizes', () => {
  const KEY = 'k'.repeat(200);
  const formatFile = (bytes: number): string => formatLine('small', '') + formatLine(KEY, 'x'.repeat(bytes), 60_000);

  /** Checks that the largest value which passes the check is stored, and returns its size. */
  async function importLargestValue(endpoint: string): Promise<number> {
    let [acceptedBytes, refusedBytes] = [LIMITS.requestBytesMax - 2048, LIMITS.requestBytesMax + 1];
    while (refusedBytes - acceptedBytes > 1) {
      const bytes = (acceptedBytes + refusedBytes) >> 1;
      if ((await runImport(endpoint, formatFile(bytes), '--dry-run')).code === 0) acceptedBytes = bytes;
      else refusedBytes = bytes;
    }

    const refusal = await runImport(endpoint, formatFile(refusedBytes));
    expect(refusal.err).toMatch(/nothing was set: line 2: "key" and "value" have \d+ bytes together/);
    expect(await runImport(endpoint, formatFile(acceptedBytes))).toEqual({
      code: 0,
      out: 'Imported 2 keys\n',
      err: '',
    });
    return acceptedBytes;
  }

  const setValue = (endpoint: string, bytes: number): Promise<CommandResult> =>
    runInProcess(['set', KEY, '-', '--ttl', '60s', '-e', endpoint], { stdin: 'x'.repeat(bytes) });

  test.each([1, 2])('accepts exactly the sizes that %d clusters can store', async (clusterCount) => {
    const endpoint = await startStore(clusterCount);
    const acceptedBytes = await importLargestValue(endpoint);
    expect((await setValue(endpoint, acceptedBytes + 1)).err).toMatch(/Request has \d+ bytes/);
  });

  test('accepts only the sizes that etcd can store, and nearly all of them', requirePrograms('etcd'), async () => {
    const endpoint = `etcd://${await startEtcdForTest()}`;
    const acceptedBytes = await importLargestValue(endpoint);
    expect((await setValue(endpoint, acceptedBytes + 64)).err).toMatch(/request is too large/);
  });

  test('refuses the empty key only for etcd', async () => {
    const lines = formatLine('a', '') + formatLine('', '');
    expect((await runImport(ONE_CLUSTER, lines, '--dry-run')).code).toBe(0);
    expect((await runImport(`etcd://${ONE_CLUSTER}`, lines, '--dry-run', '--prefix', 'a')).code).toBe(0);
    expect((await runImport(`etcd://${ONE_CLUSTER}`, lines, '--dry-run')).err).toBe(
      'oxide-kv: Cannot import, nothing was set: line 2: etcd does not allow an empty key\n',
    );
  });
});

describe('an import does not report success', () => {
  /** The file is far larger than what is read ahead of the first batch. */
  const KEY_COUNT = 600;
  const LINES = Array.from({ length: KEY_COUNT }, (_, i) => formatLine(`key ${1000 + i}`, 'x'.repeat(2000)));
  const LINE_BYTES = LINES[0]?.length ?? 0;

  /** Imports the lines with `--json`, and calls `disturb` before the first batch is written. */
  async function importDisturbed(disturb: (file: string, signal: { isStopped: boolean }) => void) {
    const cluster = await startCluster({ nodes: 1, clientPorts: true });
    const file = join(temporaryDirectory(), 'keys.jsonl');
    writeFileSync(file, LINES.join(''));

    const signal = { stopped: new Promise<void>(() => {}), isStopped: false, [Symbol.dispose]: () => undefined };
    const spy = vi.spyOn(StoreClient.prototype, 'transaction');
    onTestFinished(() => spy.mockRestore());
    spy.mockImplementationOnce(function (this: StoreClient, writeBatch) {
      disturb(file, signal);
      return this.transaction(writeBatch);
    });

    const context = { ...createFakeContext({}), watchSignals: () => signal };
    const code = await run(['import', file, '--json', '-e', cluster.node(1).client], context);
    const { length: storedCount } = await cluster.client().scan('');
    return { code, report: JSON.parse(context.outSink.text), storedCount };
  }

  test('if it is interrupted', async () => {
    expect(await importDisturbed((_file, signal) => (signal.isStopped = true))).toEqual({
      code: 130,
      report: { ok: false, code: 'stopped', message: expect.stringContaining('after 60 keys: it was interrupted') },
      storedCount: 60,
    });
  });

  test.each<[string, (file: string) => void]>([
    ['loses whole lines', (file) => truncateSync(file, (KEY_COUNT - 1) * LINE_BYTES)],
    ['loses part of a line', (file) => truncateSync(file, KEY_COUNT * LINE_BYTES - 10)],
    ['gains a line that was not checked', (file) => appendFileSync(file, formatLine('late', ''))],
  ])('if its file %s', async (_name, change) => {
    const { code, report, storedCount } = await importDisturbed(change);
    expect([code, report.ok]).toEqual([1, false]);
    expect(report.message).toMatch(
      new RegExp(`after ${storedCount} keys: ".*" has changed meanwhile; check that it is`),
    );
  });

  test('if its file becomes shorter during the check', async () => {
    const file = join(temporaryDirectory(), 'keys.jsonl');
    writeFileSync(file, LINES.join(''));
    const show = vi.spyOn(ProgressLine.prototype, 'show');
    onTestFinished(() => show.mockRestore());
    show.mockImplementationOnce(() => truncateSync(file, (KEY_COUNT - 1) * LINE_BYTES));

    const err = `oxide-kv: Cannot import, nothing was set: "${file}" has changed meanwhile\n`;
    expect(await runInProcess(['import', file, '-e', ONE_CLUSTER])).toEqual({ code: 1, out: '', err });
  });

  test('if its check is interrupted', async () => {
    // Like a real signal, this one arrives in a later turn of the event loop.
    const signal = { stopped: new Promise<void>(() => {}), isStopped: false, [Symbol.dispose]: () => undefined };
    const watchSignals = (): typeof signal => {
      setImmediate(() => (signal.isStopped = true));
      return signal;
    };
    const context = { ...createFakeContext({ stdin: LINES.join('') }), watchSignals };
    expect(await run(['import', '-', '--dry-run'], context)).toBe(130);
    expect([context.outSink.text, context.errSink.text]).toEqual(['', 'oxide-kv: Interrupted, nothing was set\n']);
  });
});

describe('--rescue', () => {
  const shardKeys = ['\0coordinator\0carl', '\0lock\0a', '\0shard\u00007', '\0time\0a', 'a'];
  const lines = [...shardKeys, '\0pause\0p', '\0queue\0q'].map((key) => formatLine(key, '7 8')).join('');

  test('keeps what makes a shard, but no pause and no queue', async () => {
    const endpoint = await startStore(1);
    expect(await runImport(endpoint, lines, '--rescue')).toMatchObject({ code: 0 });
    await using client = await connect(`etcd://${endpoint}`);
    expect((await client.scan('')).map(({ key }) => key.toString())).toEqual(shardKeys);
  });

  test.each(['b', '\0tx\0b'])('sets nothing in a store that has the key %j', async (key) => {
    const endpoint = await startStore(1);
    await using client = await connect(endpoint);
    await client.set(key, '');
    const result = await runImport(endpoint, lines, '--rescue');
    expect(result).toMatchObject({ code: 1, err: expect.stringContaining('the store is not empty') });
    expect(await client.scan('')).toHaveLength(1);
  });

  test('is asked for if the keys of one shard would pass for a whole store', async () => {
    const endpoint = await startStore(1);
    const result = await runImport(endpoint, lines);
    expect(result).toMatchObject({
      code: 1,
      err: expect.stringMatching(/only 1 of 2 shards.* --rescue.* --prefix ''/),
    });
    await using client = await connect(endpoint);
    expect(await client.scan('')).toEqual([]);

    expect(await runImport(endpoint, lines, '--prefix', '')).toMatchObject({ code: 0 });
    expect(await runImport(endpoint, lines + formatLine('\0shard\u00008', '7 8'))).toMatchObject({ code: 0 });
  });

  test('says that a shard can lack its part of a transaction, and that the store of an earlier rescue is not empty', async () => {
    const endpoint = await startStore(1);
    const first = await runImport(endpoint, lines, '--rescue');
    expect(first).toMatchObject({ code: 0, err: expect.stringContaining('can remain in part') });
    expect(await runImport(endpoint, lines, '--rescue')).toEqual({
      code: 1,
      out: '',
      err: expect.stringMatching(/the store is not empty; for --rescue, start one in a new directory\n$/),
    });
  });

  test('says nothing of shards for the keys of a whole store', async () => {
    expect(await runImport(await startStore(1), formatLine('a', ''), '--rescue')).toMatchObject({ code: 0, err: '' });
  });

  test('refuses the joined keys of several shards', async () => {
    expect(await runImport(ONE_CLUSTER, lines + formatLine('\0shard\u00008', '7 8'), '--rescue')).toMatchObject({
      code: 1,
      err: expect.stringContaining('the keys of 2 shards; --rescue takes those of one'),
    });
  });

  test('takes neither several clusters nor a prefix', async () => {
    expect(await runImport(TWO_SHARDS, lines, '--rescue')).toMatchObject({ code: 64 });
    expect(await runImport(ONE_CLUSTER, lines, '--rescue', '--prefix', 'a')).toMatchObject({ code: 64 });
  });
});

describe('a lock of a transaction across shards', () => {
  const KEY = 'account/bob';
  const [firstMarker, secondMarker] = [formatLine('\0shard\u00007', '7 8'), formatLine('\0shard\u00008', '7 8')];

  function formatShard(writes: ReadonlyMap<string, Put | undefined>): string {
    const readWriteSet = { reads: new Map([[KEY, 3]]), scans: [], writes };
    const lock = buildLockPut({ coordinator: 'carl', number: 1, home: 8 }, KEY, readWriteSet);
    return formatLine(lock.key, lock.value) + firstMarker + formatLine(KEY, 'old');
  }

  test.each([
    ['a put', createPut(KEY, 'new')],
    ['an update', { ...createPut(KEY, 'new'), ignoreLease: true }],
    ['a deletion', undefined],
  ])('with %s is refused by every import that would skip it', async (_name, write) => {
    const shard = formatShard(new Map([[KEY, write]]));
    const refusal = { code: 1, err: expect.stringMatching(/nothing was set: line 1 is a lock.*`export`.*--rescue/) };
    for (const lines of [shard, shard + secondMarker]) {
      expect(await runImport(ONE_CLUSTER, lines)).toMatchObject(refusal);
      expect(await runImport(TWO_SHARDS, lines)).toMatchObject(refusal);
      expect(await runImport(ONE_CLUSTER, lines, '--prefix', '')).toMatchObject(refusal);
      expect(await runImport(ONE_CLUSTER, lines, '--prefix', 'account/')).toMatchObject(refusal);
      expect(await runImport(ONE_CLUSTER, lines, '--prefix', 'user/', '--dry-run')).toMatchObject({ code: 0 });
    }
    expect(await runImport(ONE_CLUSTER, shard, '--rescue', '--dry-run')).toMatchObject({ code: 0 });
  });

  test('that only guards a read is skipped', async () => {
    const result = await runImport(ONE_CLUSTER, formatShard(new Map()) + secondMarker, '--dry-run');
    expect(result).toMatchObject({ code: 0, out: expect.stringContaining('1 key would be set; skipped 3') });
  });
});
