/**
 * The first ten seconds: a cluster under load, and three ways to disturb it. Then the same run with one rule of Raft switched
 * off.
 */
import type { Offered, Position } from './lesson.ts';

/** A client writes twenty times a second, and has its first "ok" when the position begins. */
const AT_WORK = {
  nodes: 5,
  seed: 27,
  eager: [3, 2],
  before: ['run until leader n3', 'load on', 'run 100ms'],
  isRunning: true,
  goals: ['broken promise'],
} as const;

const EXPLAIN: Offered = { key: 'T', says: 'explain it to me', does: { place: 'tour-1' } };
const NEXT: Offered = { key: 'B', says: 'break the next one', does: { place: 'off-with-its-head' } };
const FREEZE: Offered = { key: 'Z', says: 'freeze it', does: { command: 'freeze leader' } };
const CUT_TWO: Offered = {
  key: 'P',
  says: 'cut off n3 and n1 together',
  does: { command: 'partition n3 n1 | n2 n4 n5' },
};

/** The default start of the demo, then the same run with the majority rule off, then with the rule on again. */
export const OPENING: readonly Position[] = [
  {
    ...AT_WORK,
    name: 'lose-a-promise',
    text: 'A client writes twenty times a second. Each "ok" is a promise: this write will never be lost.',
    offers: [
      { key: 'C', says: 'crash the leader', does: { command: 'crash leader' } },
      { key: 'X', says: 'cut its cable', does: { command: 'cut leader' } },
      FREEZE,
      // The same key, with a text about the first act.
      {
        ...FREEZE,
        after: 1,
        text: 'Not one promise is lost: the other nodes know them all. Try something else.',
      },
      {
        key: 'N',
        says: 'two are enough',
        does: { place: 'two-are-enough' },
        after: 2,
        text: 'An "ok" needs three of five. Switch that rule off?',
      },
      EXPLAIN,
    ],
    hints: ['One rule is in your way: an "ok" needs three of five. N switches it off.'],
    why: 'Nobody has done that before: what you did is a fault of this store. Please copy the link to this run, and report it.',
    solution: [],
  },
  {
    ...AT_WORK,
    name: 'two-are-enough',
    broken: 'commits-one-short',
    text: 'The same run again, with one rule less: now an "ok" needs only two of five nodes. Which two would you cut off?',
    offers: [
      CUT_TWO,
      {
        key: 'Enter',
        says: 'switch the rule on again',
        does: { place: 'three-of-five' },
        after: 'solved',
      },
      { ...NEXT, after: 'solved' },
      { ...EXPLAIN, after: 'solved' },
    ],
    hints: ['n3 and n1 are two: together they go on saying "ok". The other three elect a leader.'],
    why: 'You broke a promise: two had the write, and the other three elected a leader.',
    solution: ['partition n3 n1 | n2 n4 n5', 'run 1s'],
  },
  {
    ...AT_WORK,
    name: 'three-of-five',
    text: 'The same run, and the rule is on again: an "ok" needs three of five. Do the same once more.',
    offers: [
      CUT_TWO,
      {
        ...NEXT,
        after: 1,
        text: 'Nothing is lost: n3 and n1 are only two, so they promise nothing more. Any three nodes know every promise.',
      },
      EXPLAIN,
    ],
    hints: ['There is no way that we know of. Raft has many more rules, and each can be switched off.'],
    why: 'Nobody has done that before: what you did is a fault of this store. Please copy the link to this run, and report it.',
    solution: [],
  },
];
