/** The exam questions on the last page of the sheet. */

export interface ExamQuestion {
  /** The level in which a student can try the answer out. */
  readonly levelName: string;
  /** The topic is printed with the answer, because it would be a hint. */
  readonly topic: string;
  readonly question: string;
  readonly answer: string;
}

/** One question for each level, in the order of the levels. */
export const EXAM_QUESTIONS: readonly ExamQuestion[] = [
  {
    levelName: 'crash-the-leader',
    topic: 'Failure detection',
    question: 'How do followers learn that the leader has crashed?',
    answer:
      'They never know. They hear from no leader for an election timeout, and a slow or isolated leader looks the same (§5.2).',
  },
  {
    levelName: 'two-leaders-two-terms',
    topic: 'Election Safety',
    question: 'Can two servers act as leaders at once?',
    answer:
      'Yes, in different terms. The older one cannot commit new entries, because a majority has a higher term and rejects them (§5.2).',
  },
  {
    levelName: 'no-majority',
    topic: 'Availability',
    question: 'How many crashes do four, five and six servers tolerate?',
    answer:
      'One, two and two: tolerating f crashes takes 2f + 1 servers. With more crashes, Raft stays safe but makes no progress (§5.2).',
  },
  {
    levelName: 'a-split-vote',
    topic: 'Randomized timeouts',
    question: 'Are randomized timeouts needed for safety?',
    answer: 'No, only for progress: they make it unlikely that candidates split the votes again and again (§5.2).',
  },
  {
    levelName: 'an-overwritten-write',
    topic: 'Uncommitted entries',
    question: 'Can an entry in a leader’s log be lost?',
    answer: 'Yes, if it is not committed. After the leader has stepped down, a later leader may overwrite it (§5.3).',
  },
  {
    levelName: 'an-unknown-outcome',
    topic: 'Client timeouts',
    question: 'A write times out. Has it failed?',
    answer:
      'The client cannot know. The entry may be committed already, be committed by a later leader, or be overwritten (§8).',
  },
  {
    levelName: 'the-consistency-check',
    topic: 'Log repair',
    question: 'How does a leader repair a follower’s log?',
    answer:
      'It lowers `nextIndex` until the follower has the preceding entry. The follower then replaces its conflicting entries with the leader’s (§5.3).',
  },
  {
    levelName: 'the-election-restriction',
    topic: 'Leader Completeness',
    question: 'Why does a new leader have every committed entry?',
    answer:
      'The majority that stored the entry and the majority that voted share a server, which votes only for a log at least as up-to-date as its own (§5.4.1).',
  },
  {
    levelName: 'elected-by-half',
    topic: 'Overlapping majorities',
    question: 'Why are two votes of four not enough to lead?',
    answer:
      'Two disjoint pairs could each elect a leader in one term. Any two majorities share a server, and it votes only once in a term (§5.2).',
  },
  {
    levelName: 'committed-without-a-majority',
    topic: 'Commitment',
    question: 'Why are two copies among five servers not enough to commit?',
    answer: 'The other three can elect a leader that lacks the entry and overwrites it (§5.3).',
  },
  {
    levelName: 'a-stale-read',
    topic: 'Linearizable reads',
    question: 'Why can a leader not just read its own state?',
    answer:
      'It may have been deposed without knowing, and miss newer writes. So a majority, counting itself, must first answer heartbeats that were sent after the read arrived (§8).',
  },
  {
    levelName: 'the-longest-log-wins',
    topic: 'Up-to-date logs',
    question: 'Which log is more up-to-date: one with the terms `1 1 1 1`, or with `1 2`?',
    answer: 'The second. The term of the last entry decides, and length only breaks a tie (§5.4.1).',
  },
  {
    levelName: 'no-consistency-check',
    topic: 'Log Matching',
    question: 'Why does the consistency check need `prevLogTerm`?',
    answer:
      'Leaders of different terms may have put different entries at that index. Only index and term together identify an entry, and all before it (§5.3).',
  },
  {
    levelName: 'a-command-applied-twice',
    topic: 'Exactly-once semantics',
    question: 'How is a retried command executed only once?',
    answer:
      'It keeps its serial number. The state machine stores each client’s latest number and response, and repeats that response (§8).',
  },
  {
    levelName: 'no-fsync',
    topic: 'Stable storage',
    question: 'Why must a follower sync an entry before it replies?',
    answer:
      'The leader counts the reply towards a commit. A power cut could otherwise erase a committed entry from the majority that stored it (Figure 2).',
  },
  {
    levelName: 'a-wiped-disk',
    topic: 'Persistent state',
    question: 'May a server that lost its disk simply restart?',
    answer:
      'No. It has forgotten its vote and the entries that it acknowledged. It must join as a new server, through a membership change (Figure 2).',
  },
  {
    levelName: 'the-no-op-entry',
    topic: 'A new leader’s `commitIndex`',
    question: 'Why does a new leader commit a no-op before it serves reads?',
    answer:
      'It has all committed entries, but may not know which they are. Committing an entry of its own term commits all before it (§8).',
  },
  {
    levelName: 'a-vote-counted-twice',
    topic: 'Duplicated messages',
    question: 'Why does a candidate keep a set of voters, not a counter?',
    answer:
      'A reply can arrive twice. It needs votes from a majority of distinct servers, all for its current term (§5.2).',
  },
  {
    levelName: 'a-forgotten-vote',
    topic: 'Persistent state',
    question: 'Why is `votedFor` persistent, but not `commitIndex`?',
    answer:
      'A server that forgets its vote can vote twice in a term, and elect two leaders. `commitIndex` can be learned again from a leader (Figure 2).',
  },
  {
    levelName: 'a-delayed-appendentries',
    topic: 'Reordered messages',
    question: 'May a follower always cut its log after the entries that it receives?',
    answer:
      'No, only at a conflict. A late, shorter request would delete entries that it has acknowledged, and that may be committed (§5.3).',
  },
  {
    levelName: 'figure-8',
    topic: 'Entries of earlier terms',
    question: 'Is an entry on a majority always committed?',
    answer:
      'No. If it is from an earlier term, a server whose log ends in a later term than the entry’s may still win and overwrite it. It is committed when a later entry of the leader’s term is (§5.4.2).',
  },
  {
    levelName: 'installsnapshot',
    topic: 'Log compaction',
    question: 'When does a leader send a snapshot?',
    answer:
      'When it has discarded the next entry that a follower needs. The snapshot has the state, the last included index and term, and the configuration (§7).',
  },
  {
    levelName: 'joint-consensus',
    topic: 'Membership changes',
    question: 'Why not switch directly to any new configuration?',
    answer:
      'Servers switch at different times, so an old and a new majority could elect two leaders in one term. Joint consensus needs both majorities (§6).',
  },
  {
    levelName: 'a-disruptive-server',
    topic: 'Rejoining',
    question: 'How can a server that cannot win depose a leader?',
    answer:
      'It gets no heartbeats, because it is isolated or was removed, and raises its term. The leader steps down when it sees that term. This costs availability, not safety (§6, thesis §9.6).',
  },
  {
    levelName: 'pre-vote-and-check-quorum',
    topic: 'Extensions',
    question: 'What do pre-vote and check-quorum change?',
    answer:
      'With pre-vote, a server increments its term only after a majority has said that it would vote for it. With leader stickiness (§6), a server refuses that, and ignores RequestVote, within the minimum election timeout of hearing from a leader. With check-quorum, a leader steps down after an election timeout without replies from a majority (thesis §9.6, thesis §6.2).',
  },
];
