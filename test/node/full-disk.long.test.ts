/** Checks that a full disk stops no node. Votes and acknowledgements wait for space, and the node continues without a restart. */
import { createGetRequest, extractValue } from '../support/requests.ts';
import { createDelete, createPut } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import type { Reply, Request } from '../../src/net/protocol.ts';
import { DEFAULT_LSM_OPTIONS } from '../../src/storage/lsm/table-format.ts';
import type { Call } from '../../src/sim/engine/disk.ts';
import type { StorageChoice } from '../../src/storage/open-store.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { Solo, withoutHandshakes, createPutEntries, snapshotPart } from './solo.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

const GET: Request = createGetRequest('before');
const set = (key: string): Request => createWriteRequest(createPut(key, 'v'.repeat(300)));

/** Returns the texts of the node's new disk events. */
const takeDiskEvents = (solo: Solo): readonly string[] =>
  solo.node
    .takeEvents()
    .filter(({ kind }) => kind === 'disk')
    .map(({ text }) => text);

/** Leaves only `bytes` of free space on the disk. */
function fill(fs: Solo['fs'], bytes = 0): void {
  fs.capacityBytes = fs.usedBytes + bytes;
}

describe('Node without space for its log', () => {
  const prev = { index: 0, term: 0 };
  const append = {
    kind: 'append',
    term: 1,
    prev,
    entries: createPutEntries(1, 1, 2),
    commit: 2,
    round: 1,
  } as const;

  test('grants a vote only once there is space', () => {
    const solo = new Solo().completeHandshakes();
    fill(solo.fs, 20);
    solo.deliverRaft(3, { kind: 'vote', term: 2, pre: false, last: { index: 9, term: 1 } });
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    expect(solo.node.status().storage).toBe('full');
    const full =
      'cannot write, the disk is full: it acknowledges nothing until it can, and serves reads; make room';
    expect(takeDiskEvents(solo)).toEqual([full]);
    solo.fs.capacityBytes = Infinity;
    const granted = { message: { kind: 'voteReply', granted: true, term: 2, to: 3 } };
    expect(withoutHandshakes(solo.turn(200))).toMatchObject([granted]);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', raft: { vote: 3 } });
    expect(takeDiskEvents(solo)).toEqual(['can write again: the waiting writes are on disk']);
  });

  test('acknowledges the waiting entries once they are durable', () => {
    const solo = new Solo().completeHandshakes();
    fill(solo.fs, 20);
    solo.deliverRaft(2, append);
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    expect(solo.node.deadlineMs).toBeLessThanOrEqual(solo.nowMs + 200);
    solo.fs.capacityBytes = Infinity;
    expect(withoutHandshakes(solo.turn(200))).toMatchObject([{ message: { kind: 'appendReply', match: 2 } }]);
    const again = new Solo({ fs: solo.fs, seed: 2 });
    expect(again.node.status().raft.last).toEqual({ index: 2, term: 1 });
  });

  test('stops permanently if a sync fails in the meantime, whatever the error', () => {
    const solo = new Solo().completeHandshakes();
    solo.fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'error', errno: 'ENOSPC' } : undefined);
    solo.deliverRaft(2, append);
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    solo.fs.intercept = undefined;
    expect(withoutHandshakes(solo.turn(1000))).toEqual([]);
    expect(solo.node.status().storage).toBe('failed');
  });

  test('bounds the number of waiting writes, by keeping only the newest of consecutive hard states', () => {
    const solo = new Solo().completeHandshakes();
    fill(solo.fs);
    for (let term = 1; term <= 6000; term++) {
      solo.deliverRaft(3, { kind: 'heartbeat', term, commit: 0, round: 1 });
      solo.turn(0);
    }
    expect(solo.node.status().storage).toBe('full');
    solo.fs.capacityBytes = Infinity;
    solo.turn(200);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', raft: { term: 6000 } });
  });

  test('writes the first record of a new segment on the next attempt, if only its header fitted', () => {
    const solo = new Solo({ segmentBytesMax: 60 }).completeHandshakes();
    const segments = (): number => solo.fs.list('data/wal').length;
    solo.deliverRaft(2, append);
    solo.turn();
    expect(segments()).toBe(1);
    fill(solo.fs, 24);
    const more = { ...append, prev: { index: 2, term: 1 }, entries: createPutEntries(1, 3, 3), round: 2 };
    solo.deliverRaft(2, more);
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    expect(segments()).toBe(2);
    solo.fs.capacityBytes = Infinity;
    expect(withoutHandshakes(solo.turn(200))).toMatchObject([{ message: { kind: 'appendReply', match: 3 } }]);
    const opening = solo.fs.peekFile('data/wal/000002.wal')[24 + 8];
    expect(opening, 'type of the first record').toBe(2);
  });
});

