/** Checks when a rejection for lost data counts, what it forbids, when it ends, and which remedy it names. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { EnvelopeOf } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { writeRefusals } from '../../../src/node/peers/refusal-file.ts';
import { makeEntry } from '../../../src/raft/entry.ts';
import { bootstrapConfig, encodeConfig } from '../../../src/raft/membership.ts';
import { NodeNetwork } from '../../support/node-network.ts';
import { SoloNode, createHello, createPutEntries } from '../solo.ts';
import { listProblems } from './restored-cluster.ts';

type Hello = EnvelopeOf<'hello'>;
type Rejection = EnvelopeOf<'rejection'>;
type Step = readonly [string, (solo: SoloNode) => void];

/** The hello of n4, which was added at index 2, and has not accepted n1. */
const HELLO: Hello = { ...createHello(4), initialMembers: [], addedAtIndex: 2, acceptedRunId: 0 };

/** Lets the leader n2 send a configuration as the next entry. */
function appendConfig(solo: SoloNode, voters: readonly number[], added: [number, number][], isCommitted = true): void {
  const prev = solo.node.status().raft.last;
  const index = prev.index + 1;
  const payload = encodeConfig({ ...bootstrapConfig(voters), addedAtIndex: new Map(added) });
  const entries = [makeEntry({ term: 1, index, kind: 'config', payload })];
  solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries, commit: isCommitted ? index : prev.index, round: 1 });
  solo.runTurns();
}

/** Starts n1 as a follower that has a key, and that has met n4 on an earlier connection. */
function startFollower(): SoloNode {
  const solo = new SoloNode().completeHandshakes();
  const prev = { index: 0, term: 0 };
  solo.deliverRaft(2, { kind: 'append', term: 1, prev, entries: createPutEntries(1, 1, 1), commit: 1, round: 1 });
  solo.runTurns();

  appendConfig(solo, [1, 2, 3, 4], [[4, 2]]);
  solo.deliver(4, HELLO);
  solo.runTurns();
  solo.node.onConnected(4);
  return solo;
}

function createRejection(solo: SoloNode, why: Rejection['why'], configIndex = 2): Rejection {
  return { kind: 'rejection', why, reason: why, configIndex, runId: solo.node.runId, lostVoters: [] };
}

/** Lets n4 connect from an empty folder, which accepts n1. */
function meetStandIn(solo: SoloNode): void {
  solo.deliver(4, {
    ...HELLO,
    dataDirectoryId: 'empty',
    addedAtIndex: 0,
    isLogEmpty: true,
    acceptedRunId: solo.node.runId,
  });
  solo.runTurns();
}

function observe(solo: SoloNode): { isRefused: boolean; votes: boolean } {
  solo.runTurns();
  solo.runTurns(60_000);
  solo.deliverRaft(3, { kind: 'vote', term: 9, isPreVote: false, last: { index: 99, term: 8 } });
  solo.runTurns();
  const { local, raft } = solo.node.localStatus();
  return { isRefused: local.isRefused, votes: raft.vote === 3 };
}

function restart({ fs }: SoloNode, seed: number): SoloNode {
  return new SoloNode({ fs: fs.copy(), seed }).completeHandshakes();
}

const REFUSED = { isRefused: true, votes: false };
const FREE = { isRefused: false, votes: true };

