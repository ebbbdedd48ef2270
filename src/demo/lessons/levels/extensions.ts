/**
 * Levels on three extensions of Raft that the real store uses. The extensions improve availability, and safety does not depend on
 * them. For each extension, an earlier level shows the problem that the extension solves. See level.ts for the format.
 */

const N5_IS_ISOLATED = `run until leader n1
run 100ms
isolate n5
set x 1 via n1
run until ok`;

export const EXTENSION_LEVELS: readonly string[] = [
  `# A disruptive server
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: heal
# text: n5 has just been isolated, and has missed \`x=1\`. It cannot win an election, and the other four work well without it. All you can do is heal the network. Make the leader n1 step down.
# goal: follower n1
# hint: A leader steps down when it sees a higher term, in a request or in a reply.
# hint: What happens to the term of n5 while it hears no heartbeats?
# hint: Let time run until n5 is a candidate. Then heal the network.
# try: heal => n5 got a heartbeat before its election timeout elapsed, and simply caught up.
# why: n5 raised its term for an election that it could not win. When n1 saw that term, it had to step down. No safety property is violated, but the cluster commits no writes until it has elected a leader again. The next level prevents this.
# reference: Ongaro's thesis §9.6
${N5_IS_ISOLATED}
# solution
run until candidate
heal
run until follower n1`,
  `# Pre-vote
# cluster: 5 nodes, seed 27, n1 n2 first
# extensions: pre-vote
# tools: heal
# text: The same run with **pre-vote**: before a server begins a new term, it asks whether the others would vote for it. n5 has been isolated for two seconds, and has timed out several times. Look at its term, and bring it back.
# question: Will n1 have to step down this time?
# answer: Yes
# answer: No (right)
# goal: equal
# goal: leader n1
# hint: No majority has granted the PreVote of n5, so it is still in term 1.
# hint: Heal the network, and let time run.
# why: A PreVote changes no term and no vote. n5 never got a majority for one, so it stayed in term 1. It returned as a follower and caught up, and n1 led without interruption.
# reference: Ongaro's thesis §9.6
${N5_IS_ISOLATED}
run 2s
# solution
heal
run until equal`,
  `# Check-quorum
# cluster: 5 nodes, seed 27, n1 n2 first
# extensions: check-quorum
# tools: isolate
# text: In "Two leaders, two terms", a stale leader never stepped down, and its clients would have waited in vain. With **check-quorum**, a leader watches whether a majority still responds. Make n1 step down, although it never sees a higher term.
# goal: follower n1
# hint: n1 counts the servers that respond to its heartbeats, and itself.
# hint: As in "Two leaders, two terms", isolate n1, and let time run.
# try: isolate n5 => Three followers still respond. With n1, they are a majority.
# why: No majority responded for an election timeout, so n1 stepped down, still in term 1. Its clients can now look for another leader instead of waiting. This helps availability only: a paused leader cannot step down, so reads still need a majority.
# reference: Ongaro's thesis §6.2
run until leader n1
run 100ms
# solution
isolate n1
run until follower n1`,
  `# One broken link
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: cut n1>n2
# text: No extension is on. n1 is a healthy leader, and all five logs are equal. Make n2 the leader by cutting a single link, in one direction.
# goal: leader n2
# hint: n2 must miss its heartbeats, and still reach a majority.
# hint: Cut the link from n1 to n2, and let time run.
# try: cut n2>n1 => n1 misses the replies of n2, but n2 still gets its heartbeats.
# why: The others voted for n2, although they had just heard from a working leader. A server that was removed from the cluster gets no heartbeats either, and can depose one leader after another in this way. The next level prevents this.
# reference: Raft §6
run until leader n1
run 100ms
# solution
cut n1>n2
run until leader n2`,
  `# Leader stickiness
# cluster: 5 nodes, seed 27, n1 n2 first
# extensions: stickiness
# tools: cut n1>n2
# text: The same run with **leader stickiness**: a server ignores a RequestVote that arrives within the minimum election timeout of hearing from a leader. Cut the same link, and let n2 try two elections.
# question: Will n3 adopt the higher term of n2?
# answer: Yes
# answer: No (right)
# goal: n2 in term 3
# goal: leader n1 in term 1
# hint: n2 must miss its heartbeats, while the others still get theirs.
# hint: Cut the link from n1 to n2, and let time run.
# why: The others neither voted for n2 nor adopted its term. If n1 really fails, they vote as usual, since no election begins before the minimum timeout. But n2 would still depose n1 with its reply to a heartbeat, once the link heals. So the real store combines this with pre-vote and check-quorum.
# reference: Raft §6, thesis §4.2.3
run until leader n1
run 100ms
# solution
cut n1>n2
run until n2 in term 3`,
];
