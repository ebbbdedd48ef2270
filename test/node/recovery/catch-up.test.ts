/** A restarted node never shows a state that is older than one that it has shown before. */

import { describe, expect, test } from 'vitest';
import { NEWEST_REVISION_QUERY, createPut } from '../../../src/kv/operation.ts';
import { createPrefixRange } from '../../../src/lib/key-range.ts';
import type { EngineKind, WatchEvent } from '../../../src/net/protocol.ts';
import { READ_NEWEST_REVISION, createWriteRequest } from '../../../src/net/request-kinds.ts';
import { LsmStore } from '../../../src/storage/lsm/lsm-store.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createHello, createPutEntries } from '../solo.ts';

const SERIALIZABLE_READ = { kind: 'query', query: NEWEST_REVISION_QUERY, serializable: true } as const;
const APPEND = { kind: 'append', term: 1, prev: { index: 0, term: 0 }, round: 1 } as const;

describe.each(['crash', 'cutPower'] as const)('after %s of all nodes', (fault) => {
  test.each([1, 2, 3])('n%i serves no read until there is a leader, and then needs none', (id) => {
    const network = new NodeNetwork({ nodes: 3, seed: id });
    network.runUntilElected();
    for (let i = 0; i < 5; i++) network.submitAndWait(id, createWriteRequest(createPut('k', '')));
    const shown = { result: { revision: 6 } };
    expect(network.submitAndWait(id, SERIALIZABLE_READ)).toMatchObject(shown);
    for (const host of network.hosts) if (host.isUp) network[fault](host.id);
    network.start(id);
    expect(network.submitAndWait(id, SERIALIZABLE_READ)).toMatchObject({ code: 'unavailable' });
    expect(network.host(id).runningNode.summary.revision).toBe(0);
    network.start((id % 3) + 1);
    network.runUntilElected();
    network.run(network.nowMs + 500);
    network.isolate(id);
    network.run(network.nowMs + 2000);
    expect(network.submitAndWait(id, SERIALIZABLE_READ)).toMatchObject(shown);
  });
});

describe.each([
  ['memory', {}],
  ['lsm', { openStore: (fs, path) => new LsmStore({ fs, directory: `${path}/snapshots` }) }],
] satisfies [EngineKind, ConstructorParameters<typeof SoloNode>[0]][])(
  'a follower with the %s engine',
  (engine, options) => {
    /** Restarts a follower whose log has `count` puts, of which its disk records all but two as committed. */
    function restartWithLog(count: number): SoloNode {
      const solo = new SoloNode(options).completeHandshakes();
      solo.deliverRaft(2, { ...APPEND, entries: createPutEntries(1, 1, count), commit: count - 2 });
      solo.runTurns();
      solo.node.stop();
      return new SoloNode({ ...options, fs: solo.fs, seed: 2 });
    }

    test('serves no read, watch or backup in the middle of a replay', () => {
      const solo = restartWithLog(5000);
      for (const peer of [2, 3]) solo.deliver(peer, { ...createHello(peer), engine });
      const prev = { index: 5000, term: 1 };
      solo.deliverRaft(2, { ...APPEND, prev, entries: [], commit: 5000 });
      const replies = solo.submit(SERIALIZABLE_READ);
      solo.node.turn(1);
      expect(solo.node.status().raft).toMatchObject({ leader: 2, commit: 5000, applied: 4096 });
      const events: WatchEvent[] = [];
      const request = { range: createPrefixRange('k'), prevKv: false, after: 1 };
      solo.node.watch(request, { forward: true }, (event) => events.push(event));
      expect([replies, events]).toEqual([[], []]);
      expect(solo.node.openBackup().next()).toMatchObject({ code: 'unavailable' });
      solo.runTurns();
      expect(replies).toMatchObject([{ result: { revision: 5001 } }]);
    });

    test('does not wait for entries that a new leader has discarded', () => {
      const solo = restartWithLog(10).completeHandshakes();
      const replies = solo.submit(SERIALIZABLE_READ);
      solo.runTurns();
      expect(replies).toEqual([]);
      const prev = { index: 8, term: 1 };
      solo.deliverRaft(3, { ...APPEND, term: 2, prev, entries: createPutEntries(2, 9, 9), commit: 9 });
      solo.runTurns();
      expect(replies).toMatchObject([{ result: { revision: 10 } }]);
    });
  },
);

test('a follower shows an entry only after writing it, even if the other nodes have committed it', () => {
  const solo = new SoloNode().completeHandshakes();
  solo.deliverRaft(2, { ...APPEND, entries: createPutEntries(1, 1, 1), commit: 1 });
  const shown: { readonly applied: number; readonly durable: number }[] = [];
  solo.node.submit(READ_NEWEST_REVISION, { forward: true }, () => shown.push(solo.node.status().raft));
  const request = solo
    .runTurns()
    .map(({ envelope }) => (envelope.kind === 'raft' ? envelope.message : undefined))
    .find((message) => message?.kind === 'readRequest');
  if (request === undefined) expect.fail('The follower must ask for the read index');
  const prev = { index: 1, term: 1 };
  solo.deliverRaft(2, { ...APPEND, prev, entries: createPutEntries(1, 2, 2), commit: 2 });
  solo.deliverRaft(2, { ...request, kind: 'readReply', index: 1 });
  solo.runTurns();
  expect(shown).toMatchObject([{ applied: 1, durable: 1 }]);
});
