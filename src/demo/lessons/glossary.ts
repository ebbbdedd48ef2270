/** The words on the screen, each in a plain sentence. A test checks that every label is here. */

/** By topic; within one, in the order in which learners meet them. */
export const GLOSSARY: readonly {
  readonly title: string;
  readonly words: ReadonlyMap<string, string>;
}[] = [
  {
    title: 'Who leads',
    words: new Map([
      ['term', 'A round of voting, numbered: T4 is the fourth. Each has one leader at most.'],
      ['leader', 'The node that takes all writes and copies them to the others.'],
      ['follower', 'A node that copies what the leader sends.'],
      ['candidate', 'A node that asks the others for their votes.'],
      ['pre-vote', 'A node that asks whether it would win an election, before it starts one.'],
      ['vote', 'The node that this one voted for in its term. It has one vote in each.'],
      ['lead', 'The leader as this node knows it.'],
      ['quorum', 'More than half of the voters: 3 of 5. Every decision needs so many.'],
      ['tmo', 'Election timeout: how long the node waits for a leader before it asks for votes.'],
      ['hb', 'Heartbeat: the time until the leader sends the next one.'],
      ['lease', 'For a moment, the leader may answer reads without asking the others.'],
    ]),
  },
  {
    title: 'The log',
    words: new Map([
      ['log', 'The list of all changes, in one order. It is the same on all nodes in the end.'],
      ['safe', 'A majority has it on disk: it is not lost, whichever two of five nodes fail.'],
      ['not safe yet', 'Too few nodes have it, or the leader does not know yet that enough do.'],
      ['lost', 'Another entry was committed in its place. No client was told that it was safe.'],
      ['commit', 'Up to here a majority has the entries on disk: they can never be lost.'],
      ['last', 'The newest entry that the node has.'],
      ['apply', 'Up to here the node has applied the entries to its keys.'],
      ['no-op', 'An empty entry with which a leader begins its term.'],
      ['next', 'The entry that the leader sends this node next.'],
      ['match', 'Up to here the leader knows that the node has the same log.'],
      ['repl', 'Replicating: entries are sent as they come.'],
      ['probe', 'The leader looks for the point where the logs differ, or the node does not answer.'],
      ['snap', 'The node needs a snapshot: the leader no longer has the entries that it lacks.'],
      ['command', 'What the entry of this column does.'],
    ]),
  },
  {
    title: 'Nodes and links',
    words: new Map([
      ['frozen', 'Its thread is paused, and does not notice how time passes.'],
      ['crashed', 'Its thread has ended. Its memory is lost, its disk is not.'],
      ['learner', 'It receives the log and does not vote.'],
      ['joining', 'It becomes a voter as soon as the old and the new majority agree.'],
      ['leaving', 'It stops being a voter as soon as both majorities agree.'],
      ['grp', 'Nodes with the same letter can reach each other.'],
      ['cut', 'No message passes this link, or any link of this node.'],
    ]),
  },
  {
    title: 'Storage',
    words: new Map([
      ['wal', 'Write-ahead log: entries are on disk there before they are acknowledged.'],
      ['disk', 'Whether the node can write.'],
      ['snapshot', 'The whole state in one file, so that the log before it can be deleted.'],
      ['checkpoint', 'The index up to which the state is on disk without the log.'],
      ['revision', 'A number that grows with each write. Old values can be read at old revisions.'],
      ['memtable', 'New writes in memory, sorted. When it is full it becomes a table on disk.'],
      ['flushes', 'How often the memtable was written to disk.'],
      ['level', 'Tables on disk. Each level is merged into the next, larger one.'],
      ['compacting', 'Tables that are being merged, so that a read has fewer to search.'],
      ['cache', 'Blocks of tables that are kept in memory.'],
    ]),
  },
  {
    title: 'Answers',
    words: new Map([
      ['ok', 'It was done, and cannot be lost.'],
      ['refused', 'It was certainly not done.'],
      ['unknown', 'It may have been done or not: the answer was lost, or the node that should send it.'],
      ['waiting', 'There is no answer yet.'],
      ['linearizable', 'All answers are as if one node did one request after the other.'],
      ['behind', 'These nodes have applied fewer entries than others.'],
      ['p50', 'Half of the answers came at least as quickly.'],
    ]),
  },
];
