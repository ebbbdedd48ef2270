/** Levels on leader election (§5.1, §5.2), with all rules on. See level.ts for the format. */
export const ELECTION_LEVELS: readonly string[] = [
  `# Crash the leader
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: crash, restart
# text: n1 is the leader of term 1, and its **heartbeats** keep restarting the election timers of the followers. Of these, n2 has the shortest **election timeout**. Make n2 the leader.
# goal: leader n2
# hint: A follower starts an election only when its election timeout elapses.
# hint: The heartbeats of n1 have to stop.
# hint: Select n1, crash it, and let time run.
# try: crash n2 => leader n1; n2 crashed => n1 still leads, and the others still get its heartbeats. And a crashed server cannot become a candidate.
# try: crash n3 => leader n1 in term 1; n3 crashed => A crashed follower causes no election. The others still get their heartbeats.
# why: No server saw the crash. n2 only noticed that the heartbeats had stopped. It became a **candidate**, began a new term, and won the votes of a **majority**.
# reference: Raft §5.2
run until leader n1
run 100ms
# solution
crash n1
run until leader n2`,
  `# Two leaders, two terms
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: crash, restart, isolate, heal
# text: It is often said that Raft has only one leader at a time. That is not what it guarantees. Make two servers act as leaders at the same moment.
# goal: two leaders
# hint: A leader steps down when it sees a higher term.
# hint: n1 must keep running, but must not hear of the next election.
# hint: Isolate n1, and let time run.
# try: crash n1 => leader n2; n1 crashed => n2 leads now, but a crashed server is not a leader. It will restart as a follower.
# try: isolate n2 => candidate n2; leader n1 => n2 becomes a candidate, but gets no vote except its own.
# try: isolate n3; isolate n4; isolate n5 => leader n1 in term 1; follower n2; candidate n3; candidate n4; candidate n5 => n3, n4 and n5 cannot get votes unless they reach other servers. A second leader needs a majority, too.
# why: The leader of the earlier term still leads it, because no message has told it of a later one. **Election Safety** holds: it allows one leader per term. The stale leader cannot commit a new entry, because a majority is in a later term and would reject it.
# reference: Raft §5.2
run until leader n1
run 100ms
# solution
isolate n1
run until two leaders`,
  `# No majority
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: crash
# text: After each crash of a leader, the others elect a new one. Make the elections fail for good: reach term 4 without a leader. How few crashes are enough?
# question: How many crashes could a cluster of six servers tolerate?
# answer: Two (right)
# answer: Three
# answer: Four
# goal: no leader
# goal: term 4
# hint: A candidate needs votes from a majority of all five servers.
# hint: Three running servers can still elect a leader, and two cannot.
# hint: Crash n1 and two other servers, and let time run.
# try: crash n1; crash n2 => leader; term 2 => The other three are still a majority, and elect a leader.
# try: crash n3; crash n4; crash n5 => leader n1 in term 1; follower n2 => n1 can commit nothing now, but n2 still gets its heartbeats, so no election begins.
# why: Once three servers are down, a server that is left starts one election after another, and never gets a third vote. It cannot tell a crash from a partition: the others might have a leader. Without a majority, Raft stays safe but is **unavailable**. Six servers need four votes, so they too tolerate only two crashes.
# reference: Raft §5.2
run until leader n1
run 100ms
# solution
crash n1
crash n4
crash n5
run until term 4`,
  `# A split vote
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: timeout
# text: The leader n1 has just crashed. In this network, n3 is close to n2, and n4 is close to n5. You can select any follower and make its election timeout elapse at once. Divide the four votes so that no candidate wins.
# goal: split vote
# hint: A candidate votes for itself, and every server votes only once per term.
# hint: You need a second candidate before the RequestVote of the first one reaches it.
# hint: While time is stopped, make n2 and n5 time out. Then let time run.
# try: timeout n2 => leader n2 in term 2 => n2 had no rival, and its log was up-to-date, so it won.
# why: Each running server has voted, and no candidate has three votes: this term will have no leader. With equal timeouts, that could repeat for ever. This is why election timeouts are **randomized**: most likely one server will now time out well before the others, and win the next term.
# reference: Raft §5.2
run until leader n1
run 100ms
slow n2>n4 40ms
slow n2>n5 40ms
slow n3>n4 40ms
slow n3>n5 40ms
slow n4>n2 40ms
slow n4>n3 40ms
slow n5>n2 40ms
slow n5>n3 40ms
crash n1
run 10ms
# solution
timeout n2
timeout n5
run until split vote`,
];
