/**
 * Checks the elections of a run, without using code of the Raft core. Each node votes at most once per term. Each term
 * has at most one leader, and a majority must have voted for that leader.
 */

import type { NodeId, Term } from '../../raft/entry.ts';
import { type VoterConfig, isQuorum } from './config-checker.ts';
import { fail } from './violation.ts';

interface Vote {
  readonly id: NodeId;
  /**
   * Distinguishes the successive disks of a node. A node with a new disk has lost its votes, and counts as a different
   * voter.
   */
  readonly diskGeneration: number;
  readonly candidate: NodeId;
}

export class ElectionChecker {
  readonly #votes: Map<Term, Vote[]> = new Map();
  /**
   * The leader of each term, as text such as `n1, boot 2`. The boot id distinguishes a node before and after a restart.
   */
  readonly #leaders: Map<Term, string> = new Map();

  /** Records a vote, including a candidate's vote for itself. */
  recordVote({ id, diskGeneration }: Omit<Vote, 'candidate'>, term: Term, candidate: NodeId): void {
    const votes = this.#votes.getOrInsert(term, []);
    const earlierVote = votes.find((vote) => vote.id === id && vote.diskGeneration === diskGeneration);
    if (earlierVote === undefined) {
      votes.push({ id, diskGeneration, candidate });
    } else if (earlierVote.candidate !== candidate) {
      fail('one vote per term', `n${id} votes for n${earlierVote.candidate} and n${candidate} in term ${term}`);
    }
  }

  /**
   * Checks a node that has become leader.
   *
   * @param configs the configurations that may have been in effect when the node was elected
   */
  checkWinner(
    { id, bootId: winnerBootId }: { readonly id: NodeId; readonly bootId: number },
    term: Term,
    configs: readonly VoterConfig[],
  ): void {
    const winner = `n${id}, boot ${winnerBootId}`;
    const knownLeader = this.#leaders.get(term);
    if (knownLeader !== undefined && knownLeader !== winner) {
      fail('election safety', `term ${term} is led by ${knownLeader} and by ${winner}`);
    }
    this.#leaders.set(term, winner);
    const voters = new Set<NodeId>();
    for (const vote of this.#votes.get(term) ?? []) if (vote.candidate === id) voters.add(vote.id);
    if (configs.some((config) => isQuorum(config, (voter) => voters.has(voter)))) return;
    fail('election safety', `n${id} leads term ${term} with the votes of ${formatNodes(voters)}`);
  }
}

/** Formats nodes as `n1 n2`, or as `nobody` if there are none. */
export function formatNodes(nodes: Iterable<NodeId | { readonly id: NodeId }>): string {
  return [...nodes].map((node) => `n${typeof node === 'number' ? node : node.id}`).join(' ') || 'nobody';
}
