/** Checks that deleting makes room without further writes, and that the store's own compaction waits for watchers. */

import { describe, expect, test } from 'vitest';
import { type Operation, createDelete, createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { NodeStatus, Reply, WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';

const MIB = 2 ** 20;
const VALUE = 'v'.repeat(MIB / 4);
const LSM_OPTIONS = { memtableBytesMax: MIB, tableBytesMax: MIB, level1Bytes: 2 * MIB };

class TestStore {
  readonly network: NodeNetwork;

  /** Starts a node with `count` values below each prefix, and moves them from the log into the snapshot. */
  constructor(options: Partial<NodeNetworkOptions>, prefixes: readonly string[], count: number) {
    this.network = new NodeNetwork({ nodes: 1, seed: 1, ...options });
    this.network.runUntilElected();
    for (const prefix of prefixes) for (let i = 0; i < count; i++) this.write(createPut(`${prefix}${i}`, VALUE));
    this.network.submitAndWait(1, { kind: 'compact' });
    this.wait(500);
  }

  get status(): NodeStatus {
    return this.network.host(1).runningNode.status();
  }

  get usedBytes(): number {
    return this.network.host(1).fs.usedBytes;
  }

  write(operation: Operation): Reply {
    return this.network.submitAndWait(1, createWriteRequest(operation));
  }

  /** Returns the revision of the deletion. */
  deletePrefix(prefix: string): number {
    expect(this.write({ ...createDelete(prefix), range: createPrefixRange(prefix) })).toMatchObject({ kind: 'done' });
    return this.status.revision;
  }

  /** Returns the first response of a watch. */
  readChanges(after: number): WatchEvent | undefined {
    const events: WatchEvent[] = [];
    const request = { range: createPrefixRange(''), after, prevKv: true };
    this.network.host(1).runningNode.watch(request, { forward: true }, (event) => events.push(event));
    this.wait(200);
    return events.find(({ kind }) => kind !== 'started');
  }

  wait(ms: number): void {
    this.network.run(this.network.nowMs + ms);
  }
}

describe.each([{ kind: 'memory' }, { kind: 'lsm', options: LSM_OPTIONS }] as const)('the $kind engine', (storage) => {
  test('shrinks its files after a compaction, and still has the deletions of that revision after a restart', () => {
    const store = new TestStore({ storage }, ['a'], 68);
    expect(store.status.dataBytes).toBeGreaterThan(17 * MIB);
    const revision = store.deletePrefix('a');
    // The first compaction frees nothing.
    for (const each of [revision - 1, revision]) {
      store.write({ kind: 'compact', revision: each });
      store.wait(1000);
    }
    expect(store.usedBytes).toBeLessThan(1.5 * MIB);
    expect(store.status.dataBytes + store.status.walBytes).toBeLessThan(MIB / 8);
    store.network.crash(1);
    store.network.start(1);
    store.network.runUntilElected();
    expect(store.readChanges(revision - 1)).toHaveProperty('changes.length', 68);
  });

  test('accepts writes again after a deletion on a full disk', () => {
    const store = new TestStore({ storage }, ['a'], 32);
    store.network.host(1).fs.capacityBytes = store.usedBytes + 3 * MIB;
    store.wait(500);
    expect(store.write(createPut('b', ''))).toMatchObject({ code: 'storage_full' });
    store.deletePrefix('a');
    store.wait(3000);
    expect(store.write(createPut('b', ''))).toMatchObject({ kind: 'done' });
  });

  test('replies to a defragmentation when even a few overwritten values have left the files', () => {
    const store = new TestStore({ storage }, ['a', 'b'], 8);
    for (let i = 0; i < 8; i++) store.write(createPut(`a${i}`, ''));
    store.write({ kind: 'compact', revision: store.status.revision });
    store.wait(1000);
    expect(store.status.dataBytes).toBeGreaterThan(4 * MIB);
    const call = store.network.submit(1, { kind: 'compact' }, { forward: false, isDefragment: true });
    store.network.runUntil(() => call.outcome !== undefined, 5000);
    expect(call.outcome).toMatchObject({ kind: 'ok' });
    expect(store.status.dataBytes + store.status.walBytes).toBeLessThan(3 * MIB);
  });

  test('compacts each large deletion by itself, but only after ten seconds', () => {
    const store = new TestStore({ storage, historyBytesMax: MIB }, ['a', 'b'], 6);
    const first = store.deletePrefix('a');
    store.wait(5000);
    const second = store.deletePrefix('b');
    store.write(createPut('c', ''));
    store.wait(4500);
    expect(store.readChanges(first - 1)).toHaveProperty('changes.0.previous');
    store.wait(1000);
    expect(store.status.compactedRevision).toBe(first);
    store.wait(5000);
    expect(store.status.compactedRevision).toBe(second);
    if (storage.kind === 'memory') expect(store.status.engine).toMatchObject({ versions: 7 });
  });
});

test.each([false, true])('the history of one large key stays small (deleted in between: %s)', (shouldDelete) => {
  const store = new TestStore({ historyBytesMax: MIB }, [], 0);
  for (let i = 0; i < 20; i++) {
    store.write(createPut('a', VALUE));
    if (shouldDelete) store.deletePrefix('a');
    const { engine } = store.status;
    expect(engine.kind === 'memory' && engine.bytes).toBeLessThan(2 * MIB);
  }
});

test('a defragmentation of the lsm engine returns under steady overwrites', () => {
  const options = { memtableBytesMax: 8192, tableBytesMax: 1024, level1Bytes: 16_384 };
  const store = new TestStore({ storage: { kind: 'lsm', options }, historyRevisions: 20 }, [], 0);
  const overwrite = (i: number): Reply => store.write(createPut(`${(i * 7919) % 100}`, 'v'.repeat(500)));
  for (let i = 0; i < 200; i++) overwrite(i);

  const call = store.network.submit(1, { kind: 'compact' }, { forward: false, isDefragment: true });
  for (let i = 0; i < 400 && call.outcome === undefined; i++) overwrite(i);
  expect(call.outcome).toMatchObject({ kind: 'ok' });
});