describe('Node without space for a snapshot', () => {
  test('aborts its own snapshot and retries it, while the log continues', () => {
    const solo = new Solo({ snapshotEntries: 10, voters: [1] });
    solo.turn(10_000);
    for (let i = 0; i < 12; i++) solo.ask(set(`k${i}`));
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') && call.kind === 'write'
        ? { kind: 'shortWrite', errno: 'ENOSPC', bytes: 7 }
        : undefined;
    for (let i = 0; i < 4; i++) solo.turn(2000);
    expect(solo.node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0 });
    expect(takeDiskEvents(solo)).toEqual([
      expect.stringMatching(/^gives up a snapshot and tries again later: .*ENOSPC/),
    ]);
    expect(solo.fs.list('data/snapshots')).toEqual([]);
    const written = solo.ask(set('more'));
    solo.turn();
    expect(written).toMatchObject([{ kind: 'done' }]);

    solo.fs.intercept = undefined;
    for (let i = 0; i < 10; i++) solo.turn(1000);
    expect(solo.node.status()).toMatchObject({ storage: 'ok', snapshotIndex: 14 });
  });

  test('aborts an incoming snapshot, and accepts it when it is sent again', () => {
    const solo = new Solo().completeHandshakes();
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') && call.kind === 'write'
        ? { kind: 'error', errno: 'ENOSPC' }
        : undefined;
    solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
    solo.turn();
    expect(solo.node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0 });
    solo.fs.intercept = undefined;
    solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
    solo.turn(1500);
    solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
    solo.turn();
    expect(solo.node.status().snapshotIndex).toBe(30);
  });
});

describe('a cluster with a full disk', () => {
  test('a single node rejects writes with a definite error, serves reads, and continues once there is space', () => {
    const network = new NodeNetwork({ nodes: 1, seed: 5 });
    expect(network.ask(1, set('before')).kind).toBe('done');
    const host = network.host(1);
    fill(host.fs, 100);
    const waits = network.submit(1, set('waits'));
    network.run(network.nowMs + 300);
    expect(network.ask(1, set('refused'))).toMatchObject({ kind: 'error', code: 'storage_full' });
    expect(extractValue(network.ask(1, GET))).toBe('v'.repeat(300));
    expect(host.running.status()).toMatchObject({ storage: 'full', raft: { role: 'leader' } });
    host.fs.capacityBytes = Infinity;
    network.run(network.nowMs + 300);
    expect(extractValue(network.ask(1, createGetRequest('waits')))).toBe('v'.repeat(300));
    expect(extractValue(network.ask(1, createGetRequest('refused')))).toBe('absent');
    expect(network.ask(1, set('after')).kind).toBe('done');
    expect(waits).toBeDefined();
  });

  test('its leader hands over to another node, and then follows without a restart', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 6 });
    network.runUntilElected();
    const full = network.leader?.id ?? 0;
    const other = full === 1 ? 2 : 1;
    expect(network.ask(full, set('before')).kind).toBe('done');
    const host = network.host(full);
    fill(host.fs, 100);
    expect(network.ask(full, set('by the disks of others')).kind).toBe('done');
    const isReplaced = (): boolean => network.leader !== undefined && network.leader.id !== full;
    expect(network.runUntil(isReplaced, 5000)).toBe(true);
    for (let i = 0; i < 20; i++) expect(network.ask(other, set(`k${i}`)).kind).toBe('done');
    const node = host.running;
    expect(node.status()).toMatchObject({ storage: 'full', raft: { role: 'follower' } });
    host.fs.capacityBytes = Infinity;
    network.run(network.nowMs + 3000);
    expect(host.running).toBe(node);
    expect(node.status().storage).toBe('ok');
    expect(node.stateHash).toBe(network.host(other).running.stateHash);
    expect(node.status().raft.durable).toBe(node.status().raft.last.index);
  });
});

const TREE = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 2048, tableBytesMax: 2048 };
const BOTH_ENGINES = [[{ kind: 'memory' }], [{ kind: 'lsm', options: TREE }]] as const;

/** Matches the file system calls that install a snapshot. */
const isInstalling = ({ kind, path }: Call): boolean =>
  (kind === 'rename' && path.includes('snapshot')) || (kind === 'create' && path.includes('MANIFEST-'));

function write(network: NodeNetwork, count: number): void {
  for (let i = 0; i < count; i++)
    expect(network.ask(network.leader?.id ?? 1, set(`k${network.nowMs}`)).kind).toBe('done');
}

