/** Tests what a rejection by n2 does to n1, and when n1 replaces or forgets it. */

import { describe, expect, test } from 'vitest';
import type { EnvelopeOf, RejectionCause } from '../../../src/net/protocol.ts';
import type { OwnState } from '../../../src/node/peers/check-hello.ts';
import { Handshake, type HandshakeState, type Peer } from '../../../src/node/peers/peer.ts';
import {
  REJECTION_EFFECTS,
  ReceivedRejections,
  type RejectionEffect,
} from '../../../src/node/peers/received-rejections.ts';
import { bootstrapConfig } from '../../../src/raft/membership.ts';
import { readPage } from '../../support/readme.ts';

/** The index of the configuration that n2 has when it rejects n1. */
const INDEX = 10;
const SHARED_STATE = {
  cluster: 'test',
  initialMembers: [1, 2, 3],
  addedAtIndex: 0,
  engine: 'memory',
  restoreId: '',
  isLogEmpty: false,
  isReceiverAdded: false,
} as const;
const OWN_STATE: OwnState = {
  ...SHARED_STATE,
  id: 1,
  config: bootstrapConfig([1, 2, 3]),
  configIndex: 0,
  isConfigCommitted: true,
};
const HELLO: EnvelopeOf<'hello'> = {
  ...SHARED_STATE,
  kind: 'hello',
  dataDirectoryId: 'two',
  bootIds: [],
  clientAddress: '',
  peerAddress: '',
  acceptedRunId: 0,
  isConfirmed: false,
  receiverMembershipIndex: 0,
};

/** By default, n2 is a trusted initial member, and says that n1 runs on an old copy. */
interface Situation {
  readonly why?: RejectionCause;
  readonly state?: HandshakeState;
  readonly connection?: 'replaced' | 'gone';
  readonly sender?: Partial<Peer>;
  readonly own?: Partial<OwnState>;
}

function createHandshake(state: HandshakeState): Handshake {
  return Object.assign(new Handshake(50, true), { state });
}

function createRejection(why: RejectionCause, reason: string = why): EnvelopeOf<'rejection'> {
  return { kind: 'rejection', why, reason, configIndex: INDEX, runId: 1, lostVoters: reason === 'new' ? [1, 3] : [] };
}

function receive({ why = 'oldCopy', state = 'trusted', connection, sender, own }: Situation) {
  const handshake = Object.assign(createHandshake(state), { isGone: connection === 'gone' });
  const peer: Peer = {
    addedAtIndex: 0,
    handshake: connection === 'replaced' ? createHandshake('trusted') : handshake,
    hello: HELLO,
    knowsOurBootId: false,
    isRestored: false,
    hasLostData: false,
    ...sender,
  };
  const ownState = { ...OWN_STATE, ...own };
  const rejections = new ReceivedRejections(new Map([[2, peer]]), () => ownState);
  const hasEffect = rejections.record(2, createRejection(why), handshake);
  return { rejections, ownState, hasEffect };
}

const IS_EMPTY = { own: { isLogEmpty: true } };
const IS_AHEAD = { own: { configIndex: INDEX + 1 } };
const RESTORED = { why: 'otherRestore', state: 'rejected', sender: { isRestored: true } } as const;
const NON_MEMBER = { addedAtIndex: undefined };
const ADDED_STRANGER = { ...NON_MEMBER, hello: { ...HELLO, addedAtIndex: 5 } };

const SITUATIONS: Readonly<Record<RejectionEffect, Readonly<Record<string, Situation>>>> = {
  blocksVote: {
    'n1 is an old copy': {},
    'the connection was replaced': { connection: 'replaced' },
    'n2 is gone': { connection: 'gone' },
    'n1 is called new, and has no log': { why: 'wiped', ...IS_EMPTY },
    'n1 is called new, and was replaced': { why: 'wiped', sender: { hello: { ...HELLO, receiverMembershipIndex: 5 } } },
    'n2 knows of the addition of n1': { own: { addedAtIndex: INDEX } },
    'n2 was removed only before': { sender: { removedAtIndex: INDEX - 1 } },
    'n1 has a later snapshot': IS_AHEAD,
    'n2 may be a member that n1 has forgotten': { sender: ADDED_STRANGER, ...IS_AHEAD },
  },
  outlastsConnection: {
    'n1 is called new, but has a log': { why: 'wiped' },
    'that connection was replaced': { why: 'wiped', connection: 'replaced' },
  },
  blocksCampaign: {
    'n1 was removed': { why: 'removed' },
    'n1 was removed, and n2 is gone': { why: 'removed', connection: 'gone' },
    'n2 was restored, and n1 is empty': { ...RESTORED, ...IS_EMPTY },
  },
  showsInStatus: {
    'the hello of n2 has not arrived': { state: 'unchecked' },
    'n1 rejects n2 too': { state: 'rejected', why: 'wiped', ...IS_EMPTY },
    'n2 seems to be on a wrong disk': { state: 'acceptedButDistrusted' },
    'a restore id has yet to be adopted': { state: 'awaitingAdoption' },
    'n2 was restored, but n1 has a log': RESTORED,
    'n2 was restored, but is no member': { ...RESTORED, ...IS_EMPTY, sender: { ...NON_MEMBER, isRestored: true } },
  },
  blocksEmptyStore: {
    'an earlier connection has brought a removal': { why: 'removed', connection: 'replaced' },
    'n2 is trusted only on a later connection': { why: 'wiped', state: 'rejected', connection: 'replaced' },
    'n2 was not trusted, and is gone': { why: 'wiped', state: 'rejected', connection: 'gone' },
  },
  none: {
    'n1 was added since': { why: 'wiped', own: { addedAtIndex: INDEX + 1 } },
    'n1 has committed the removal of n2': { sender: { removedAtIndex: INDEX } },
    'n2 is a former initial member that is behind': { sender: NON_MEMBER, ...IS_AHEAD },
    'a stranger that is behind claims a removal': { why: 'removed', sender: ADDED_STRANGER, ...IS_AHEAD },
  },
};

