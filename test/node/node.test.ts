/** Tests edge cases of a single node, in which snapshots, disk faults, peers and requests coincide. */
import { makeLongWhere } from '../support/long.ts';
import { createGetRequest, extractValue } from '../support/requests.ts';
import { createPut, encodeKeyLeaseTtl } from '../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import type { Request } from '../../src/net/protocol.ts';
import type { CallInterceptor } from '../../src/sim/engine/disk.ts';
import { NodeNetwork } from '../support/node-network.ts';
import { Solo, createHello, withoutHandshakes, createPutEntries, snapshotPart } from './solo.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';

const EIO: CallInterceptor = () => ({ kind: 'error', errno: 'EIO' });

describe('Node with a snapshot from a leader', () => {
  test("reports the snapshot's index as applied", () => {
    const solo = new Solo().completeHandshakes();
    solo.deliver(2, snapshotPart(1, { index: 30, term: 1 }));
    solo.turn();
    expect(solo.node.status().raft).toMatchObject({ applied: 30, commit: 30 });
  });

  test('stops cleanly if the snapshot cannot be saved while committed entries wait after it', () => {
    const solo = new Solo().completeHandshakes();
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') ? { kind: 'error', errno: 'EIO' } : undefined;
    const prev = { index: 0, term: 0 };
    const entries = createPutEntries(1, 1, 5);
    solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit: 0, round: 1 });
    solo.deliver(2, snapshotPart(1, { index: 3, term: 1 }));
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 5, round: 2 });
    solo.turn();
    expect(solo.node.status()).toMatchObject({ storage: 'failed', keys: 0 });
  });

  test("installs the later leader's snapshot if two leaders send one in the same turn", () => {
    const solo = new Solo().completeHandshakes();
    solo.deliver(2, snapshotPart(1, { index: 10, term: 1 }));
    solo.deliver(3, snapshotPart(2, { index: 5, term: 1 }));
    solo.turn();
    expect(solo.node.status()).toMatchObject({ storage: 'ok', snapshotIndex: 5 });
  });
});

describe('Node with committed entries that the leader lacks', () => {
  test('stops, keeps its data, and reports the reason to its peers, in its status, and to clients', () => {
    const solo = new Solo().completeHandshakes();
    const prev = { index: 0, term: 0 };
    solo.deliverRaft(2, {
      kind: 'append',
      term: 1,
      prev,
      entries: createPutEntries(1, 1, 3),
      commit: 3,
      round: 1,
    });
    solo.turn();
    const why = 'entry 2 of term 5 in the log of n3 stands where one of term 1 is committed here';
    const entries = createPutEntries(5, 2, 2);
    solo.deliverRaft(3, {
      kind: 'append',
      term: 5,
      prev: { index: 1, term: 1 },
      entries,
      commit: 1,
      round: 1,
    });
    const alarms = solo.turn().filter(({ envelope }) => envelope.kind === 'alarm');
    expect(alarms).toEqual([2, 3].map((to) => ({ to, envelope: { kind: 'alarm', why } })));
    expect(solo.node.status()).toMatchObject({
      storage: 'failed',
      problems: [`It has stopped: ${why}`],
      keys: 3,
    });
    expect(solo.ask(createGetRequest('k1'))).toMatchObject([{ code: 'storage_failed' }]);
    expect(solo.node.mustRestart).toBe(false);
    // A peer that connects later gets the alarm too.
    solo.node.onConnected(2);
    expect(solo.turn(1000)).toContainEqual({ to: 2, envelope: { kind: 'alarm', why } });
  });

  test('is reported as stopped by its peers until it works again', () => {
    const solo = new Solo().completeHandshakes();
    solo.deliver(2, { kind: 'alarm', why: 'its disk failed' }, { kind: 'alarm', why: 'its disk failed' });
    solo.turn();
    const told = solo.node.takeEvents().filter(({ kind }) => kind === 'alarm');
    expect(told.map(({ text }) => text)).toEqual(['hears that n2 has stopped: its disk failed']);
    expect(solo.node.status().problems).toEqual(['n2 has stopped: its disk failed']);
    solo.deliver(2, {
      ...createHello(2),
      lives: [...createHello(2).lives, { generation: 2, age: 0, run: 8 }],
    });
    solo.turn();
    expect(solo.node.status().problems).toEqual([]);
  });
});

