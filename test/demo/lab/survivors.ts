/**
 * The mutants of the reference solution that pass the lab, each with the reason why it may pass. `npm run tool -- lab` checks
 * this list.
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
    reason: 'The term of the placeholder is the same on all nodes, and lower than that of any entry.',
    mutants: ['log: log: Entry[] = [{ term: «-1», command: null }];'],
  },
  {
    verdict: 'safe and live',
    reason: 'The placeholder is applied as a no-op.',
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
      "The vote is recorded and sent for the voter's own term. A candidate whose earlier log was up to date has every committed entry.",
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
      'Only a candidate of this term gets votes in it, and only one gets a majority. A leader that counts a late vote merely resets nextIndex and matchIndex.',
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
      'A rejection counts as a success up to index 0, which is true. The leader then sends everything after matchIndex.',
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
    reason: 'The placeholder is the same on all nodes. An entry of term 1 is more up-to-date by its index.',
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
