/**
 * Tests that a cluster records its storage engine and refuses to start with another one, and how the LSM engine handles
 * damaged tables.
 */

import { readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/cluster/cluster.ts';
import { startStandaloneNode } from '../../src/cluster/standalone-node.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';
import { awaitConvergence, collectEvents, startCluster } from './support.ts';

describe('Cluster.start({ engine })', () => {
  test('stores data in an LSM tree, reopens it with the same engine, and rejects another engine', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir, engine: 'lsm' });
    const client = first.client();
    for (let i = 0; i < 50; i++) await client.set(`key ${i}`, `value ${i}`);
    await first.node(1).compact();
    await until('every node reports the LSM engine and the snapshot', () =>
      first
        .view()
        .nodes.every(
          ({ status }) => status?.engine.kind === 'lsm' && status.revision > 50 && status.snapshotIndex > 50,
        ),
    );
    await first.stop();
    const message = `Cannot open "${dataDir}": its data were written by the engine "lsm", not "memory"; omit the engine option, or choose another directory`;
    await expect(Cluster.start({ dataDir, engine: 'memory' })).rejects.toThrow(message);
    const reopened = await startCluster({ dataDir });
    expect(await reopened.client().getText('key 7')).toBe('value 7');
    expect(await reopened.client().scan('key', { limit: 100 })).toHaveLength(50);
    expect(readdirSync(`${dataDir}/node-1/lsm`)).toContain('CURRENT');
    // A node that is added later gets the same engine, since no other engine could read the snapshots.
    const node = await reopened.addNode();
    expect(readdirSync(`${dataDir}/node-${node.id}/lsm`)).toContain('CURRENT');
  });
});

test('a standalone node records its storage engine, and refuses to start with another one', async () => {
  const dataDir = temporaryDirectory();
  const port = await findFreePorts(2);
  const clientPort = port + 1;
  const options = {
    id: 1,
    addr: `127.0.0.1:${port}`,
    clientAddr: `127.0.0.1:${clientPort}`,
    peers: [],
    dataDir,
    forward: true,
  };
  await (await startStandaloneNode({ ...options, engine: 'lsm' })).stop();
  await expect(startStandaloneNode({ ...options, engine: 'memory' })).rejects.toThrow(
    'its data were written by the engine "lsm", not "memory"',
  );
  await (await startStandaloneNode(options)).stop();
});

test('a data directory of the memory engine cannot be opened with the LSM engine', async () => {
  const dataDir = temporaryDirectory();
  await (await startCluster({ nodes: 1, dataDir })).stop();
  await expect(Cluster.start({ nodes: 1, dataDir, engine: 'lsm' })).rejects.toThrow(
    'its data were written by the engine "memory", not "lsm"',
  );
  const reopened = await startCluster({ dataDir, engine: 'memory' });
  expect(reopened.nodes).toHaveLength(1);
});

/** Flips a bit in every table of a node, on the real disk. */
function damageTables(directory: string): void {
  const tables = readdirSync(directory).filter((name) => name.endsWith('.sst'));
  expect(tables.length).toBeGreaterThan(0);
  for (const name of tables) {
    const bytes = readFileSync(join(directory, name));
    bytes[30] = (bytes[30] ?? 0) ^ 16;
    writeFileSync(join(directory, name), bytes);
  }
}

test('a node with damaged tables restarts by itself, and gets its data from its peers', async () => {
  const dataDir = temporaryDirectory();
  const cluster = await startCluster({ dataDir, engine: 'lsm' });
  const events = collectEvents(cluster);
  const client = cluster.client();
  for (let i = 0; i < 50; i++) await client.set(`key ${i}`, `value ${i}`);
  await awaitConvergence(cluster);
  await Promise.all(cluster.nodes.map((node) => node.compact()));
  const { leader } = cluster.view();
  damageTables(`${dataDir}/node-${leader}/lsm`);
  // The node may have cached the undamaged data. A restart makes it read the tables again.
  await cluster.nodes[leader - 1]?.restart();
  expect(await client.getText('key 7')).toBe('value 7');
  const hasEvent = (text: string): boolean =>
    events.some((event) => event.node === leader && event.text.includes(text));
  // Damage is found when it is read. The call rejects if the node's thread ends before it responds.
  await until('the node has found the damage', async () => {
    await cluster.readKeyspace(leader, { keys: ['key 0'] }).catch(() => undefined);
    return hasEvent('Cannot read table');
  });
  await until('the node votes again', () => hasEvent('may vote again: the lost entries are restored'));
  expect(hasEvent('starts again without its data, which its peers will restore')).toBe(true);
  expect(hasEvent('are set aside in "damaged-data": Cannot read table')).toBe(true);
  await client.set('after', 'all');
  await awaitConvergence(cluster);
  await until('every node has all keys', () => cluster.view().nodes.every(({ status }) => status?.keys === 51));
  expect(readdirSync(`${dataDir}/node-${leader}/damaged-data`).join()).toMatch(/\.sst/);
  // The node is a full member again.
  await cluster.transferLeader(leader);
  expect(await client.getText('key 7')).toBe('value 7');
});
