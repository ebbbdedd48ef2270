/** Tests the sequence numbers that a client session assigns to its writes, so that the cluster can detect retries. */

import { expect, test } from 'vitest';
import { Session } from '../../src/net/session.ts';

test('Session allocates ascending sequence numbers, and sets ackedBelow to that of the oldest pending write', () => {
  const session = new Session(7);
  expect([session.allocateSeq(), session.allocateSeq(), session.allocateSeq()]).toEqual([1, 2, 3]);
  expect(session.createCommandSession(3)).toEqual({ id: 7, seq: 3, ackedBelow: 1 });
  session.releaseSeq(2);
  expect(session.createCommandSession(3)).toEqual({ id: 7, seq: 3, ackedBelow: 1 });
  session.releaseSeq(1);
  expect(session.createCommandSession(3)).toEqual({ id: 7, seq: 3, ackedBelow: 3 });
  session.releaseSeq(3);
  expect(session.allocateSeq()).toBe(4);
  expect(session.createCommandSession(4)).toEqual({ id: 7, seq: 4, ackedBelow: 4 });
});

test('Session allocates no sequence number that is 1,024 ahead of the oldest pending write', () => {
  const session = new Session(7);
  for (let seq = 1; seq <= 1024; seq++) expect(session.allocateSeq()).toBe(seq);
  for (let seq = 2; seq <= 1024; seq++) session.releaseSeq(seq);
  expect(session.allocateSeq()).toBeUndefined();
  session.releaseSeq(1);
  expect(session.allocateSeq()).toBe(1025);
});
