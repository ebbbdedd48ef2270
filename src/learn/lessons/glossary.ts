/** The terms of the Raft paper (Ongaro and Ousterhout, 2014). "Thesis" is Ongaro's dissertation of the same year. */

/** The terms by topic, in the order in which students meet them. */
export const GLOSSARY: readonly {
  readonly title: string;
  readonly definitions: ReadonlyMap<string, string>;
}[] = Object.entries({
  'Leader election': {
    server: 'One member of the cluster, also called a node. It is a follower, a candidate or a leader (§5.1).',
    term: 'A numbered period that begins with an election. It has at most one leader, and may have none (§5.1).',
    follower: 'A server that only responds to leaders and candidates (§5.1).',
    candidate: 'A server that has begun a new term, voted for itself, and asks the others for their votes (§5.2).',
    leader:
      'The server that won the election of a term. It appends the commands of clients and replicates them (§5.3).',
    majority:
      'More than half of all voting servers, whether or not they are running. Any two majorities share a server.',
    'election timeout':
      'How long a server waits, without hearing from a leader or granting a vote, before it starts an election. It is randomized (§5.2).',
    RequestVote:
      'The request of a candidate. A server votes for at most one candidate per term, whose log must be at least as up-to-date as its own (§5.2, §5.4.1).',
    'split vote': 'An election in which the votes are divided so that no candidate has a majority (§5.2).',
    heartbeat: 'An AppendEntries without entries, which a leader sends periodically to prevent elections (§5.2).',
    'broadcast time':
      'The average time to send a request to all servers in parallel and get their replies. It should be far below the election timeout (§5.6).',
    'up-to-date':
      'Of two logs, the one whose last entry has the later term is more up-to-date. If those terms are equal, the longer one is (§5.4.1).',
  },
  'Log replication': {
    'state machine':
      'The program that executes the commands of the log in order; here a key-value store (§2). A restarted server rebuilds it from its snapshot and its log.',
    log: 'The sequence of entries that a server stores. The log of a follower may lack entries, even committed ones, or have uncommitted ones that the leader lacks (§5.3).',
    entry: 'A command, with the term in which a leader received it (§5.3).',
    index: 'The position of an entry in the log, from 1.',
    AppendEntries: 'The request with which a leader replicates entries and announces its `commitIndex` (§5.3).',
    'consistency check':
      'A follower rejects an AppendEntries unless it has an entry at `prevLogIndex` whose term is `prevLogTerm` (§5.3).',
    committed:
      'An entry is committed once the leader that created it has replicated it on a majority in that same term; so are all entries before it (§5.3). Being on a majority is not enough for an entry of an earlier term (§5.4.2, Figure 8).',
    applied: 'Executed by the state machine. A server applies only committed entries, in the order of the log (§5.3).',
    overwritten:
      'Deleted by a follower because it, or an entry before it, conflicts with the log of the leader: same index, different term. Only uncommitted entries can be overwritten (§5.3).',
    snapshot:
      'The state of the state machine at an index. It replaces the log up to that index, and keeps the index and term of the last entry that it replaces (§7, Figure 12).',
    InstallSnapshot:
      'The request with which a leader sends its snapshot to a follower that needs discarded entries (§7).',
    configuration:
      'The set of servers that vote. It is stored in the log, and a server uses the latest one that it has, committed or not (§6).',
    'joint consensus':
      'The phase of a membership change in which elections and commitment need a majority of the old configuration and one of the new (§6).',
    learner: 'A non-voting member: it receives the log, and counts towards no majority (§6).',
  },
  'Server state (Figure 2)': {
    'stable storage': 'Storage that survives a crash, such as a disk after a sync.',
    currentTerm: 'The latest term that the server has seen. It is kept on stable storage, like the log.',
    votedFor: 'The candidate that received its vote in the current term, if any. It is kept on stable storage.',
    commitIndex:
      'The highest index that the server knows to be committed. Its entries up to there are drawn filled; a later one may be committed without its knowing. It is volatile, and is learned again after a restart.',
    lastApplied: 'The highest index that the server has applied. It is volatile, like the state machine.',
    nextIndex:
      'On a leader, for each follower: the index of the next entry to send. It begins just after the last entry of the leader.',
    matchIndex: 'On a leader, for each follower: the highest index known to be replicated there. It begins at 0.',
  },
  'Safety properties (Figure 3)': {
    'Election Safety': 'At most one leader can be elected in a given term (§5.2).',
    'Leader Append-Only': 'A leader never overwrites or deletes entries in its log; it only appends new ones (§5.3).',
    'Log Matching':
      'If two logs contain an entry with the same index and term, they are identical in all entries up through that index (§5.3).',
    'Leader Completeness':
      'An entry that is committed in a term is in the logs of the leaders of all higher terms (§5.4).',
    'State Machine Safety':
      'If a server has applied an entry at an index, no other server ever applies a different entry at that index (§5.4.3).',
  },
  Clients: {
    history: 'The operations of all clients, each as an interval from its request to its response.',
    linearizability:
      'Each operation appears to execute instantaneously, exactly once, at some point between its request and its response (§8).',
    'stale read': 'A read that misses a write which was acknowledged before the read began (§8).',
    'serial number':
      'The number that a client gives a command, and repeats in a retry, so that the state machine executes the command only once (§8).',
    session: 'What the state machine keeps for one client: its latest serial number and the response (thesis §6.3).',
    'acknowledged write':
      'A write for which the client was told that it succeeded. It is committed, and the leader has applied it.',
    'unknown outcome':
      'The client got no definite response. Its write may have taken effect, may still do so, or may never (§8).',
  },
  'Extensions, off unless a lesson says so': {
    'pre-vote':
      'Before it begins a new term, a server asks whether a majority would vote for it. Servers that still hear from a leader say no (thesis §9.6).',
    'check-quorum': 'A leader steps down if no majority has responded to it for an election timeout (thesis §6.2).',
    'leader stickiness':
      'A server that has heard from a leader within the minimum election timeout neither grants a vote nor adopts the term of the candidate (§6, thesis §4.2.3).',
  },
  'Where our servers differ from Figure 2': {
    'no-op':
      'An empty entry that each new leader appends, except in most of the essay and in some levels. Committing it commits all earlier entries, so the leader then knows which entries are committed (§8).',
    'short heartbeats':
      'Our heartbeats have no `prevLogIndex` and `prevLogTerm`. A follower therefore commits only entries that have passed a consistency check by the same leader.',
    'faster log repair':
      'A rejection says where the logs may agree, so that the leader can lower `nextIndex` by more than one (end of §5.3).',
    forwarding:
      'In the paper, a follower rejects a client and redirects it to the leader (§5.1, §8). Our followers forward a write to the leader. They answer a read themselves, after asking the leader for its `commitIndex` (thesis §6.4).',
    handover:
      'A leader that is to be removed first transfers its leadership to another server (thesis §3.10). In the paper it leads until C-new is committed, and only then steps down (§6).',
    'saved commitIndex':
      'In the essay, the levels and free play, `commitIndex` restarts at 0 or at the end of the snapshot. The real store, and a run shared from its dashboard, restart from a saved value.',
    pipelining:
      'Once a follower has accepted an AppendEntries, the leader raises `nextIndex` when it sends entries, without waiting for the reply (thesis §10.2.2).',
  },
}).map(([title, definitionsByTerm]) => ({ title, definitions: new Map(Object.entries(definitionsByTerm)) }));
