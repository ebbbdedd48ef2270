/** Checks the verdict on a hello from n2 to n1, with one row for each situation. */

import { describe, expect, test } from 'vitest';
import type { EnvelopeOf, RejectionCause } from '../../../src/net/protocol.ts';
import {
  type HelloHooks,
  type OwnState,
  type Sender,
  type Verdict,
  checkDuplicateHello,
  checkHello,
} from '../../../src/node/peers/check-hello.ts';
import { SAFETY_HOOKS } from '../../../src/node/safety-hooks.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import { createHello } from '../solo.ts';

type Hello = EnvelopeOf<'hello'>;

/** How a situation differs from that of two initial members that have met before. */
interface Situation {
  readonly own?: Partial<OwnState>;
  readonly sender?: Partial<Sender>;
  readonly hello?: Partial<Hello>;
  readonly hooks?: Partial<HelloHooks>;
}

const BOOT = { bootCount: 2, progressCounter: 1, runId: 7 };
const EARLIER_BOOT = { bootCount: 1, progressCounter: 0, runId: 6 };
const NEXT_BOOT = { bootCount: 3, progressCounter: 0, runId: 8 };
const DIRECTORY = { addedAtIndex: 0, dataDirectoryId: 'n2', ...BOOT, clientAddress: 'b:1' };
const HELLO: Hello = { ...createHello(2), bootIds: [BOOT], clientAddress: 'b:1', isLogEmpty: false };
const SENDER: Sender = {
  id: 2,
  addedAtIndex: 0,
  isAccepted: false,
  directory: DIRECTORY,
  hasRunAsInitialMember: true,
  callsUsWiped: false,
};
const OWN: OwnState = {
  id: 1,
  cluster: 'test',
  initialMembers: [1, 2, 3],
  addedAtIndex: 0,
  engine: 'memory',
  restoreId: '',
  isLogEmpty: false,
  isReceiverAdded: false,
  config: bootstrapConfig([1, 2, 3]),
  configIndex: 0,
  isConfigCommitted: true,
};

const NEVER_MET = { directory: undefined, hasRunAsInitialMember: false };
const NON_MEMBER = { ...NEVER_MET, addedAtIndex: undefined };
const ADDED_AT_9 = { ...NEVER_MET, addedAtIndex: 9 };
const WITHOUT_N2 = { config: bootstrapConfig([1, 3]), configIndex: 5 };
const JOINING = { initialMembers: [], isLogEmpty: true };
const RESTORED = { restoreId: 'r' };

const ACCEPT: Verdict = { kind: 'accept', directory: undefined };
const AWAIT_ADOPTION: Verdict = { kind: 'awaitAdoption', directory: undefined };

function reject(why: RejectionCause): Verdict {
  return { kind: 'reject', why };
}

function record(changes: Partial<typeof DIRECTORY>): Verdict {
  return { kind: 'accept', directory: { ...DIRECTORY, ...changes } };
}

function createArguments({ own, sender, hello }: Situation): [OwnState, Sender, Hello] {
  return [
    { ...OWN, ...own },
    { ...SENDER, ...sender },
    { ...HELLO, ...hello },
  ];
}

