/** The rules of the paper in our own words, as they appear at the end of each part of the essay and on the sheet. */

/** The URL fragment of the sheet. */
export const SHEET_NAME = 'sheet';

export interface SheetRule {
  readonly name: string;
  /** The text ends with its source in the paper, and may contain `code` and **bold** markup. */
  readonly text: string;
  /** The section of the essay on the topic of the rule. */
  readonly sectionName: string;
}

export const RULE_GROUPS: readonly { readonly title: string; readonly rules: readonly SheetRule[] }[] = [
  {
    title: 'Every server',
    rules: [
      {
        name: 'Terms',
        text: 'A server that sees a higher term, in a request or a reply, first adopts it, clears `votedFor` and becomes a follower. It rejects a request of a lower term, and ignores a reply to a request of an earlier term (§5.1).',
        sectionName: 'stale-leader',
      },
      {
        name: 'Stable storage',
        text: 'A server writes `currentTerm`, `votedFor` and its log to disk before it sends a message that depends on them. `commitIndex` and `lastApplied` restart at 0 (Figure 2).',
        sectionName: 'leader-crash',
      },
      {
        name: 'Applying',
        text: 'A server applies the entries up to its `commitIndex` to its state machine, once each and in order (§5.3).',
        sectionName: 'applying',
      },
      {
        name: 'Retries',
        text: 'A request without a reply is sent again. A repeated RPC is harmless, because a follower ignores entries that it already has (§5.5).',
        sectionName: 'consistency-check',
      },
    ],
  },
  {
    title: 'Leader election',
    rules: [
      {
        name: 'Election timeout',
        text: 'A follower restarts its timer when it gets AppendEntries from the current leader, or grants a vote. If the timer elapses, it becomes a candidate (§5.2).',
        sectionName: 'election-timeout',
      },
      {
        name: 'Candidates',
        text: 'A candidate increments its term, votes for itself, restarts its timer, and sends RequestVote to all others. Votes of a **majority**, more than half of all servers whether running or not, make it the leader. AppendEntries of the same term makes it a follower (§5.2).',
        sectionName: 'request-vote',
      },
      {
        name: 'One vote per term',
        text: 'A server votes for at most one candidate in a term, first come, first served (§5.2).',
        sectionName: 'two-candidates',
      },
      {
        name: 'Randomized timeouts',
        text: 'A candidate that times out starts an election in the next term. Each timeout is chosen anew at random, so a split vote rarely repeats (§5.2).',
        sectionName: 'split-vote',
      },
      {
        name: 'Election restriction',
        text: 'A server votes only for a candidate whose log is at least as **up-to-date** as its own: the last entry has a later term, or the same term and at least the same index (§5.4.1).',
        sectionName: 'election-restriction',
      },
      {
        name: 'Heartbeats',
        text: 'A leader sends AppendEntries without entries as soon as it is elected, and whenever it is idle (§5.2).',
        sectionName: 'heartbeats',
      },
    ],
  },
  {
    title: 'Log replication',
    rules: [
      {
        name: 'Appending',
        text: 'The leader appends a client’s command with its current term; the first index is 1. It sends each follower the entries from that follower’s `nextIndex` on, and responds to the client once it has applied the entry (§5.3).',
        sectionName: 'replicated-log',
      },
      {
        name: 'Possible logs',
        text: 'Terms never decrease along a log, and it has no holes: a leader appends at the end with the latest term that it has seen, and followers copy in order (§5.3).',
        sectionName: 'replicated-log',
      },
      {
        name: 'Consistency check',
        text: 'A follower rejects AppendEntries, even a heartbeat, unless it has the preceding entry: one of `prevLogTerm` at `prevLogIndex`. The leader then lowers `nextIndex` and retries (§5.3).',
        sectionName: 'consistency-check',
      },
      {
        name: 'Conflicts',
        text: 'If an entry of the follower conflicts with a new one (same index, different term), it deletes that entry and all later ones. Then it appends the entries that it lacks (§5.3).',
        sectionName: 'conflicting-entries',
      },
      {
        name: 'Progress',
        text: 'A new leader sets each `nextIndex` to the index after its last entry, and each `matchIndex` (what is known to be replicated) to 0. A success raises `matchIndex` to the last index that the request covered, and `nextIndex` to one more (Figure 2).',
        sectionName: 'consistency-check',
      },
    ],
  },
  {
    title: 'Commitment',
    rules: [
      {
        name: 'Committing',
        text: 'The leader commits an entry **of its current term** once a majority stores it, counting itself. That commits all entries before it too. Late replies count, even if it has been deposed (§5.3, §5.4.2).',
        sectionName: 'committing',
      },
      {
        name: 'Earlier terms',
        text: 'A leader never commits an entry of an earlier term by counting its copies: even on a majority, it may still be overwritten (§5.4.2, Figure 8).',
        sectionName: 'figure-8-overwritten',
      },
      {
        name: 'Telling the followers',
        text: 'AppendEntries carries the leader’s `commitIndex` as `leaderCommit`. A follower that accepts the request raises its own to that, but not beyond the last index that the request covered, and never lowers it (Figure 2).',
        sectionName: 'applying',
      },
      {
        name: 'Why a commit is never lost',
        text: 'Suppose that an entry is committed in its own term, and take the first later leader without it. Majorities overlap, so one of its voters stored the entry earlier, and kept it. The winner’s log is at least as up-to-date. With an equal last term, it is at least as long. A higher one came from a leader in between, which had the entry. Either way the winner has it, by Log Matching: a contradiction (§5.4.3).',
        sectionName: 'leader-completeness',
      },
    ],
  },
];

