/**
 * The mutants of the reference solution that pass the lab, each with the reason why passing is the right verdict.
 * `npm run tool -- lab` checks this list.
 */

export interface SurvivorGroup {
  /** An equivalent mutant behaves exactly like the reference solution. The others differ, but do no harm. */
  readonly verdict: 'equivalent' | 'safe and live';
  readonly reason: string;
  readonly mutants: readonly string[];
}

export const SURVIVORS: readonly SurvivorGroup[] = [
  {
    verdict: 'equivalent',
    reason: 'The leader does not read the matchIndex of a rejection.',
    mutants: [
      'onAppendEntries: if (m.term < this.currentTerm) return this.reply(from, false, «1»);',
      'onAppendEntries: if (m.term < this.currentTerm) return this.reply(from, false, «-1»);',
      'onAppendEntries: if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return this.reply(from, false, «1»);',
      'onAppendEntries: if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return this.reply(from, false, «-1»);',
    ],
  },
  {
    verdict: 'equivalent',
    reason: 'A heartbeat saves a state that is already saved.',
    mutants: [
      'onAppendEntries: if (m.entries.length «>=» 0) this.save();',
      'onAppendEntries: if (m.entries.length > «-1») this.save();',
    ],
  },
  {
    verdict: 'equivalent',
    reason: 'The first iteration of the loop can only set commitIndex to its current value.',
    mutants: ['advanceCommitIndex: for (let n = this.commitIndex + «0»; n <= this.lastIndex; n++) {'],
  },
  {
    verdict: 'safe and live',
    reason: 'Terms are only compared, so neither the initial term nor the increment matters.',
    mutants: ['currentTerm: currentTerm = «1»;', 'startElection: this.currentTerm += «2»;'],
  },
  {
    verdict: 'safe and live',
    reason:
      'The placeholder entry at index 0 has the same term on all nodes, and that term is lower than that of any real entry.',
    mutants: ['log: log: Entry[] = [{ term: «-1», command: null }];'],
  },
  {
    verdict: 'safe and live',
    reason: 'The placeholder entry at index 0 is applied as a no-op.',
    mutants: ['lastApplied: lastApplied = «-1»;'],
  },
  {
    verdict: 'safe and live',
    reason: 'The next heartbeat carries the command.',
    mutants: ['onCommand: delete this.broadcast();'],
  },
  {
    verdict: 'safe and live',
    reason: 'A repeated request is rejected. If the first reply was lost, that costs one more election.',
    mutants: ['onRequestVote: const isFree = this.votedFor === null || «false»;'],
  },
  {
    verdict: 'safe and live',
    reason:
      "A stale request may be granted, but the vote is recorded and sent with the voter's current term, so it still votes once per term. The candidate's log was up to date when it sent that request, so it has every committed entry.",
    mutants: ['onRequestVote: const voteGranted = «true» && isFree && isUpToDate;'],
  },
  {
    verdict: 'safe and live',
    reason: 'A voter may time out early, but the first heartbeat of the new leader restarts its timer.',
    mutants: ['onRequestVote: delete this.resetTimer();'],
  },
  {
    verdict: 'safe and live',
    reason:
      'Only a node that was a candidate in this term receives votes for it, and at most one node receives a majority. If a leader counts a late vote, it merely resets nextIndex and matchIndex.',
    mutants: ['onRequestVoteReply: if («false» || m.term !== this.currentTerm || !m.voteGranted) return;'],
  },
  {
    verdict: 'safe and live',
    reason: 'Any matchIndex below 1 says that no entry is known to match.',
    mutants: ['onRequestVoteReply: this.matchIndex[peer] = «-1»;'],
  },
  {
    verdict: 'safe and live',
    reason:
      'The leader treats a rejection as a success with matchIndex 0, which is harmless because all logs match at index 0. It then sends all entries after the matchIndex of that follower.',
    mutants: [
      'onAppendEntries: if (m.term < this.currentTerm) return this.reply(from, «true», 0);',
      'onAppendEntries: if (this.log[m.prevLogIndex]?.term !== m.prevLogTerm) return this.reply(from, «true», 0);',
      'onAppendEntriesReply: delete return this.replicate(from);',
    ],
  },
  {
    verdict: 'safe and live',
    reason:
      'A late message may lower commitIndex, as it may in Figure 2. lastApplied stays, so nothing is applied twice.',
    mutants: [
      'onAppendEntries: if (m.leaderCommit «>=» this.commitIndex) this.commitIndex = Math.min(m.leaderCommit, index);',
    ],
  },
  {
    verdict: 'safe and live',
    reason: 'nextIndex is only a guess. If it is too low, the leader sends entries that the follower already has.',
    mutants: [
      'onAppendEntriesReply: this.nextIndex[from] = Math.max(1, this.nextIndex[from] - «2»);',
      'onAppendEntriesReply: delete this.nextIndex[from] = this.matchIndex[from] + 1;',
    ],
  },
  {
    verdict: 'safe and live',
    reason:
      'The placeholder entry at index 0 is the same on all nodes. A log that ends in a real entry of term 1 is still more up-to-date, because it is longer.',
    mutants: ['log: log: Entry[] = [{ term: «1», command: null }];'],
  },
  {
    verdict: 'safe and live',
    reason: 'Any commitIndex below 1 says that nothing is committed.',
    mutants: ['commitIndex: commitIndex = «-1»;'],
  },
  {
    verdict: 'safe and live',
    reason:
      'The term is saved with the first vote or entry. Until then no commit depends on it. The lab reports a note.',
    mutants: ['stepDown: delete this.save();'],
  },
  {
    verdict: 'safe and live',
    reason: 'The candidate behaves like a follower, and can no longer win this term. The lab reports a note.',
    mutants: ["onAppendEntries: delete this.role = 'follower';"],
  },
];