describe('the verdict on a hello', () => {
  test.each<[string, Situation, Verdict]>([
    ['a known member', {}, ACCEPT],
    ['a member at first contact', { sender: NEVER_MET }, record({})],
    ['a restarted member', { hello: { bootIds: [BOOT, NEXT_BOOT] } }, record(NEXT_BOOT)],
    ['a higher counter', { hello: { bootIds: [{ ...BOOT, progressCounter: 2 }] } }, record({ progressCounter: 2 })],
    ['a new client address', { hello: { clientAddress: 'b:2' } }, record({ clientAddress: 'b:2' })],
    ['a client port that is not open yet', { hello: { clientAddress: '' } }, ACCEPT],

    ['the id of the receiver', { sender: { id: 1 } }, reject('self')],
    ['another cluster', { hello: { cluster: 'other' } }, reject('otherCluster')],
    ['other initial members', { hello: { initialMembers: [1, 2, 4] } }, reject('otherMembers')],
    ['a receiver that was added later', { own: { initialMembers: [] } }, ACCEPT],
    ['another engine', { hello: { engine: 'lsm' } }, reject('otherEngine')],

    ['a new directory', { hello: { dataDirectoryId: 'new' } }, reject('wiped')],
    [
      'a new directory on an accepted connection',
      { sender: { isAccepted: true }, hello: { dataDirectoryId: 'new', bootIds: [EARLIER_BOOT] } },
      reject('wiped'),
    ],
    ['a wiped initial voter at first contact', { sender: NEVER_MET, hello: JOINING }, reject('wiped')],
    ['a wiped added voter at first contact', { sender: ADDED_AT_9, hello: JOINING }, reject('wiped')],
    ['an old copy', { hello: { bootIds: [EARLIER_BOOT] } }, reject('oldCopy')],
    ['a copy from the same boot', { hello: { bootIds: [{ ...BOOT, progressCounter: 0 }] } }, reject('oldCopy')],
    ['a late hello', { sender: { isAccepted: true }, hello: { bootIds: [EARLIER_BOOT] } }, { kind: 'ignore' }],
    [
      'a new directory, if a mutant ignores its id',
      { hello: { dataDirectoryId: 'new' }, hooks: { isSameDirectory: () => true } },
      ACCEPT,
    ],
    [
      'an old copy, if a mutant ignores boot ids',
      { hello: { bootIds: [EARLIER_BOOT] }, hooks: { containsBootId: () => true } },
      record(EARLIER_BOOT),
    ],

    ['a node that waits to be added', { own: WITHOUT_N2, sender: NON_MEMBER, hello: JOINING }, ACCEPT],
    ['a new non-voter', { own: WITHOUT_N2, sender: ADDED_AT_9, hello: JOINING }, record({ addedAtIndex: 9 })],
    ['the former directory of a member that was added again', { own: WITHOUT_N2, sender: ADDED_AT_9 }, ACCEPT],
    [
      'an addition that the receiver has missed',
      { hello: { addedAtIndex: 9, dataDirectoryId: 'new', bootIds: [NEXT_BOOT] } },
      ACCEPT,
    ],
    ['a removed member', { own: WITHOUT_N2, sender: NON_MEMBER }, { kind: 'acceptRemoved', why: 'removed' }],
    ['an uncommitted removal', { own: { ...WITHOUT_N2, isConfigCommitted: false }, sender: NON_MEMBER }, ACCEPT],
    ['a member of a newer configuration', { own: WITHOUT_N2, sender: NON_MEMBER, hello: { addedAtIndex: 9 } }, ACCEPT],
    ['a receiver that knows no members', { own: { config: bootstrapConfig([]) }, sender: NON_MEMBER }, ACCEPT],

    ['the same restore', { own: RESTORED, hello: RESTORED }, ACCEPT],
    ['separate restores', { own: RESTORED, hello: { restoreId: 's' } }, reject('otherRestore')],
    ['a restored node of another cluster', { hello: { ...RESTORED, cluster: 'other' } }, reject('otherRestore')],
    [
      'a restored sender and an empty initial member',
      { own: { isLogEmpty: true }, hello: RESTORED },
      reject('otherRestore'),
    ],
    [
      'an initial member that was left out of a restore',
      { own: RESTORED, sender: NEVER_MET, hello: { isLogEmpty: true } },
      reject('otherRestore'),
    ],
    ['a wiped member of a restored cluster', { own: RESTORED, hello: { isLogEmpty: true } }, reject('wiped')],
    [
      'such a member that names another cluster',
      { own: RESTORED, hello: { isLogEmpty: true, cluster: 'other' } },
      reject('wipedInOtherCluster'),
    ],
    ['a node that joins a restored cluster', { own: RESTORED, sender: NON_MEMBER, hello: JOINING }, AWAIT_ADOPTION],
    ['a restored cluster that has not added the receiver', { own: JOINING, hello: RESTORED }, AWAIT_ADOPTION],
    [
      'a restored cluster that has added the receiver',
      { own: { isLogEmpty: true }, sender: NEVER_MET, hello: { ...RESTORED, isReceiverAdded: true } },
      { kind: 'adoptRestoreId', directory: DIRECTORY },
    ],
  ])('%s', (_name, situation, verdict) => {
    expect(checkHello(...createArguments(situation), { ...SAFETY_HOOKS, ...situation.hooks })).toEqual(verdict);
  });
});

describe('the hello of a second process with the id of a running peer', () => {
  test.each<[string, Situation, RejectionCause | undefined]>([
    ['the same cluster', { hello: RESTORED }, undefined],
    ['another cluster', { own: RESTORED, hello: { cluster: 'other' } }, 'otherCluster'],
    ['a restored directory of another cluster', { hello: { ...RESTORED, cluster: 'other' } }, 'otherRestore'],
  ])('%s', (_name, situation, why) => {
    expect(checkDuplicateHello(...createArguments(situation))).toBe(why);
  });
});
