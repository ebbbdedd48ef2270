/** The quota admits no more data than a follower can receive beside its own. */

import { describe, expect, test } from 'vitest';
import { type Operation, createDelete, createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type TestHost } from '../../support/node-network.ts';
import { flipBit } from '../recovery/damaged-files.ts';

const MIB = 2 ** 20;
const DISK_BYTES = 40 * MIB;
const VALUE = 'v'.repeat(MIB / 8);
const LSM_OPTIONS = { memtableBytesMax: MIB, tableBytesMax: MIB, level1Bytes: 2 * MIB };

class SmallDisks extends NodeNetwork {
  keyCount = 0;

  constructor(kind: 'memory' | 'lsm', nodes = 3) {
    super({ nodes, seed: 1, storage: kind === 'lsm' ? { kind, options: LSM_OPTIONS } : { kind }, reserveBytes: MIB });
    for (const { fs } of this.hosts) fs.capacityBytes = DISK_BYTES;
  }

  /** Returns whether a write succeeds, at once or after the background work has had some time. */
  write(operation: Operation): boolean {
    for (let attempt = 0; attempt < 5; attempt++) {
      const { kind } = this.submitAndWait(this.runUntilElected().id, createWriteRequest(operation));
      this.run(this.nowMs + (kind === 'done' ? 100 : 5000));
      if (kind === 'done') return true;
    }
    return false;
  }

  /** Adds keys until the quota or `keysMax` is reached, and returns the share of a disk that the values take. */
  fill(keysMax = Infinity): number {
    while (this.keyCount < keysMax && this.write(createPut(`key${this.keyCount}`, VALUE))) this.keyCount += 1;
    this.saveSnapshots();
    return (this.keyCount * VALUE.length) / DISK_BYTES;
  }

  saveSnapshots(): void {
    for (const { id } of this.upHosts) this.submitAndWait(id, { kind: 'compact' });
  }

  startAndAwaitReady(id: number): void {
    this.start(id);
    this.run(this.nowMs + 20_000);
    expect(this.submitAndWait(id, { kind: 'ready' })).toMatchObject({ kind: 'ok' });
  }

  stopAndDamage({ id, fs }: TestHost): void {
    this.crash(id);
    const folder = fs.exists('data/lsm') ? 'data/lsm' : 'data/snapshots';
    for (const name of fs.list(folder)) if (/state$|jsonl$/.test(name)) flipBit(fs, `${folder}/${name}`, 20);
  }
}

describe.each(['memory', 'lsm'] as const)('on the %s engine', (kind) => {
  test('a follower of a full store receives a snapshot', () => {
    const cluster = new SmallDisks(kind);
    expect(cluster.fill()).toBeGreaterThan(0.33);
    cluster.crash(3);
    expect(cluster.write(createDelete('key0'))).toBe(true);
    cluster.run(cluster.nowMs + 120_000);
    cluster.saveSnapshots();

    cluster.startAndAwaitReady(3);
    expect(cluster.leader?.events.map(({ text }) => text)).toContainEqual(
      expect.stringContaining('sends n3 its snapshot'),
    );
  });

  test('an incoming snapshot does not count twice', () => {
    const cluster = new SmallDisks(kind);
    cluster.fill(105);
    cluster.crash(3);
    cluster.run(cluster.nowMs + 120_000);
    cluster.fill(106);

    cluster.host(3).takeEvents();
    for (const id of [1, 2]) cluster.link(id, 3, { latencyMsMin: 60 });
    cluster.startAndAwaitReady(3);
    expect(cluster.host(3).events.filter(({ text }) => text.includes('refuses writes'))).toEqual([]);
  });

  test.for([
    { keys: 10, keepsFiles: true },
    { keys: 105, keepsFiles: false },
  ])('writes go on after the repair of two nodes with $keys keys', ({ keys, keepsFiles }) => {
    const cluster = new SmallDisks(kind);
    cluster.fill(keys);
    for (const host of cluster.hosts.slice(1)) {
      cluster.stopAndDamage(host);
      cluster.startAndAwaitReady(host.id);
      expect(host.fs.list('data/damaged-data').length > 0).toBe(keepsFiles);
      expect(host.events.some(({ text }) => text.includes('deletes the files in'))).toBe(!keepsFiles);
    }
    expect(cluster.write(createPut('new', VALUE))).toBe(true);
  });

  test('a node keeps its damaged data for as long as it is not repaired', () => {
    const cluster = new SmallDisks(kind);
    const { fs } = cluster.host(3);
    cluster.fill(40);
    cluster.stopAndDamage(cluster.host(3));
    fs.capacityBytes = fs.usedBytes + MIB / 2;
    cluster.start(3);
    cluster.run(cluster.nowMs + 20_000);
    expect(fs.list('data/damaged-data')).not.toEqual([]);
    expect(cluster.write(createPut('a full minority', 'stops nothing'))).toBe(true);
  });
});

test('an only voter reserves no copy of its tables', () => {
  expect(new SmallDisks('lsm', 1).fill()).toBeGreaterThan(0.65);
});

test('a store beyond its quota starts, reads and deletes, and then takes writes again', () => {
  const cluster = new SmallDisks('lsm');
  cluster.fill();
  for (const { id, fs } of cluster.hosts) {
    cluster.crash(id);
    fs.capacityBytes = fs.usedBytes + 6 * MIB;
    cluster.startAndAwaitReady(id);
  }
  expect(cluster.write(createPut('new', VALUE))).toBe(false);
  expect(cluster.submitAndWait(1, { kind: 'query', query: { kind: 'get', key: 'key0' } }).kind).not.toBe('error');

  for (let i = 30; i < cluster.keyCount; i++) expect(cluster.write(createDelete(`key${i}`))).toBe(true);
  expect(cluster.write(createPut('new', VALUE))).toBe(true);
});
