/** Compares the quorum arithmetic with an oracle that tries every majority (openraft#1802). */

import { describe, expect, it } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { majority, computeQuorumValue, computeVoteResult } from '../../src/raft/quorum.ts';

function listSubsets(ids: readonly number[]): readonly (readonly number[])[] {
  return Array.from({ length: 2 ** ids.length }, (_, mask) => ids.filter((_id, bit) => (mask >> bit) & 1));
}

function isMajority(subset: readonly number[], all: readonly number[]): boolean {
  return subset.length * 2 > all.length;
}

/** Returns the largest value that all members of some majority have reached. */
function bruteForceQuorumValue(voters: readonly number[], getValue: (voter: number) => number): number {
  const majorities = listSubsets(voters).filter((subset) => isMajority(subset, voters));
  return Math.max(...majorities.map((subset) => Math.min(...subset.map(getValue))));
}

/** Computes the result of an election by trying every way in which the remaining voters may vote. */
function bruteForceVoteResult(
  voters: readonly number[],
  grantedIds: ReadonlySet<number>,
  rejectedIds: ReadonlySet<number>,
): string {
  const undecidedVoters = voters.filter((voter) => !grantedIds.has(voter) && !rejectedIds.has(voter));
  const grantingVoters = voters.filter((voter) => grantedIds.has(voter));
  const outcomes = listSubsets(undecidedVoters).map((laterGrants) =>
    isMajority([...grantingVoters, ...laterGrants], voters),
  );
  if (outcomes.every((isWon) => isWon)) return 'won';
  return outcomes.some((isWon) => isWon) ? 'pending' : 'lost';
}

describe('quorum', () => {
  it('majority() is the smallest size at which any two sets of voters overlap', () => {
    for (let n = 1; n <= 9; n++) {
      expect(majority(n) * 2).toBeGreaterThan(n);
      expect((majority(n) - 1) * 2).toBeLessThanOrEqual(n);
    }
  });

  it('computeQuorumValue() is the highest value that a majority has reached, for one to seven voters', () => {
    const random = new Random('quorum value');
    for (let i = 0; i < 3_000; i++) {
      const voters = Array.from({ length: random.int(1, 7) }, (_, k) => k + 1);
      const valuesByVoter = new Map(voters.map((voter) => [voter, random.int(0, 6)]));
      const getValue = (voter: number): number => valuesByVoter.get(voter) ?? 0;
      expect(computeQuorumValue([voters], getValue), JSON.stringify([...valuesByVoter])).toBe(
        bruteForceQuorumValue(voters, getValue),
      );
    }
  });

  it('computeVoteResult() detects when an election is decided, for one to seven voters', () => {
    const random = new Random('vote result');
    for (let i = 0; i < 3_000; i++) {
      const voters = Array.from({ length: random.int(1, 7) }, (_, k) => k + 1);
      const grantedIds = new Set<number>();
      const rejectedIds = new Set<number>();
      const votes: { from: number; granted: boolean }[] = [];
      // Replies from nodes that are not voters are ignored.
      for (const id of [...voters, 98, 99]) {
        // The node does not respond (0), grants its vote (1), or rejects the request (2).
        const choice = random.int(0, 2);
        if (choice !== 0) votes.push({ from: id, granted: choice === 1 });
        if (choice === 1) grantedIds.add(id);
        if (choice === 2) rejectedIds.add(id);
      }
      expect(computeVoteResult([voters], votes)).toBe(bruteForceVoteResult(voters, grantedIds, rejectedIds));
    }
  });
});
