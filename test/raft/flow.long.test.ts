/** Tests how a leader reconciles very long logs that have diverged. */
import { describe, expect, it } from 'vitest';
import { RaftNetwork } from '../support/raft-network.ts';

/** Returns the terms of 20,000 consecutive entries that all belong to `term`. */
function repeatTerm(term: number): readonly number[] {
  return Array.from({ length: 20_000 }, () => term);
}

describe('replication', () => {
  it('reconciles two diverged logs of 40,000 entries in a few messages if the entries belong to only a few terms', () => {
    const leaderTerms = [1, ...repeatTerm(2), ...repeatTerm(6)];
    const followerTerms = [1, ...repeatTerm(3), ...repeatTerm(5)];
    let rejectionCount = 0;
    let appendCount = 0;
    const network = new RaftNetwork({
      nodes: 2,
      seed: 1,
      disks: new Map([
        [1, { entryTerms: leaderTerms }],
        [2, { entryTerms: followerTerms }],
      ]),
      onTrace: (_, { event, packet }) => {
        if (event?.kind === 'reject') rejectionCount += 1;
        if (packet?.to === 2 && packet.kind === 'message' && packet.message.kind === 'append') appendCount++;
      },
    });
    network.step(1, { kind: 'campaign' });
    network.deliverAll();
    expect(network.leader?.id).toBe(1);
    expect(network.node(2).memoryLog.lastHash).toBe(network.node(1).memoryLog.lastHash);
    expect(rejectionCount).toBeLessThanOrEqual(4);
    // The limit allows for the probes, and for 40,001 entries of about 30 bytes in appends of 1 MiB.
    expect(appendCount).toBeLessThanOrEqual(8);
  });
});
