import { expect, test } from 'vitest';
import { describeEnvelope } from '../../../src/sim/trace/trace-messages.ts';

test('a reply without a round is a keep-alive if it goes to the leader, and otherwise a rejection', () => {
  const envelope = { kind: 'raft', message: { kind: 'heartbeatReply', from: 1, to: 2, term: 3, round: 0 } } as const;
  expect(describeEnvelope(envelope, { id: 1, term: 3, leader: 2 })).toMatchObject({ name: 'Keep-alive' });
  expect(describeEnvelope(envelope, { id: 1, term: 3, leader: 3 })).toMatchObject({ kind: 'rejected' });
});
