/** Starts simulated nodes on restored directories, and checks that only those of one restore form a cluster. */

import { describe, expect, test } from 'vitest';
import { createPut, createRangeQuery } from '../../../src/kv/operation.ts';
import type { ReadRequest, Request, WatchEvent } from '../../../src/net/protocol.ts';
import { OPEN_SESSION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { NodeId } from '../../../src/raft/entry.ts';
import { openDataDirectory } from '../../../src/storage/data-directory.ts';
import { createDisk, restore } from '../../cli/offline/backups.ts';
import type { NodeNetwork } from '../../support/node-network.ts';
import { LONG } from '../../support/tags.ts';
import {
  BACKUP,
  STARTS,
  WITHOUT_WAIT,
  changeMembers,
  isReady,
  listProblems,
  prepareRestoredNodes,
  restartFromSnapshots,
  restoreNode,
  startRestoredNodes,
} from './restored-cluster.ts';

const RESTORE_REMEDY = 'stop all nodes, restore once, and copy the directories';
const ALL_KEYS = { start: '', end: undefined };
const READ: ReadRequest = { kind: 'query', query: createRangeQuery(ALL_KEYS) };
const WRITE = createWriteRequest(createPut('early', '1'));
const KEY_REQUESTS: readonly Request[] = [{ kind: 'ready' }, READ, { ...READ, serializable: true }, WRITE];
const REFUSAL = {
  code: 'unavailable',
  message: expect.stringMatching(/^n3 comes from the restore.* serves no keys/),
};

/** Lets n1 and n2 elect a leader and serve `request` before they meet n3. */
function startThirdNodeLate(
  restores: readonly (number | undefined)[],
  hasSnapshot: boolean,
  request: Request = WRITE,
): NodeNetwork {
  const cluster = prepareRestoredNodes(restores, WITHOUT_WAIT);
  for (const id of [1, 2]) cluster.start(id);
  cluster.run(cluster.nowMs + 4000);
  expect(cluster.submitAndWait(1, request).kind).not.toBe('error');
  if (hasSnapshot) restartFromSnapshots(cluster, [1, 2]);
  cluster.start(3);
  cluster.run(cluster.nowMs + 3000);
  return cluster;
}

function addMember(cluster: NodeNetwork): NodeId {
  const id = cluster.join();
  cluster.run(cluster.nowMs + 1000);
  changeMembers(cluster, { kind: 'add', node: id, address: '' });
  return id;
}

/** Writes at the first node, and expects that all nodes are ready and have the restored keys and the new one. */
function expectOneStore(cluster: NodeNetwork, ids: readonly [NodeId, ...NodeId[]]): void {
  cluster.runUntilElected();
  expect(cluster.submitAndWait(ids[0], createWriteRequest(createPut('new', '1')))).toMatchObject({ kind: 'done' });
  expect(ids.filter((id) => isReady(cluster, id))).toEqual(ids);
  expect(new Set(ids.map((id) => cluster.host(id).runningNode.inspector.stateHash)).size).toBe(1);
  expect(cluster.host(ids[0]).keyValueText).toContain('apple');
}

function expectRefusing(cluster: NodeNetwork): void {
  for (const id of [1, 2]) {
    for (const request of KEY_REQUESTS) expect(cluster.submitAndWait(id, request)).toMatchObject(REFUSAL);
  }
}

function expectServing(cluster: NodeNetwork, restoredMembers: readonly NodeId[]): void {
  for (const id of [1, 2]) {
    const replyKinds = KEY_REQUESTS.map((request) => cluster.submitAndWait(id, request).kind);
    expect(replyKinds).toEqual(['ok', 'read', 'read', 'done']);
    expect(cluster.host(id).runningNode.status()).toMatchObject({ restoredMembers });
  }
}

describe('nodes that begin from different states', () => {
  test('elect no leader if each was restored separately, and say what to do', () => {
    const cluster = startRestoredNodes([1, 2, 3]);
    expect(cluster.leader).toBeUndefined();
    expect(cluster.submitAndWait(1, { kind: 'ready' })).toMatchObject({
      message: `It refuses n2: n2 and n1 come from separate restores, so their data differ: ${RESTORE_REMEDY} to their machines. Keep the old ones until you have checked the keys`,
    });
  });

  test('found no empty store beside a restored node', () => {
    const cluster = startRestoredNodes([undefined, undefined, 1]);
    expect(cluster.leader).toBeUndefined();
    for (const id of [1, 2, 3]) {
      expect(cluster.submitAndWait(id, { kind: 'ready' })).toMatchObject({
        message: expect.stringContaining(RESTORE_REMEDY),
      });
    }
  });
});

describe.each(STARTS)('$nodes that meet a node from another state', ({ hasSnapshot }) => {
  test.each([
    ['another restore', [1, 1, 2]],
    ['an empty directory', [1, 1, undefined]],
    ['a restore, beside a cluster that began empty', [undefined, undefined, 1]],
  ])('leave out the node that comes from %s', (_, restores) => {
    const cluster = startThirdNodeLate(restores, hasSnapshot);
    const stateHash = cluster.host(3).runningNode.inspector.stateHash;
    expect(cluster.submitAndWait(1, createWriteRequest(createPut('new', '1')))).toMatchObject({ kind: 'done' });
    cluster.run(cluster.nowMs + 3000);

    expect(isReady(cluster, 3)).toBe(false);
    expect(cluster.host(3).runningNode.inspector.stateHash).toBe(stateHash);
    for (const id of [1, 2, 3]) {
      expect(listProblems(cluster, id)).toContain(RESTORE_REMEDY);
      expect(listProblems(cluster, id)).not.toMatch(/empty/);
      if (restores[2] !== undefined) expect(listProblems(cluster, id)).not.toMatch(/remove n3/);
    }
  });

  test.each([
    ['a restored cluster', [1, 1, 2]],
    ['a cluster that began empty', [undefined, undefined, 1]],
  ])('do not mislead a node that joins %s, even if it meets the stray node first', (_, restores) => {
    const cluster = startThirdNodeLate(restores, hasSnapshot);
    cluster.partition([
      [1, 2],
      [3, 4],
    ]);
    const id = cluster.join();
    cluster.reconnect(3, id);
    cluster.run(cluster.nowMs + 1000);

    cluster.heal();
    changeMembers(cluster, { kind: 'add', node: id, address: '' });
    expect(isReady(cluster, id)).toBe(true);
    expect(cluster.host(id).runningNode.inspector.stateHash).toBe(cluster.host(1).runningNode.inspector.stateHash);
  });
});

describe.each(STARTS)(
  'empty $nodes that have elected a leader before they meet a restored member',
  ({ hasSnapshot }) => {
    test.each([
      ['a read', READ],
      ['a new session', OPEN_SESSION],
    ])('serve no keys, watches or backups after %s', (_, request) => {
      const cluster = startThirdNodeLate([undefined, undefined, 1], hasSnapshot, request);
      expectRefusing(cluster);

      for (const { runningNode } of [cluster.host(1), cluster.host(2)]) {
        const events: WatchEvent[] = [];
        runningNode.watch({ range: ALL_KEYS, after: 1, prevKv: false }, { forward: true }, (event) =>
          events.push(event),
        );
        expect(events).toMatchObject([REFUSAL]);
        expect(runningNode.openBackup().next()).toMatchObject(REFUSAL);
        expect(runningNode.status().problems).toContainEqual(REFUSAL.message);
      }
    });

    test('serve no keys if that member has run on an empty directory before', () => {
      const cluster = startRestoredNodes([undefined, undefined, undefined]);
      cluster.wipe(3);
      restoreNode(cluster.host(3).fs, 3, 3, 1);
      cluster.start(3);
      cluster.run(cluster.nowMs + 3000);
      expectRefusing(cluster);
    });

    test('take no write between a new connection and its hello', () => {
      const cluster = startThirdNodeLate([undefined, undefined, 1], hasSnapshot, READ);
      cluster.isolate(3);
      for (const id of [1, 2]) cluster.reconnect(id, 3);
      expectRefusing(cluster);
    });

    test('serve again when the restored process is gone', () => {
      const cluster = startThirdNodeLate([undefined, undefined, 1], hasSnapshot, READ);
      cluster.crash(3);
      cluster.run(cluster.nowMs + 100);
      for (const id of [1, 2]) cluster.reportRefusal(id, 3);
      cluster.run(cluster.nowMs + 100);
      expectServing(cluster, []);
    });

    test('serve again when the restored member is removed', () => {
      const cluster = startThirdNodeLate([undefined, undefined, 1], hasSnapshot, READ);
      changeMembers(cluster, { kind: 'remove', node: 3 });
      expectServing(cluster, []);
    });

    test('serve on if they have taken a write, also after a restart, and name the restored member', () => {
      const cluster = startThirdNodeLate([undefined, undefined, 1], hasSnapshot, WRITE);
      expectServing(cluster, [3]);

      for (const id of [1, 2]) cluster.crash(id);
      for (const id of [1, 2]) cluster.start(id);
      cluster.run(cluster.nowMs + 4000);
      expectServing(cluster, [3]);
    });
  },
);

describe('a restored cluster', () => {
  test('adds a member without reporting a problem', () => {
    const cluster = startRestoredNodes([1, 1, 1]);
    const id = cluster.join();
    cluster.reconnect(1, id);
    cluster.run(cluster.nowMs + 1000);
    changeMembers(cluster, { kind: 'add', node: id, address: '' });
    expectOneStore(cluster, [4, 1, 2, 3]);
    expect(cluster.hosts.flatMap(({ events }) => events).filter(({ text }) => text.includes('refuse'))).toEqual([]);
  });

  test('takes back a member that has lost its disk, once that is removed and added again', () => {
    const cluster = startRestoredNodes([1, 1, 1]);
    cluster.wipe(2);
    cluster.start(2);
    cluster.run(cluster.nowMs + 3000);
    expect(listProblems(cluster, 1)).toMatch(/n2 is on a new data directory.*remove n2 and add it again/);
    expect(listProblems(cluster, 2)).toContain('If n2 has only lost its disk, remove n2 and add it again');
    for (const request of KEY_REQUESTS) {
      expect(cluster.submitAndWait(2, request)).toMatchObject({ message: expect.stringContaining('member remove 2') });
    }

    changeMembers(cluster, { kind: 'remove', node: 2 });
    changeMembers(cluster, { kind: 'add', node: 2, address: '' });
    expectOneStore(cluster, [2, 1, 3]);
  });

  test('does not become an empty store when a majority has lost its disks', () => {
    const cluster = startRestoredNodes([1, 1, 1]);
    for (const id of [1, 2]) cluster.wipe(id);
    for (const id of [1, 2]) cluster.start(id);
    cluster.run(cluster.nowMs + 5000);
    expect([1, 2, 3].filter((id) => isReady(cluster, id))).toEqual([]);
    expect(listProblems(cluster, 3)).toContain('Too many voters have lost their data');
  });

  test.each([1, 4])('repairs n%i after damage to its snapshot', (id) => {
    const cluster = startRestoredNodes([1, 1, 1]);
    addMember(cluster);
    cluster.crash(id);
    const { fs } = cluster.host(id);
    for (const name of fs.list('data/snapshots')) fs.overwriteFile(`data/snapshots/${name}`, new Uint8Array(100));

    cluster.start(id);
    cluster.run(cluster.nowMs + 5000);
    expect(fs.exists('data/damaged-data')).toBe(true);
    expectOneStore(cluster, [1, 2, 3, 4]);
  });

  test('keeps its identity through a power cut after every original member was replaced', LONG, () => {
    const cluster = startRestoredNodes([1, 1, 1]);
    for (const node of [1, 2, 3]) {
      addMember(cluster);
      changeMembers(cluster, { kind: 'remove', node });
      cluster.crash(node);
    }

    for (const id of [4, 5, 6]) cluster.cutPower(id, 'loseAll');
    for (const id of [4, 5, 6]) cluster.start(id);
    expectOneStore(cluster, [4, 5, 6]);

    // A node that had forgotten the id would accept this one, which founds a new cluster on an empty directory.
    cluster.wipe(1);
    cluster.start(1);
    cluster.reconnect(1, 4);
    cluster.run(cluster.nowMs + 1000);
    expect(listProblems(cluster, 1)).toContain('n4 comes from the restore of a backup, but n1 does not');
  });
});

test('a restored directory that is opened under another cluster name is not to be given up', () => {
  const fs = createDisk(BACKUP);
  restore(fs, 'memory');
  const options = { fs, path: 'data', cluster: 'other', nodeId: 1, createDirectoryId: () => 'unused' };
  expect(() => openDataDirectory(options)).toThrow(/start the node with --cluster new\. All nodes .* same restore$/);
});