/** Creates a node that has just received a complete snapshot at index 30. */
function createNodeWithSnapshot(fails: (call: Call) => boolean): Solo {
  const solo = new Solo().completeHandshakes();
  solo.fs.intercept = (call) => (fails(call) ? { kind: 'error', errno: 'ENOSPC' } : undefined);
  solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
  expect(withoutHandshakes(solo.turn()).filter(({ kind }) => kind !== 'snapshotAck')).toEqual([]);
  expect(solo.node.status().storage).toBe('full');
  return solo;
}

/** Creates a cluster whose third node was down for so long that it needs a snapshot, but has no space to install it. */
function createWaitingCluster(storage: StorageChoice): NodeNetwork {
  const network = new NodeNetwork({ nodes: 3, seed: 8, storage, snapshotEntries: 30, trailingEntries: 5 });
  expect(network.runUntil(() => network.leader !== undefined && network.leader.id !== 3, 5000)).toBe(true);
  network.crash(3);
  write(network, 100);
  const { fs } = network.host(3);
  fs.intercept = (call) => (isInstalling(call) ? { kind: 'error', errno: 'ENOSPC' } : undefined);
  expect(network.start(3)).toBe(true);
  expect(network.runUntil(() => network.host(3).running.status().storage === 'full', 5000)).toBe(true);
  return network;
}

describe('Node without space to install a received snapshot', () => {
  test.each(BOTH_ENGINES)('waits for space, and continues without a restart (%j)', (storage) => {
    const network = createWaitingCluster(storage);
    const node = network.host(3).running;
    expect(node.status()).toMatchObject({ snapshotIndex: 0, raft: { applied: 0 } });
    // Later entries and more snapshots arrive meanwhile. The node acknowledges nothing, and the others continue without it.
    write(network, 100);
    network.run(network.nowMs + 3000);
    expect(node.status()).toMatchObject({ storage: 'full', snapshotIndex: 0, raft: { applied: 0 } });
    network.host(3).fs.intercept = undefined;
    network.run(network.nowMs + 3000);
    expect(network.host(3).running).toBe(node);
    expect(node.status().storage).toBe('ok');
    expect(node.stateHash).toBe(network.leader?.running.stateHash);
    expect(node.status().raft.durable).toBe(node.status().raft.last.index);
    write(network, 50);
    network.run(network.nowMs + 1000);
    expect(node.stateHash).toBe(network.leader?.running.stateHash);
  });

  test.each(BOTH_ENGINES)('loses nothing if the power fails in the meantime (%j)', (storage) => {
    const network = createWaitingCluster(storage);
    network.cutPower(3, 'worst');
    network.host(3).fs.intercept = undefined;
    expect(network.start(3)).toBe(true);
    write(network, 10);
    network.run(network.nowMs + 3000);
    const node = network.host(3).running;
    expect(node.status().storage).toBe('ok');
    expect(node.stateHash).toBe(network.leader?.running.stateHash);
  });

  test('applies no later entry before the snapshot is installed', () => {
    const solo = createNodeWithSnapshot(isInstalling);
    const prev = { index: 30, term: 1 };
    const entries = createPutEntries(1, 31, 32);
    solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit: 32, round: 1 });
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    expect(solo.node.status().raft).toMatchObject({ applied: 0, commit: 32 });
    solo.fs.intercept = undefined;
    const sent = withoutHandshakes(solo.turn(200));
    expect(sent).toContainEqual(expect.objectContaining({ kind: 'snapshotEnd', outcome: 'installed' }));
    expect(solo.node.status()).toMatchObject({
      snapshotIndex: 30,
      keys: 2,
      raft: { applied: 32, durable: 32 },
    });
  });

  test.each(['EMFILE', 'ENOMEM'] as const)(
    'installs the snapshot even if any one call fails with %s',
    (errno) => {
      let count = 0;
      for (let nth = 1, isThrough = false; !isThrough; nth++) {
        const solo = new Solo().completeHandshakes();
        let left = nth;
        // A failed sync would be final.
        solo.fs.intercept = ({ kind }) =>
          kind !== 'sync' && (kind !== 'syncDirectory' || errno === 'EMFILE') && --left === 0
            ? { kind: 'error', errno }
            : undefined;
        for (let tries = 0; tries < 3; tries++) {
          solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
          solo.turn(1500);
        }
        isThrough = left > 0;
        solo.fs.intercept = undefined;
        // The engine has read only part of the snapshot, and a restart reads the rest.
        const { node } = solo.node.mustRestart ? new Solo({ fs: solo.fs }) : solo;
        expect(node.status(), `call ${nth}`).toMatchObject({ storage: 'ok', snapshotIndex: 30 });
        count += 1;
      }
      expect(count).toBeGreaterThan(10);
    },
  );

  test('installs the snapshot only once if just the log write after it lacked space', () => {
    const solo = createNodeWithSnapshot(({ kind, path }) => kind === 'write' && path.includes('/wal/'));
    expect(solo.node.status()).toMatchObject({ snapshotIndex: 30, raft: { applied: 30 } });
    solo.fs.intercept = undefined;
    const sent = withoutHandshakes(solo.turn(200));
    expect(sent).toContainEqual(expect.objectContaining({ kind: 'snapshotEnd', outcome: 'installed' }));
    expect(solo.node.status()).toMatchObject({ storage: 'ok', snapshotIndex: 30 });
    expect(new Solo({ fs: solo.fs, seed: 2 }).node.status().raft.first).toBe(31);
  });

  test('stops permanently if the directory cannot be synced, whatever the error', () => {
    const network = createWaitingCluster({ kind: 'memory' });
    const node = network.host(3).running;
    network.host(3).fs.intercept = (call) =>
      call.kind === 'syncDirectory' ? { kind: 'error', errno: 'ENOSPC' } : undefined;
    network.run(network.nowMs + 1000);
    expect(node.status().storage).toBe('failed');
  });
});

