/**
 * Tests the sequence numbers of a session, which ascend, are acknowledged in order, and never run far ahead of the oldest pending
 * write.
 */
import { expect, test } from 'vitest';
import { Session } from '../../src/net/session.ts';

test('Session allocates ascending numbers, and acknowledges those below the oldest pending write', () => {
  const session = new Session(7);
  expect([session.allocateSeq(), session.allocateSeq(), session.allocateSeq()]).toEqual([1, 2, 3]);
  expect(session.createTag(3)).toEqual({ id: 7, seq: 3, ackedBelow: 1 });
  session.end(2);
  expect(session.createTag(3)).toEqual({ id: 7, seq: 3, ackedBelow: 1 });
  session.end(1);
  expect(session.createTag(3)).toEqual({ id: 7, seq: 3, ackedBelow: 3 });
  session.end(3);
  expect(session.allocateSeq()).toBe(4);
  expect(session.createTag(4)).toEqual({ id: 7, seq: 4, ackedBelow: 4 });
});

test('Session allocates no sequence number that is 1,024 ahead of the oldest pending write', () => {
  const session = new Session(7);
  for (let seq = 1; seq <= 1024; seq++) expect(session.allocateSeq()).toBe(seq);
  for (let seq = 2; seq <= 1024; seq++) session.end(seq);
  expect(session.allocateSeq()).toBeUndefined();
  session.end(1);
  expect(session.allocateSeq()).toBe(1025);
});