/** The rules of the second part. */
export const STORE_RULE_GROUPS: typeof RULE_GROUPS = [
  {
    title: 'Leaders, disks and time',
    rules: [
      {
        name: 'Logs after crashes',
        text: 'A follower may lack entries of the leader, have extra uncommitted ones, or both. Length only breaks ties: voters compare the term of the last entry first (§5.3, §5.4.1, Figure 7).',
        sectionName: 'figure-7',
      },
      {
        name: 'Fast backtracking',
        text: 'A rejection may name the term of the conflicting entry, and the follower’s first index with that term. The leader then needs one retry for each term, not for each entry (§5.3).',
        sectionName: 'figure-7',
      },
      {
        name: 'Persistent state',
        text: '`currentTerm`, `votedFor` and the log are on stable storage before a server responds. A server that forgot its vote could help elect two leaders in one term. One that lost entries could help elect a leader that lacks a committed one (Figure 2, thesis §3.8).',
        sectionName: 'persistent-state',
      },
      {
        name: 'Timing',
        text: 'Safety does not depend on timing. Progress needs broadcast time (0.5 to 20 ms) ≪ election timeout (10 to 500 ms) ≪ mean time between failures of one server (months). So a slower network needs a longer timeout, and a leader’s crash costs about one timeout (§5.6).',
        sectionName: 'timing',
      },
    ],
  },
  {
    title: 'Clients',
    rules: [
      {
        name: 'Finding the leader',
        text: 'A client asks any server. A follower rejects it, and names the leader, which it knows from AppendEntries. After a timeout, the client tries a random server (§8).',
        sectionName: 'serial-numbers',
      },
      {
        name: 'Linearizability',
        text: 'Each operation seems to take effect exactly once, at one instant between its request and its response. Operations that overlap may take effect in either order (§8).',
        sectionName: 'linearizability',
      },
      {
        name: 'Serial numbers',
        text: 'A client gives each command a serial number, and keeps it for a retry. The state machine stores the latest number and response of each client, and answers a repeat without executing it (§8).',
        sectionName: 'serial-numbers',
      },
      {
        name: 'Heartbeats for reads',
        text: 'A read needs no log entry. But the leader may have been deposed, so after the read arrives it exchanges heartbeats with a majority before it answers. A lease saves that round, but relies on clocks (§8).',
        sectionName: 'stale-read',
      },
      {
        name: 'No-op',
        text: 'A new leader has all committed entries, but may not know which they are. It commits an empty entry of its own term before it answers any read (§8).',
        sectionName: 'no-op',
      },
    ],
  },
  {
    title: 'Snapshots',
    rules: [
      {
        name: 'Taking a snapshot',
        text: 'Each server decides by itself to save its state machine, with the **last included index and term** and the configuration as of that index. Then it discards its log up to there. A snapshot covers only committed entries (§7, Figure 12).',
        sectionName: 'snapshots',
      },
      {
        name: 'Serial numbers in snapshots',
        text: 'A snapshot includes each client’s latest number and response, or a server that starts from it would execute a retried command twice (thesis §5.1).',
        sectionName: 'snapshots',
      },
      {
        name: 'Sending a snapshot',
        text: 'A leader sends InstallSnapshot, in chunks, if it has discarded the next entry that a follower needs. If the snapshot has entries that are new to the follower, it discards its whole log, and takes its state from the snapshot (§7, Figure 13).',
        sectionName: 'snapshots',
      },
      {
        name: 'A late InstallSnapshot',
        text: 'A follower that has the last included entry (same index and term), in its log or its own snapshot, keeps its state and all later entries: the leader may have counted them towards a commit (§7).',
        sectionName: 'snapshots',
      },
    ],
  },
  {
    title: 'Changing the members',
    rules: [
      {
        name: 'No direct switch',
        text: 'Servers cannot all switch from C-old to C-new at once, so two disjoint majorities could elect two leaders in one term (§6, Figure 10).',
        sectionName: 'disjoint-majorities',
      },
      {
        name: 'Joint consensus',
        text: 'Under C-old,new, elections and commits need separate majorities of both configurations. The leader appends C-new only once C-old,new is committed (§6, Figure 11).',
        sectionName: 'membership-change',
      },
      {
        name: 'Which configuration',
        text: 'A server uses the latest configuration in its log, committed or not. So once that entry is committed, a majority already uses it, and the next step is safe. If it is overwritten, the one before applies (§6, thesis §4.1).',
        sectionName: 'membership-change',
      },
      {
        name: 'Joining and leaving',
        text: 'A new server first catches up as a non-voting member, so that it holds up no commit. Once C-new is committed, servers outside it can be switched off (§6).',
        sectionName: 'membership-change',
      },
      {
        name: 'A leader outside C-new',
        text: 'It leads without counting itself, and steps down once C-new is committed. If it left earlier, servers outside C-new could win and step down, one after another (§6).',
        sectionName: 'membership-change',
      },
      {
        name: 'Removed servers',
        text: 'They get no heartbeats, and start elections. So a server ignores RequestVote within the minimum election timeout of hearing from a leader: it neither adopts the term nor votes (§6).',
        sectionName: 'pre-vote',
      },
    ],
  },
  {
    title: 'Not in the paper',
    rules: [
      {
        name: 'Single-server changes',
        text: 'Adding or removing one server needs no joint consensus, because all old and new majorities overlap. A leader first commits the previous change (thesis §4.1) and, by a later fix, an entry of its own term.',
        sectionName: 'disjoint-majorities',
      },
      {
        name: 'Pre-vote',
        text: 'A server raises its term only after a majority has said that it would vote for it. So a server that was cut off does not depose a working leader when it returns (thesis §9.6).',
        sectionName: 'pre-vote',
      },
    ],
  },
];

export const SNAPSHOT_RPC_SUMMARY =
  '**InstallSnapshot:** `term`, `leaderId`, `lastIncludedIndex`, `lastIncludedTerm`, `offset`, `data`, `done`. Reply: `term`.';

/** The two RPCs of Figure 2, with the fields of their requests and replies. */
export const RPC_SUMMARIES: readonly string[] = [
  '**RequestVote:** `term`, `candidateId`, `lastLogIndex`, `lastLogTerm`. Reply: `term`, `voteGranted`.',
  '**AppendEntries:** `term`, `leaderId`, `prevLogIndex`, `prevLogTerm`, `entries`, `leaderCommit`. Reply: `term`, `success`.',
];

/** The safety properties of Figure 3, shortened. */
export const GUARANTEES: readonly string[] = [
  '**Election Safety.** A term has at most one leader.',
  '**Leader Append-Only.** A leader only appends to its log.',
  '**Log Matching.** Logs that have an entry of the same index and term are identical through that index.',
  '**Leader Completeness.** An entry committed in one term is in the log of every leader of a later term.',
  '**State Machine Safety.** No two servers apply different entries at the same index.',
];