describe('a restart on a full disk', () => {
  test.each(BOTH_ENGINES)('succeeds, and the node follows again once there is space (%j)', (storage) => {
    const network = new NodeNetwork({
      nodes: 3,
      seed: 5,
      storage,
      snapshotEntries: 30,
      trailingEntries: 5,
    });
    network.runUntilElected();
    for (let i = 0; i < 100; i++)
      expect(network.ask(network.leader?.id ?? 1, set(`k${i}`)).kind).toBe('done');
    network.run(network.nowMs + 500);
    for (const id of [1, 2, 3]) {
      network.crash(id);
      const { fs } = network.host(id);
      fs.capacityBytes = fs.usedBytes;
      expect(network.start(id)).toBe(true);
      network.run(network.nowMs + 1000);
      expect(network.ask(network.leader?.id ?? 1, set(`more ${id}`)).kind).toBe('done');
      network.run(network.nowMs + 500);
      const { running } = network.host(id);
      expect(running.status().storage).toBe('full');
      fs.capacityBytes = Infinity;
      network.run(network.nowMs + 2000);
      expect(running.status().storage).toBe('ok');
      expect(running.status().raft.applied).toBe(network.leader?.running.status().raft.applied);
    }
  });
});

/** Writes 2 kB after a pause, which lets background work proceed. */
function overwrite(network: NodeNetwork, i: number, key: string): Reply {
  network.run(network.nowMs + 20);
  const value = String(i).padEnd(2000);
  return network.ask(network.leader?.id ?? 1, createWriteRequest(createPut(key, value)));
}

describe.each(['memory', 'lsm'] as const)('a small disk (%s)', (kind) => {
  const options = { ...DEFAULT_LSM_OPTIONS, memtableBytesMax: 65_536, tableBytesMax: 16_384 };
  const small = { seed: 5, storage: { kind, options }, reserveBytes: 10_000, segmentBytesMax: 10_000 };

  test('never fills up with old versions', () => {
    const network = new NodeNetwork({ nodes: 1, ...small });
    network.runUntilElected();
    const { fs, running } = network.host(1);
    fs.capacityBytes = 400_000;
    for (let i = 0; i < 1000; i++)
      expect(overwrite(network, i, `k${i % 5}`), `write ${i}`).toMatchObject({ kind: 'done' });
    expect(running.status()).toMatchObject({ storage: 'ok', keys: 5 });
    expect(running.status().freeBytes).toBeGreaterThan(100_000);
    expect(running.status().problems).toEqual([
      expect.stringMatching(
        /^Its disk is nearly full: "[^"]+" has 0\.\d MiB left, and 0\.\d MiB of it are reserved /,
      ),
    ]);
  });

  test('has space again once the data that filled it are deleted', () => {
    const network = new NodeNetwork({ nodes: 3, ...small });
    network.runUntilElected();
    for (const { fs } of network.hosts) fs.capacityBytes = 400_000;
    let count = 0;
    let refusal = overwrite(network, count, 'k0');
    for (; refusal.kind === 'done'; refusal = overwrite(network, count, `k${count}`)) count += 1;
    expect(refusal).toMatchObject({ kind: 'error', code: 'storage_full' });
    expect(count).toBeGreaterThan(40);
    expect(network.hosts.flatMap(({ running }) => running.status().problems)).toContainEqual(
      expect.stringMatching(/the disk is full \("[^"]+" has 0\.\d MiB left\): make room$/),
    );
    for (let i = 0; i <= count; i++)
      expect(
        network.ask(network.leader?.id ?? 1, createWriteRequest(createDelete(`k${i}`))),
        `key ${i}`,
      ).toMatchObject({
        kind: 'done',
      });
    network.run(network.nowMs + 5000);
    for (let i = 0; i < 20; i++) expect(overwrite(network, i, 'k').kind).toBe('done');
  });
});