describe('Node whose disk fails', () => {
  const SET: Request = createWriteRequest(createPut('k', 'v'));

  test('grants neither a vote that it could not persist nor any later vote', () => {
    const solo = new Solo().completeHandshakes();
    solo.fs.intercept = EIO;
    const vote = { kind: 'vote', pre: false, last: { index: 0, term: 0 } } as const;
    solo.deliverRaft(2, { ...vote, term: 1 });
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    expect(solo.node.status().storage).toBe('failed');
    solo.fs.intercept = undefined;
    solo.deliverRaft(3, { ...vote, term: 2 });
    expect(withoutHandshakes(solo.turn(5000))).toEqual([]);
  });

  test('acknowledges nothing after a failed sync, and does not retry the sync', () => {
    const solo = new Solo().completeHandshakes();
    solo.fs.intercept = (call) => (call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined);
    const prev = { index: 0, term: 0 };
    const append = { kind: 'append', term: 1, prev, entries: createPutEntries(1, 1, 2), commit: 2 } as const;
    solo.deliverRaft(2, { ...append, round: 1 });
    expect(withoutHandshakes(solo.turn())).toEqual([]);
    solo.fs.intercept = undefined;
    const { callCount } = solo.fs;
    solo.deliverRaft(2, { ...append, round: 2 }, { kind: 'heartbeat', term: 1, commit: 2, round: 3 });
    solo.deliver(2, snapshotPart(1, { index: 10, term: 1 }));
    expect(withoutHandshakes(solo.turn(5000))).toEqual([]);
    expect(solo.node.status()).toMatchObject({ storage: 'failed', keys: 0 });
    expect(solo.fs.callCount).toBe(callCount);
  });

  test('tells each client whether its request may have taken effect', () => {
    const solo = new Solo().completeHandshakes();
    solo.lead();
    const written = solo.ask(SET);
    solo.turn();
    const read = solo.ask(createGetRequest('k'));
    solo.turn();
    const fresh = solo.ask(SET);
    solo.fs.intercept = EIO;
    solo.turn();
    const late = solo.ask(SET);
    expect(written).toMatchObject([{ code: 'unknown' }]);
    expect(read).toMatchObject([{ code: 'storage_failed' }]);
    expect(fresh).toMatchObject([{ code: 'unknown' }]);
    expect(late).toMatchObject([{ code: 'storage_failed' }]);
    expect(solo.ask({ kind: 'status' })).toMatchObject([{ kind: 'status', status: { storage: 'failed' } }]);
  });

  test('responds to forwarded requests, even if the failure was in a snapshot', () => {
    const solo = new Solo({ snapshotEntries: 10 }).completeHandshakes();
    const term = solo.lead();
    for (let i = 0; i < 10; i++) solo.ask(SET);
    solo.turn();
    solo.fs.intercept = (call) =>
      call.path.includes('snapshots') ? { kind: 'error', errno: 'EIO' } : undefined;
    solo.deliver(3, { kind: 'forward', id: 7, request: SET });
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 11, round: 0 });
    const answers = [...withoutHandshakes(solo.turn()), ...withoutHandshakes(solo.turn())].filter(
      ({ kind }) => kind === 'forwarded',
    );
    expect(solo.node.status().storage).toBe('failed');
    expect(answers).toMatchObject([{ id: 7, reply: { kind: 'error', code: 'unknown' } }]);
  });

  test('stops cleanly if it cannot record a peer', () => {
    const solo = new Solo();
    solo.fs.intercept = EIO;
    solo.deliver(2, createHello(2));
    solo.turn();
    expect(solo.node.status().storage).toBe('failed');
    solo.fs.intercept = undefined;
    const { callCount } = solo.fs;
    solo.deliver(3, createHello(3));
    solo.turn();
    expect(solo.fs.callCount).toBe(callCount);
  });

  test('stops cleanly if it cannot read the snapshot that a follower needs', () => {
    const solo = new Solo({ snapshotEntries: 10 }).completeHandshakes();
    const term = solo.lead();
    for (let i = 0; i < 40; i++) solo.ask(SET);
    solo.turn();
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 41, round: 0 });
    for (let i = 0; i < 5; i++) solo.turn();
    expect(solo.node.status().snapshotIndex).toBe(41);
    solo.fs.intercept = EIO;
    const hint = { index: 0, term: 0 };
    solo.deliverRaft(3, { kind: 'appendReject', term, rejected: 0, hint, round: 0 });
    solo.turn(100);
    expect(solo.node.status().storage).toBe('failed');
  });
});

