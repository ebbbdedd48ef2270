/** Tests what `inspect --keys` rescues from damaged directories. */

import { cpSync, readFileSync, readdirSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { Findings } from '../../../src/cli/offline/findings.ts';
import { inspectLog } from '../../../src/cli/offline/inspect-log.ts';
import { openKeyValues } from '../../../src/cli/offline/key-values.ts';
import { encodeCommand } from '../../../src/kv/command-codec.ts';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { AssertionError, at } from '../../../src/lib/assert.ts';
import { runToEnd } from '../../../src/lib/run-to-end.ts';
import { LogStore } from '../../../src/node/log/log-store.ts';
import { quarantineData } from '../../../src/node/recovery/state-loss.ts';
import { SAFETY_HOOKS } from '../../../src/node/safety-hooks.ts';
import { makeCommands } from '../../../src/raft/entry.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { Block } from '../../../src/storage/lsm/block.ts';
import { FOOTER_BYTES } from '../../../src/storage/lsm/table-writer.ts';
import { createStoreClient, startCluster } from '../../cluster/support.ts';
import { ENGINES, copyFixture, describeDirectory, readKeyValues } from '../../fixtures/copy.ts';
import { temporaryDirectory } from '../../support/directories.ts';
import { sampleRows } from '../../support/tags.ts';
import { runInProcess } from '../fake-context.ts';

function findFile(directory: string, suffix: string): string {
  const names = readdirSync(directory, { recursive: true, encoding: 'utf8' }).filter((name) => name.endsWith(suffix));
  return `${directory}/${at(names.toSorted(), 0)}`;
}

function flipBit(path: string, offset: number, mask = 1): void {
  const bytes = readFileSync(path);
  bytes[offset] = at(bytes, offset) ^ mask;
  writeFileSync(path, bytes);
}

function encodePut(value: string, seq: number, ackedBelow: number): Uint8Array {
  return encodeCommand({ kind: 'operation', operation: createPut('x', value), session: { id: 77, seq, ackedBelow } });
}

/** Expects a warning, the exit code 1 and unchanged files. */
async function rescue(directory: string): Promise<{ readonly lines: readonly string[]; readonly err: string }> {
  const filesBefore = describeDirectory(directory);
  const { code, out, err } = await runInProcess(['inspect', directory, '--keys', '']);
  expect(err).toContain('older values and deleted keys can return');
  expect(code).toBe(1);
  expect(describeDirectory(directory)).toEqual(filesBefore);
  return { lines: out.match(/.+/g) ?? [], err };
}

test('a damaged block costs only its own keys, even if the log needs them', async () => {
  const cluster = await startCluster({ nodes: 1, engine: 'lsm', dataDir: temporaryDirectory() });
  const client = cluster.client();
  const padding = 'x'.repeat(5000);
  await client.set('c', 'old', { ttlMs: 3_600_000 });
  await cluster.node(1).compact();
  for (const key of 'abcde') await client.set(key, `value of ${key}${padding}`);
  await cluster.node(1).compact();
  // The older version of "c" returns with a lease that no longer exists. Its deletion must still apply.
  await client.delete('c');
  await client.set('a', 'new');
  await cluster.stop();

  const directory = `${cluster.dataDir}/node-1`;
  const table = findFile(directory, '3.sst');
  for (const key of 'ac') flipBit(table, readFileSync(table).indexOf(`value of ${key}`));
  const { lines, err } = await rescue(directory);
  const intactLines = ['b', 'd', 'e'].map((key) => JSON.stringify({ key, value: `value of ${key}${padding}` }));
  expect(lines).toEqual(['{"key":"a","value":"new"}', ...intactLines]);
  expect(err.match(/3\.sst" at offset \d+/g)).toHaveLength(2);
});

test('a lease that has lost a key is still revoked, with its other keys', async () => {
  const cluster = await startCluster({ nodes: 1, engine: 'lsm', dataDir: temporaryDirectory() });
  await cluster.client().set('other', 'x');
  const client = createStoreClient(cluster);
  await client.executeOperation({ kind: 'leaseGrant', id: 7n, ttlSeconds: 3600 });
  await client.executeOperation(createPut('b', 'old'));
  await cluster.node(1).compact();
  for (const key of 'abc') await client.executeOperation(createPut(key, `value of ${key}${'x'.repeat(5000)}`, 7n));
  await cluster.node(1).compact();
  await client.executeOperation({ kind: 'leaseRevoke', id: 7n });
  await cluster.stop();

  // The key "a" is lost, and "b" returns in an older version that had no lease.
  const directory = `${cluster.dataDir}/node-1`;
  const table = findFile(directory, '3.sst');
  for (const key of 'ab') flipBit(table, readFileSync(table).indexOf(`value of ${key}`));
  expect((await rescue(directory)).lines).toEqual(['{"key":"other","value":"x"}']);
});

test.each([
  ['applying an entry', () => vi.spyOn(StateMachine.prototype, 'apply')],
  ['restoring the state', () => vi.spyOn(StateMachine.prototype, 'restore')],
  ['decoding a block', () => vi.spyOn(Block.prototype, 'decodeVersions')],
])('an assertion that fails while %s is not taken for damage', (_, createSpy) => {
  const path = `${copyFixture('format-9-lsm')}/node-1`;
  const spy = createSpy().mockImplementationOnce(() => {
    throw new AssertionError('A bug');
  });
  onTestFinished(() => spy.mockRestore());
  expect(() => [...openKeyValues({ path, prefix: '' }).keyValues]).toThrow(AssertionError);
});

test.each<[string, number, (path: string, bytes: Buffer) => void]>([
  ['is missing', 5, (path) => rmSync(path)],
  ['is cut off', 5, (path) => truncateSync(path, 100)],
  ['has a damaged filter', 10, (path, bytes) => flipBit(path, bytes.readUInt32LE(bytes.length - FOOTER_BYTES))],
])('a table that %s leaves %i of 10 keys', async (_, count, damage) => {
  const directory = `${copyFixture('format-9-lsm')}/node-1`;
  const table = findFile(directory, '.sst');
  damage(table, readFileSync(table));
  const { lines, err } = await rescue(directory);
  expect(lines).toHaveLength(count);
  expect(err).toContain(table);
});

test.each([
  ['lsm', '.sst', 5],
  ['lsm', '.state', 5],
  ['memory', '.jsonl', 4],
])('on %s, any flipped bit of the %s file is named, and leaves at least %i keys', async (engine, suffix, countMin) => {
  const directory = `${copyFixture(`format-9-${engine}`)}/node-1`;
  const path = findFile(directory, suffix);
  for (const offset of sampleRows([...readFileSync(path).keys()], 53)) {
    flipBit(path, offset, 1 << (offset % 8));
    const { lines, err } = await rescue(directory);
    expect(lines.length, `offset ${offset}`).toBeGreaterThanOrEqual(countMin);
    expect(err).toContain(path);
    flipBit(path, offset, 1 << (offset % 8));
  }
});

test.each([
  ['"stateLines":7', '"stateLines":3'],
  ['"revision":10,"sub', '"revision":90,"sub'],
  ['checkpoint/bytes', 'sheckpoint/bytes'],
])('a snapshot in which %s became %s yields all keys, with a warning', async (text, damagedText) => {
  const directory = `${copyFixture('format-9-memory')}/node-1`;
  const path = findFile(directory, '.jsonl');
  writeFileSync(path, readFileSync(path, 'utf8').replace(text, damagedText));
  const { lines, err } = await rescue(directory);
  expect(lines).toHaveLength(10);
  expect(err).toContain('any of them may be wrong');
  expect(err).toContain('keys can lose their time to live');
});

test.each(ENGINES)('on %s, a damaged line of the state costs no write of the log', async (engine) => {
  const cluster = await startCluster({ nodes: 1, engine, dataDir: temporaryDirectory() });
  const client = cluster.client();
  await client.set('expiring', 'x', { ttlMs: 3_600_000 });
  for (const key of 'ab') await client.set(key, 'old');
  await cluster.node(1).compact();
  await client.set('b', 'new');
  await client.delete('a');
  await cluster.stop();

  const directory = `${cluster.dataDir}/node-1`;
  const path = findFile(directory, engine === 'lsm' ? '.state' : '.jsonl');
  for (const field of ['keyCount', 'isSingleKey', 'attachedTo', 'ackedBelow']) {
    const offset = readFileSync(path).indexOf(field);
    flipBit(path, offset);
    const { lines } = await rescue(directory);
    expect(lines, field).toEqual(['{"key":"b","value":"new"}', expect.stringContaining('expiring')]);
    flipBit(path, offset);
  }
});

test.each(ENGINES)(
  'on %s, a restored directory without its snapshot is not taken for an empty store',
  async (engine) => {
    const data = `${temporaryDirectory()}/restored`;
    await runInProcess(['snapshot', 'restore', copyFixture('format-9-backup.db'), '--data', data, '--engine', engine]);
    const directory = `${data}/node-1`;
    expect(await runInProcess(['inspect', directory, '--keys', ''])).toMatchObject({ code: 0 });

    const folder = `${directory}/${engine === 'lsm' ? 'lsm' : 'snapshots'}`;
    for (const name of readdirSync(folder)) rmSync(`${folder}/${name}`);
    const { lines, err } = await rescue(directory);
    expect(lines).toEqual([]);
    expect(err).toContain('restored from a backup, but has no snapshot');
  },
);

test('retries in the log are not applied although their session is lost', async () => {
  const directory = `${copyFixture('format-9-memory')}/node-1`;
  const { store, recovered } = LogStore.open({
    fs: new NodeFileSystem(),
    directory,
    dataDirectoryId: 'id',
    canRestoreFromPeers: () => false,
    checkpoints: { position: runToEnd(inspectLog(new NodeFileSystem(), directory, new Findings())).replay.base },
    safetyHooks: SAFETY_HOOKS,
  });
  const payloads = [
    encodePut('first', 2, 2),
    encodePut('second', 3, 2),
    encodePut('first', 2, 2),
    encodePut('abandoned', 1, 1),
  ];
  const last = at(recovered.entries, recovered.entries.length - 1);
  store.write({ append: { after: last.index, entries: makeCommands(last.term, last.index + 1, payloads) } });
  store.close();

  flipBit(findFile(directory, '.jsonl'), 0);
  expect((await rescue(directory)).lines).toContain('{"key":"x","value":"second"}');
});

describe.each(ENGINES)('data of %s that were set aside', (engine) => {
  test('are read until the node is repaired', async () => {
    const directory = `${copyFixture(`format-9-${engine}`)}/node-1`;
    cpSync(directory, `${directory}.repaired`, { recursive: true });
    quarantineData(
      { fs: new NodeFileSystem(), directory, dataDirectoryId: 'id', canRestoreFromPeers: () => true },
      'a bit has flipped',
    );
    const { lines, err } = await rescue(directory);
    expect(lines).toHaveLength(10);
    expect(err).toContain('set them aside');

    // A repair leaves lost.json and damaged-data behind.
    cpSync(`${directory}.repaired`, directory, { recursive: true });
    expect(await readKeyValues(directory)).toHaveLength(10);
  });
});
