/** Levels in which fewer servers than a majority can make a decision. See level.ts for the format. */
export const MAJORITY_LEVELS: readonly string[] = [
  `# Elected by half
# cluster: 4 nodes, n1 n3 first
# broken: half-is-a-majority
# stop: skipped check
# tools: partition, isolate, timeout, crash, heal
# text: In the next four chapters, each level switches off one rule of Raft. These four servers have no leader yet. A candidate needs votes from a majority, which is three. **In this level, half is enough.** Get two leaders elected in the same term.
# question: How many servers must vote twice in that term?
# answer: None (right)
# answer: One
# answer: Two
# goal: violated Election Safety
# hint: A candidate votes for itself, so here it needs only one more vote.
# hint: Before the first election, make two groups that each have half of the votes.
# hint: Partition n1 and n2 from n3 and n4, then let time run.
# try: isolate n1 => candidate n1 => n1 has only its own vote, one of four. Each of the two leaders that you want needs a second voter.
# near-miss: two leaders => There are two leaders, but in different terms, which Raft allows. => Go back, and split the cluster before the first election.
# why: The two halves have no server in common, so each elected a leader for the same term. Any two majorities share a server, and a server votes for at most one candidate in a term.
# reference: Raft §5.2: a candidate needs votes from a majority of the servers
# solution
partition n1 n2 | n3 n4
run until two leaders`,
  `# Committed without a majority
# cluster: 5 nodes, n1 n3 first
# broken: commits-without-majority
# stop: skipped check
# tools: partition, isolate, set, crash, heal
# text: A leader commits an entry of its term once a majority stores it: three of these five servers. **In this level, two are enough.** Let n1 commit an entry, and get a leader elected that does not have it.
# goal: violated Leader Completeness
# hint: A new entry reaches all five servers within milliseconds. Decide first who must not get it.
# hint: The next leader still needs three votes. Keep the entry away from three servers.
# hint: Partition n1 and n2 from the others, send a write to n1, and let time run.
# try: set x 1 via n1; run until ok; crash n1 => leader; n1 crashed; 5 copies of entry 2 of term 1 => Two copies were enough to commit, but all five servers received the entry. So the next leader has it too.
# try: isolate n1; set x 1 via n1 => n1 has entry 2 of term 1; not 2 copies of entry 2 of term 1; leader n1 => One copy is not enough, even here. An uncommitted entry may be lost without violating anything.
# near-miss: leader n1 in term 1; leader n3 in term 2; n3 lacks entry 2 of term 1; n1 lacks entry 2 of term 1 => n3 is now the leader of term 2. You still need n1 to commit an entry: send a write to n1. It needs one follower that replies.
# why: Two servers stored the entry, and the other three elected a leader without it. If a commit takes three, every majority of voters includes a server that has the entry, and that server refuses a candidate that lacks it.
# reference: Raft §5.3: an entry is committed once the leader that created it has replicated it on a majority in that same term
run until leader n1
run 100ms
# solution
partition n1 n2 | n3 n4 n5
set x 1 via n1
run 2s`,
  `# A stale read
# cluster: 5 nodes, n1 n3 first
# broken: trusts-one-peer
# tools: partition, isolate, set, get, crash, heal
# text: n1 leads, and has committed \`x=1\`. Before a leader answers a read, it exchanges heartbeats with a majority, to check that it has not been deposed. **In this level, one reply is enough.** Read \`x=1\` after a newer value was acknowledged.
# goal: violated Linearizability
# hint: n1 needs one follower that has not heard of a newer term either.
# hint: Let the other three elect a leader, and write a new value there.
# hint: Partition n1 and n2 from the others. When n3 leads, set x to 2 at n3. After the response, get x from n1.
# try: isolate n1; run until two leaders; set x 2 via n3; run until ok; get x via n1 => refused; leader n1 in term 1; two leaders => No server replies to n1’s heartbeats, so n1 does not answer the read. Keep one follower connected to n1.
# near-miss: leader n1 in term 1; two leaders; x = 1 on n1; not x = 1; write committed; ok => The new leader has committed your write, and n1 still believes that it leads. Now get x from n1. It needs one follower that replies.
# near-miss: two leaders; x = 1 => There are two leaders, but \`x=1\` is still the latest value. Write another one at the leader of the later term.
# why: The old leader and the follower that replied had both missed the newer term, so the read was answered from a stale state machine. Every majority includes a server that voted in the newer term, and its reply would have made the old leader step down.
# reference: Raft §8: a leader exchanges heartbeats with a majority before it responds to a read
run until leader n1
set x 1 via n1
run 100ms
# solution
partition n1 n2 | n3 n4 n5
run until two leaders
set x 2 via n3
run until ok
get x via n1
run 1s`,
];