/** Waits until a node has saved a snapshot. Returns the elapsed time, and the part of it that the node spent working. */
function measureSnapshot(solo: Solo): { readonly tookMs: number; readonly workedMs: number } {
  const { snapshotIndex } = solo.node.status();
  const beganMs = solo.nowMs;
  let workedMs = 0;
  solo.fs.intercept = ({ kind, path }) => {
    if (kind !== 'write' || !path.includes('snapshots')) return undefined;
    workedMs += 3;
    solo.nowMs += 3;
    return undefined;
  };
  // Only its own deadlines wake the node.
  for (let i = 0; i < 500 && solo.node.status().snapshotIndex === snapshotIndex; i++)
    solo.turn(solo.isAwake ? 0 : Math.max(0, solo.node.deadlineMs - solo.nowMs));
  solo.fs.intercept = undefined;
  return { tookMs: solo.nowMs - beganMs, workedMs };
}

describe('Node and its snapshots', () => {
  test('leaves more time to clients than it spends on a snapshot, unless a client waits for the snapshot', () => {
    const solo = new Solo({ snapshotEntries: 20 }).completeHandshakes();
    const term = solo.lead();
    const large = createWriteRequest(createPut('k', 'v'.repeat(60_000)));
    for (let i = 0; i < 20; i++) solo.ask(large);
    solo.turn();
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 21, round: 0 });
    const due = measureSnapshot(solo);
    expect(due.workedMs).toBeGreaterThan(20);
    expect(due.tookMs / due.workedMs).toBeGreaterThan(2.5);
    expect(due.tookMs / due.workedMs).toBeLessThan(3.5);
    solo.ask(large);
    solo.turn(0);
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 22, round: 0 });
    const replies = solo.ask({ kind: 'compact' });
    const asked = measureSnapshot(solo);
    expect(asked.tookMs / asked.workedMs).toBeLessThan(1.5);
    expect(replies).toMatchObject([{ kind: 'ok', index: 22 }]);
  });
});

describe('Node and many committed entries', () => {
  test('keeps sending heartbeats while it applies them', () => {
    const solo = new Solo().completeHandshakes();
    const entries = createPutEntries(1, 1, 10_000);
    const prev = { index: 0, term: 0 };
    solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit: 10_000, round: 1 });
    const applied: number[] = [];
    for (let i = 0; i < 3; i++) {
      solo.isAwake = false;
      solo.node.turn(solo.nowMs);
      applied.push(solo.node.status().raft.applied);
      expect(solo.isAwake).toBe(applied.at(-1) !== 10_000);
    }
    expect(applied).toEqual([4096, 8192, 10_000]);
  });
});