describe.each(['oldCopy', 'wiped'] as const)('a rejection (%s)', (why) => {
  function startRefused(): SoloNode {
    const solo = startFollower();
    // A node with a log is on a new directory for a peer that has since seen it being replaced.
    solo.deliver(4, createRejection(solo, why), { ...HELLO, receiverMembershipIndex: why === 'wiped' ? 1 : 0 });
    solo.runTurns();
    return solo;
  }

  describe.each([false, true])('at a restart (restarted before: %s)', (hasRestarted) => {
    const start = (): SoloNode => (hasRestarted ? restart(startRefused(), 2) : startRefused());

    test('holds while the peer is down', () => {
      expect(observe(restart(start(), 3))).toEqual(REFUSED);
    });

    test('holds if the peer comes back on an empty folder, and ends at the word of its own directory', () => {
      const solo = start();
      meetStandIn(solo);
      expect(solo.node.status().problems.join()).toContain('--forget-refusals');
      expect(observe(restart(solo, 3))).toEqual(REFUSED);

      solo.node.onConnected(4);
      solo.deliver(4, { ...HELLO, acceptedRunId: solo.node.runId });
      expect(observe(solo)).toEqual(FREE);
    });

    test.each<Step>([
      ['the peer has accepted the node', (solo) => solo.deliver(4, { ...HELLO, acceptedRunId: solo.node.runId })],
      ['the node has committed the removal of the peer', (solo) => appendConfig(solo, [1, 2, 3], [])],
    ])('does not return if %s', (_, step) => {
      const solo = start();
      step(solo);
      solo.runTurns();
      const restarted = restart(solo, 3);
      expect(observe(restarted)).toEqual(FREE);
      expect(solo.fs.exists('data/refusals.json')).toBe(false);
    });
  });

  test.each<Step>([
    ['a day passes', (solo) => solo.runTurns(86_400_000)],
    ['the peer reconnects', (solo) => solo.node.onConnected(4)],
    ['the peer ends', (solo) => solo.node.onRefused(4)],
    ['an empty folder of the peer accepts the node', meetStandIn],
    [
      'an old copy of the peer accepts the node',
      (solo) => {
        const bootIds = [{ bootCount: 1, progressCounter: 0, runId: 6 }];
        solo.node.onConnected(4);
        solo.deliver(4, { ...HELLO, bootIds, acceptedRunId: solo.node.runId });
      },
    ],
    ['another peer accepts the node', (solo) => solo.deliver(3, createHello(3))],
    ['the removal of the peer is not committed', (solo) => appendConfig(solo, [1, 2, 3], [], false)],
    [
      'the peer removes the node, and reconnects',
      (solo) => {
        solo.deliver(4, createRejection(solo, 'removed'), { ...HELLO, acceptedRunId: solo.node.runId });
        solo.runTurns();
        solo.node.onConnected(4);
      },
    ],
    [
      'the peer returns with wrong options',
      (solo) => {
        solo.node.onConnected(4);
        solo.deliver(4, createRejection(solo, 'otherCluster'), { ...HELLO, cluster: 'other' });
      },
    ],
    [
      'the peer repeats it on a new connection, and ends before its hello',
      (solo) => {
        solo.node.onConnected(4);
        solo.deliver(4, createRejection(solo, why));
        solo.node.onGone(4);
      },
    ],
    [
      'the node commits an older removal of the peer, and meets many strangers',
      (solo) => {
        solo.deliver(4, createRejection(solo, why, 50));
        appendConfig(solo, [1, 2, 3], []);
        for (let id = 100; id < 200; id++) solo.node.onConnected(id);
      },
    ],
  ])('holds if %s', (_, step) => {
    const solo = startRefused();
    step(solo);
    expect(observe(solo)).toEqual(REFUSED);
  });

  test.each<Step>([
    ['the peer accepts the node', (solo) => solo.deliver(4, { ...HELLO, acceptedRunId: solo.node.runId })],
    [
      'the node is added again',
      (solo) =>
        appendConfig(
          solo,
          [1, 2, 3, 4],
          [
            [1, 3],
            [4, 2],
          ],
        ),
    ],
    [
      'the node sees that the peer was replaced, but not its removal',
      (solo) => appendConfig(solo, [1, 2, 3, 4], [[4, 3]]),
    ],
    [
      'the node commits the removal of the peer, even if that runs on',
      (solo) => {
        appendConfig(solo, [1, 2, 3], []);
        solo.deliver(4, HELLO, createRejection(solo, why));
      },
    ],
  ])('ends if %s', (_, step) => {
    const solo = startRefused();
    step(solo);
    expect(observe(solo)).toEqual(FREE);
    expect(solo.node.status().problems).toEqual([]);
  });

  test('keeps the node from taking over the leadership', () => {
    const solo = startRefused();
    solo.deliverRaft(2, { kind: 'timeoutNow', term: 1, round: 1 });
    solo.runTurns();
    expect(solo.node.status().raft).toMatchObject({ role: 'follower', term: 1 });
  });

  test('that an acceptance has overtaken makes the node ask again', () => {
    const solo = startFollower();
    solo.deliver(4, { ...HELLO, acceptedRunId: solo.node.runId }, createRejection(solo, why));
    expect(solo.runTurns()).toContainEqual({ to: 4, envelope: expect.objectContaining({ isConfirmed: false }) });
  });

  test('does not count if the peer was accepted only on other connections', () => {
    const solo = startFollower();
    solo.deliver(4, createRejection(solo, why));
    solo.runTurns();
    solo.node.onConnected(4);
    solo.deliver(4, HELLO);
    expect(observe(solo)).toEqual(FREE);
  });
});

describe.each([2, 50])('a member on a disk of an earlier cluster, which added it at index %i,', (addedAtIndex) => {
  const hello = { ...HELLO, dataDirectoryId: 'earlier', addedAtIndex };

  test.each([true, false])('is not obeyed (its hello comes first: %s)', (isHelloFirst) => {
    const solo = startFollower();
    const messages = [hello, createRejection(solo, 'wiped', 60)];
    solo.deliver(4, ...(isHelloFirst ? messages : messages.toReversed()));
    expect(observe(solo)).toEqual(FREE);
  });

  test('is not obeyed after its removal either', () => {
    const solo = startFollower();
    solo.deliver(4, createRejection(solo, 'wiped', 60), hello);
    appendConfig(solo, [1, 2, 3], []);
    solo.deliver(4, hello, createRejection(solo, 'wiped', 60));
    expect(observe(solo)).toEqual(FREE);
    expect(solo.node.status().problems.join()).toContain('stop n4 for good');
  });
});

