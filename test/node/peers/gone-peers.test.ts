/** Checks that whatever a node holds against another process ends when that process is gone. */

import { describe, expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { EnvelopeOf, Reply } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { SoloNode, createHello } from '../solo.ts';

/** A description, and the fields in which a hello differs from a valid one. */
type WrongHello = readonly [string, Partial<EnvelopeOf<'hello'>>];

const ADDRESS = 'host:4';
/** The hellos for which a node is refused, whether it is a member or not. */
const WRONG_HELLOS: readonly WrongHello[] = [
  ['another engine', { engine: 'lsm' }],
  ['another cluster', { cluster: 'other' }],
  ['other initial members', { initialMembers: [1, 2, 4] }],
  ['a restored directory', { restoreId: 'restore' }],
];
const REJECTION = {
  kind: 'rejection',
  lostVoters: [],
  why: 'otherCluster',
  reason: 'it is wrong',
  configIndex: 0,
} as const;

/** Starts the only voter of a cluster that holds some data. */
function startLeader(): SoloNode {
  const leader = new SoloNode({ voters: [1], memoryBytesMax: 2 ** 24 });
  leader.runTurns(10_000);
  leader.submit(createWriteRequest(createPut('key', 'value')));
  leader.runTurns();
  return leader;
}

function addLearner(leader: SoloNode): Reply | undefined {
  const replies = leader.submit({
    kind: 'changeMembers',
    changes: [{ kind: 'addLearner', node: 4, address: ADDRESS }],
  });
  leader.runTurns();
  return replies[0];
}

function listProblems(solo: SoloNode): string {
  solo.runTurns();
  return solo.node.status().problems.join('\n');
}

describe.each(['onGone', 'onRefused'] as const)('after %s', (report) => {
  test.each<WrongHello>([
    ...WRONG_HELLOS,
    ['a small memory quota', { memoryBytesMax: 1 }],
    ['its client port at that address', { clientAddress: ADDRESS }],
  ])('a node that had %s can be added', (_, fields) => {
    const leader = startLeader();
    leader.deliver(4, { ...createHello(4), initialMembers: [], ...fields });
    leader.runTurns();
    expect(addLearner(leader)).toMatchObject({ code: 'bad_request' });

    leader.node[report](4);
    expect(listProblems(leader)).toBe('');
    expect(addLearner(leader)).toMatchObject({ kind: 'ok' });
  });

  test.each<WrongHello>([...WRONG_HELLOS, ['lost its disk', { initialMembers: [] }]])(
    'a member that had %s is no longer listed, until it returns',
    (_, fields) => {
      const solo = new SoloNode();
      const messages = [
        { ...createHello(2), ...fields },
        { ...REJECTION, runId: solo.node.runId },
      ];
      solo.deliver(2, ...messages);
      expect(listProblems(solo)).toMatch(/refuses n2.*\n.*refused by n2/);

      // The last messages of a process may still wait for their turn when its end is reported.
      solo.deliver(2, ...messages);
      solo.node[report](2);
      expect(listProblems(solo)).toBe('');

      solo.node[report](2);
      solo.node.onConnected(2);
      solo.deliver(2, ...messages);
      expect(listProblems(solo)).toMatch(/refuses n2/);
    },
  );

  test('a node that an accepted member has refused stays refused', () => {
    const solo = new SoloNode().completeHandshakes();
    solo.deliver(2, { ...REJECTION, runId: solo.node.runId });
    solo.node[report](2);
    expect(listProblems(solo)).toBe('It is refused by n2: it is wrong');
  });
});