describe('Node and forwarded requests', () => {
  const SET: Request = createWriteRequest(createPut('k', 'v'));

  test('does not send a restarted peer the reply to a request from its earlier boot', () => {
    const solo = new Solo().completeHandshakes();
    const term = solo.lead();
    solo.deliver(3, { kind: 'forward', id: 7, request: SET });
    solo.turn();
    solo.node.onConnected(3);
    solo.deliver(3, createHello(3), { kind: 'forward', id: 8, request: SET });
    solo.turn();
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 3, round: 0 });
    const answers = solo
      .turn()
      .flatMap(({ envelope }) => (envelope.kind === 'forwarded' ? [envelope.id] : []));
    expect(answers).toEqual([8]);
  });

  test('proposes a resent request only once while it is pending, so that a slow leader gets no extra work', () => {
    const solo = new Solo().completeHandshakes();
    const term = solo.lead();
    solo.deliver(3, { kind: 'forward', id: 7, request: SET });
    solo.turn();
    solo.deliver(3, { kind: 'forward', id: 7, request: SET }, { kind: 'forward', id: 7, request: SET });
    solo.turn();
    expect(solo.node.status().raft.last.index).toBe(2);
    solo.deliverRaft(2, { kind: 'appendReply', term, match: 2, round: 0 });
    const answers = solo.turn().filter(({ envelope }) => envelope.kind === 'forwarded');
    expect(answers).toMatchObject([{ to: 3, envelope: { id: 7, reply: { kind: 'done', index: 2 } } }]);
    // The response may be lost in transit.
    solo.deliver(3, { kind: 'forward', id: 7, request: SET });
    solo.turn();
    expect(solo.node.status().raft.last.index).toBe(3);
  });

  test('does not mistake a reply to its earlier boot for a reply to a current request', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 1 });
    network.runUntilElected();
    network.run(network.nowMs + 200);
    const leader = network.leader?.id ?? 0;
    const other = leader === 1 ? 2 : 1;
    const { messages } = network;
    messages.startHolding(
      ({ from, to, envelope }) => from === leader && to === other && envelope.kind === 'forwarded',
    );
    const first = network.submit(other, SET);
    expect(network.runUntil(() => messages.heldMessages.length === 1, 1000)).toBe(true);
    network.crash(other);
    expect(first.outcome).toBe('lost');
    network.start(other);
    network.run(network.nowMs + 200);
    // The request that is forwarded now is lost, and the leader's late reply to the old one arrives.
    network.link(other, leader, { isCut: true });
    const second = network.submit(other, set('second'));
    network.run(network.nowMs + 10);
    messages.release();
    network.run(network.nowMs + 10);
    expect(second.outcome).toBeUndefined();
  });
});

function set(text: string): Request {
  return createWriteRequest(createPut('k', text));
}

describe('a cluster on slow links', () => {
  test.each([1, 2, 3])(
    'holds no election while clients write, at up to 40 ms each way: seed %i',
    makeLongWhere(/seed [23]/),
    (seed) => {
      const network = new NodeNetwork({ nodes: 3, seed });
      network.runUntilElected();
      for (const from of [1, 2, 3])
        for (const to of [1, 2, 3]) if (from !== to) network.link(from, to, { jitterMs: 40 });
      const roles: string[] = [];
      network.run(network.nowMs + 1000);
      network.afterTurn = (host) => {
        const { id } = host;
        for (const { kind, text } of host.takeEvents()) if (kind === 'role') roles.push(`n${id}: ${text}`);
      };
      for (const host of network.hosts) host.takeEvents();
      for (let i = 0; i < 500; i++) {
        const request: Request = createWriteRequest(createPut('k', `${i}`));
        expect(network.ask((i % 3) + 1, request)).toMatchObject({ kind: 'done' });
      }
      expect(roles).toEqual([]);
    },
  );
});

describe('a cluster whose leader loses its disk', () => {
  test('continues without that node, informs its clients, and accepts it again after a restart', () => {
    const network = new NodeNetwork({ nodes: 3, seed: 9 });
    network.runUntilElected();
    const failed = network.leader?.id ?? 0;
    const other = failed === 1 ? 2 : 1;
    expect(network.ask(failed, set('before')).kind).toBe('done');
    network.host(failed).fs.intercept = (call) =>
      call.kind === 'sync' ? { kind: 'dropPages', errno: 'EIO' } : undefined;
    expect(network.ask(failed, set('during'))).toMatchObject({ kind: 'error', code: 'unknown' });
    expect(network.ask(failed, set('after'))).toMatchObject({ kind: 'error', code: 'storage_failed' });
    expect(network.host(failed).running.status()).toMatchObject({
      storage: 'failed',
      raft: { role: 'follower' },
    });
    const isReplaced = (): boolean => network.leader !== undefined && network.leader.id !== failed;
    expect(network.runUntil(isReplaced, 5000)).toBe(true);
    expect(network.ask(other, set('again')).kind).toBe('done');
    network.host(failed).fs.intercept = undefined;
    network.run(network.nowMs + 3000);
    expect(network.host(failed).running.status().storage).toBe('failed');
    network.cutPower(failed, 'worst');
    expect(network.start(failed)).toBe(true);
    const isBack = (): boolean =>
      network.host(failed).running.status().raft.applied ===
      network.host(other).running.status().raft.applied;
    expect(network.runUntil(isBack, 5000)).toBe(true);
    expect(extractValue(network.ask(failed, createGetRequest('k')))).toBe('again');
  });
});