describe.each(REJECTION_EFFECTS)('the effect is %s', (effect) => {
  test.each(Object.entries(SITUATIONS[effect]))('if %s', (_, situation) => {
    const { rejections, hasEffect } = receive(situation);
    const includedEffects = REJECTION_EFFECTS.slice(0, REJECTION_EFFECTS.indexOf(effect) + 1);
    expect(REJECTION_EFFECTS.filter((each) => rejections.has(each))).toEqual(includedEffects);
    expect(hasEffect).toBe(effect !== 'none');

    const isCalledWiped = situation.why === 'wiped';
    expect(rejections.obeyedText !== undefined).toBe(includedEffects.includes('blocksCampaign'));
    expect(rejections.wipedText !== undefined).toBe(isCalledWiped && effect !== 'none');
    expect(rejections.isCalledWipedBy(2)).toBe(isCalledWiped);
  });
});

test('the chapter lists the effects from the strongest to the weakest', () => {
  const [table = ''] = /^\| effect .*?\n\n/ms.exec(readPage('src/node/README.md')) ?? [];
  expect(table.match(/(?<=^\| `)\w+/gm)).toEqual(REJECTION_EFFECTS.toReversed());
});

test.each([
  ['oldCopy', 'wiped', 'trusted', 'outlastsConnection', 'new'],
  ['wiped', 'oldCopy', 'rejected', 'outlastsConnection', 'wiped'],
  ['oldCopy', 'oldCopy', 'rejected', 'blocksVote', 'new'],
  ['oldCopy', 'removed', 'trusted', 'blocksVote', 'new'],
  ['oldCopy', 'duplicate', 'trusted', 'blocksVote', 'oldCopy'],
  ['removed', 'duplicate', 'rejected', 'blocksEmptyStore', 'new'],
] as const)('after %s, %s by a peer that is %s leaves the effect %s', (first, second, state, effect, reason) => {
  const { rejections } = receive({ why: first });
  expect(rejections.record(2, createRejection(second, 'new'), createHandshake(state))).toBe(reason === 'new');
  expect(REJECTION_EFFECTS.findLast((each) => rejections.has(each))).toBe(effect);
  expect(rejections.find(2, effect)).toMatchObject(createRejection(reason === 'new' ? second : first, reason));
});

test.each(['oldCopy', 'removed'] as const)('an acceptance ends a rejection unless it is a removal: %s', (why) => {
  const { rejections } = receive({ why });
  rejections.onHello(2, HELLO, true, true);
  expect(rejections.has('blocksCampaign')).toBe(why === 'removed');
});

test.each(['trusted', 'rejected'] as const)('the acceptance of a rejected peer ends nothing, if it was %s', (state) => {
  const { rejections } = receive({ why: 'wiped', state });
  rejections.onHello(2, HELLO, false, true);
  expect(rejections.wipedText).toBeDefined();
});

describe.each(['forgetBefore', 'forgetIfOutdated'] as const)('%s()', (method) => {
  test.each([INDEX, INDEX + 1])('lets no outdated rejection come back, if n1 was added at %i', (addedAtIndex) => {
    const { rejections, ownState } = receive({ why: 'removed', connection: 'replaced', own: { addedAtIndex } });
    rejections[method](method === 'forgetBefore' ? addedAtIndex : 2);
    ownState.addedAtIndex = 0;
    expect(rejections.has('blocksEmptyStore')).toBe(addedAtIndex === INDEX);
  });
});