test.each([true, false])('a node whose directory a peer calls new votes only if it has a log (%s)', (hasLog) => {
  const solo = hasLog ? startFollower() : new SoloNode().completeHandshakes();
  solo.deliver(4, HELLO, createRejection(solo, 'wiped'));
  expect(observe(solo)).toEqual({ isRefused: true, votes: hasLog });
});

test('a saved refusal that names no directory ends only at the word of one that has data', () => {
  const { fs } = startFollower();
  const hello = { addedAtIndex: 4, receiverMembershipIndex: 0 };
  writeRefusals(fs, 'data', [{ by: 5, why: 'oldCopy', reason: 'old', configIndex: 4, lostVoters: [], hello }]);
  const solo = new SoloNode({ fs: fs.copy(), seed: 2 }).completeHandshakes();
  const acceptance = { ...HELLO, acceptedRunId: solo.node.runId };

  solo.deliver(5, { ...acceptance, addedAtIndex: 0, isLogEmpty: true });
  expect(observe(solo)).toEqual(REFUSED);
  solo.deliver(5, { ...acceptance, addedAtIndex: 4 });
  expect(observe(solo)).toEqual(FREE);
});

test('the ignored rejection of a removed node stays ignored when its id is added again', () => {
  const solo = startFollower();
  solo.deliver(5, { ...HELLO, addedAtIndex: 0 }, createRejection(solo, 'oldCopy', 0));
  appendConfig(solo, [1, 2, 3, 5], [[5, 3]]);
  expect(observe(solo)).toEqual(FREE);
});

test('an old copy obeys a member that was replaced after the copy was made', () => {
  const solo = startFollower();
  solo.deliver(4, { ...HELLO, dataDirectoryId: 'newer', addedAtIndex: 50 }, createRejection(solo, 'oldCopy', 60));
  expect(observe(solo)).toEqual(REFUSED);
});

describe('the failure of a peer', () => {
  const alarm = { kind: 'alarm', reason: 'its disk failed', runId: 7 } as const;
  const bootIds = [...HELLO.bootIds, { bootCount: 2, progressCounter: 0, runId: 8 }];

  test.each<Step>([
    ['its removal', (solo) => appendConfig(solo, [1, 2, 3], [])],
    ['its restart, even if the alarm arrives again', (solo) => solo.deliver(4, { ...HELLO, bootIds }, alarm)],
    ['its start on a new disk', (solo) => solo.deliver(4, { ...HELLO, bootIds, dataDirectoryId: 'new' })],
  ])('is no longer a problem after %s', (_, step) => {
    const solo = startFollower();
    solo.deliver(4, HELLO, alarm);
    solo.runTurns();
    expect(solo.node.status().problems).toEqual(['n4 has stopped: its disk failed']);

    step(solo);
    solo.runTurns();
    expect(solo.node.status().problems.join()).not.toContain('has stopped');
  });
});

describe('the status', () => {
  test('says what to do about a stray only if the refusing node is no known member', () => {
    const solo = startFollower();
    for (const id of [4, 5]) solo.deliver(id, HELLO, createRejection(solo, 'oldCopy'));
    solo.runTurns();
    expect(solo.node.status().problems.filter((problem) => problem.includes('for good'))).toEqual([
      expect.stringMatching(
        /has forgotten it.* if n5 was removed.* stop n5 for good, keep its directory .*, and restart/,
      ),
    ]);
  });

  test.each([
    ['restoreBackup', 'restoreBackup'],
    ['restoreBackup', 'wipe'],
    ['wipe', 'wipe'],
  ] as const)('advises a removal only while a majority is left (%s, %s)', (firstLoss, secondLoss) => {
    const cluster = new NodeNetwork({ nodes: 3, seed: 1 });
    cluster.submitAndWait(cluster.runUntilElected().id, createWriteRequest(createPut('a', '1')));
    const restartAfter = (id: number, action: 'backUp' | 'restoreBackup' | 'wipe'): void => {
      cluster.crash(id);
      cluster[action](id);
      cluster.start(id);
      cluster.run(cluster.nowMs + 2000);
    };
    for (const id of [1, 2]) restartAfter(id, 'backUp');

    restartAfter(1, firstLoss);
    for (const id of [1, 2, 3]) expect(listProblems(cluster, id)).toContain('member remove 1');

    restartAfter(2, secondLoss);
    for (const id of [1, 2, 3]) {
      expect(listProblems(cluster, id)).not.toContain('member remove');
      expect(listProblems(cluster, id)).toMatch(
        /start n1 n2 on their newest dir.* backup.* stop n3, keep its directory, restart n1 n2/,
      );
    }
  });
});