describe('Node whose leader has not accepted its hello', () => {
  test('holds a write back until the handshake is complete, since the leader would drop it', () => {
    const solo = new Solo();
    solo.deliver(2, { ...createHello(2), greeted: 0, settled: false });
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1 });
    solo.turn();
    solo.ask(createWriteRequest(createPut('a', '1')));
    const forwards = (): number =>
      withoutHandshakes(solo.turn(50)).filter(({ kind }) => kind === 'forward').length;
    expect(forwards()).toBe(0);
    solo.deliver(2, createHello(2));
    expect(forwards()).toBe(1);
  });
});

describe('Node that is quiesced, and whose leader may be dead', () => {
  test.each([
    ['holds back', { ...createHello(2), greeted: 0, settled: false }],
    ['forwards only once', createHello(2)],
  ])('wakes for a write that it %s', (_, hello) => {
    const solo = new Solo();
    solo.deliver(2, hello);
    solo.deliver(3, createHello(3));
    solo.deliverRaft(2, { kind: 'heartbeat', term: 1, commit: 0, round: 1, quiesce: true });
    solo.turn();
    solo.turn(10_000);
    expect(solo.node.status().raft).toMatchObject({ role: 'follower', leader: 2 });
    solo.ask(createWriteRequest(createPut('a', '1')));
    for (let i = 0; i < 18; i++) solo.turn(50);
    expect(solo.node.status().raft.role).toBe('preCandidate');
  });
});

describe('Node that leads and commits slowly', () => {
  test('proposes the revocation of an expired lease only once, however long the commit takes', () => {
    const solo = new Solo().completeHandshakes();
    const term = solo.lead();
    const { raft } = solo.node.status();
    const last = (): number => solo.node.status().raft.last.index;
    const acknowledge = (match: number): void =>
      solo.deliverRaft(2, { kind: 'appendReply', term, match, round: 0 });
    acknowledge(raft.last.index);
    for (let i = 0; i < 100; i++)
      solo.ask(createWriteRequest(createPut(`k${i}`, '', encodeKeyLeaseTtl(1000))));
    solo.turn();
    const written = last();
    acknowledge(written);
    // The follower stays in touch for ten seconds, and acknowledges no further entry.
    for (let i = 0; i < 200; i++)
      for (const { to, envelope } of solo.turn(50))
        if (to === 2 && envelope.kind === 'raft' && envelope.message.kind === 'heartbeat')
          solo.deliverRaft(2, { kind: 'heartbeatReply', term, round: envelope.message.round });
    expect(solo.node.status()).toMatchObject({ keys: 100, raft: { role: 'leader' } });
    // Besides the revocations, the leader logs the lease clock.
    expect(last() - written).toBeGreaterThanOrEqual(100);
    expect(last() - written).toBeLessThan(150);
    acknowledge(last());
    solo.turn();
    expect(solo.node.status().keys).toBe(0);
  });
});

describe('Node that adds a former member again', () => {
  test('does not count a late acknowledgement of its former disk, in that turn or a later one', () => {
    const solo = new Solo().completeHandshakes();
    const term = solo.lead();
    const late = { kind: 'appendReply', term, match: 1, round: 0 } as const;
    solo.deliverRaft(2, late);
    solo.deliver(4, { ...createHello(4), founders: [] });
    solo.turn();
    expect(solo.node.isAccepted(4)).toBe(true);
    solo.ask({ kind: 'changeMembers', changes: [{ kind: 'addLearner', node: 4, address: '' }] });
    for (let turn = 0; turn < 2; turn++) {
      solo.deliverRaft(4, late);
      solo.turn();
      expect(solo.node.status().raft.peers.find(({ id }) => id === 4)).toMatchObject({ match: 0 });
    }
  });
});
