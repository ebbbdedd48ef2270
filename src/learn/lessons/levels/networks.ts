/** Levels in which messages are duplicated or delayed, and Figure 8 of the paper. See level.ts for the format. */

/**
 * Returns the near miss of Figure 8 in which a follower knows that `x=7` is committed, and so refuses to overwrite it.
 */
function describeInformedFollower(name: string): string {
  return `# near-miss: follower ${name}; ${name} committed 2; ${name} has entry 2 of term 2; n5 has entry 2 of term 3; not two leaders => A follower has learned that \`x=7\` is committed. Unlike the servers of the paper, ours halt rather than overwrite such an entry. => Go back, and crash the leader as soon as its own commitIndex is 2.`;
}

export const NETWORK_LEVELS: readonly string[] = [
  `# A vote counted twice
# cluster: 5 nodes, n3 n1 first
# broken: counts-votes-twice
# stop: skipped check
# tools: duplicate, deliver, drop, heal
# text: n1 leads term 1 with three votes. Across the partition, n3 is a candidate in the same term. It has its own vote, and n2’s vote is held back. Click that message, between n2 and n3, to act on it. **In this level, a candidate counts replies instead of voters.** Make n3 a leader of term 1 too.
# goal: violated Election Safety
# hint: n3 needs three votes. Here they need not come from three servers.
# hint: A network may deliver the same message more than once.
# hint: Click n2’s reply to n3, or press \`m\` to select it. Duplicate it, then deliver the original as well.
# try: deliver voteReply n2>n3 => candidate n3; not n3 in term 2; leader n1 => n3 has two votes of five, and the reply has been delivered. => Go back, and make it count more than once.
# near-miss: n3 in term 2; not two leaders => n3 has left term 1, so votes for that term no longer count. => Go back, and act before its election timeout.
# why: A server voted once, but the candidate received that vote twice. Raft assumes that the network may duplicate messages, so a candidate has to keep the set of servers that voted for it, not a counter.
# reference: Raft §5.2: a candidate needs votes from a majority of the servers
hold voteReply n2>n3
partition n2 n3 | n1 n4 n5
run until leader n1
# solution
duplicate voteReply n2>n3
deliver voteReply n2>n3
run 100ms`,
  `# A forgotten vote
# cluster: 3 nodes, n1 n3 first
# broken: forgets-its-vote
# tools: deliver, drop, crash, restart
# text: n1 and n3 are candidates in term 1, and cannot reach each other. Their RequestVote messages to n2 are held back: click one to act on it. All clocks are slow, so you have time. **In this level, a server forgets \`votedFor\` when it restarts.** Get both of them elected in term 1.
# goal: violated Election Safety
# hint: n2 decides the election, and grants only one vote in a term.
# hint: What would make n2 believe that it has not voted yet?
# hint: Deliver n1’s request. When n1 leads, restart n2. Once n2 is running again, deliver n3’s request.
# try: deliver vote n1>n2; run until leader n1; deliver vote n3>n2 => leader n1 in term 1; n2 voted for n1; n2 rejected RequestVote => n2 granted the first request and refused the second, because it remembers its vote.
# try: restart n2; run 60ms; deliver vote n1>n2; run until leader n1; deliver vote n3>n2 => leader n1 in term 1; n2 voted for n1 => n2 restarted before it had voted, so there was nothing to forget.
# near-miss: leader n1; n2 voted for n1; not term 2 => n1 has won with n2’s vote. As long as n2’s \`votedFor\` is n1, it will refuse n3.
# near-miss: leader n3; n2 voted for n3; not term 2 => n3 has won with n2’s vote. As long as n2’s \`votedFor\` is n3, it will refuse n1.
# why: A server voted twice in one term, so it did not help that the two majorities overlapped. That is why \`votedFor\` is persistent state: a server writes it to stable storage before it replies, and reads it back when it restarts.
# reference: Raft Figure 2: votedFor is persistent state
cut n1>n3
cut n3>n1
hold vote from n1
hold vote from n3
run until two candidates in one term
clock n1 slow
clock n2 slow
clock n3 slow
run 10ms
# solution
deliver vote n1>n2
run until leader n1
restart n2
run 60ms
deliver vote n3>n2
run 100ms`,
  `# A delayed AppendEntries
# cluster: 3 nodes, n1 n2 first
# broken: truncates-on-every-append
# stop: skipped check
# tools: deliver, drop, crash, restart
# text: n3 is down. n1 has committed \`x=1\` and \`y=2\` with n2. An early AppendEntries with only \`x=1\` was delayed, and is still on its way to n2: click it to act on it. **In this level, a follower deletes everything after the entries that it receives.** Get a leader elected that lacks \`y=2\`.
# goal: violated Leader Completeness
# hint: What will n2 do with \`y=2\` when the old message arrives?
# hint: After that, only n1 has \`y=2\`. The other two servers are a majority.
# hint: Deliver the delayed message, crash n1, and restart n3.
# try: crash n1; restart n3 => leader n2; n2 has entry 3 of term 1 => n2 still has \`y=2\`, so the next leader has it too.
# near-miss: n2 committed 3; leader n1 => n2 has learned that \`y=2\` is committed, and would halt instead of deleting it. => Go back, and deliver the old message before the next heartbeat.
# near-miss: n2 lacks entry 3 of term 1; leader n1 => n2 has deleted a committed entry, but n1 still leads and has it. The next leader must be elected without n1.
# near-miss: n2 lacks entry 3 of term 1; n3 crashed; n1 crashed; not n2 crashed; not 2 copies of entry 3 of term 1 => Only n1 has \`y=2\`, and it is down. n2 needs a second vote.
# why: The old message did not conflict with the follower’s log: it was only shorter. By deleting the rest, the follower took back an acknowledgement that its leader had counted. Messages can arrive in any order, so a follower deletes entries only at a conflict: same index, different term.
# reference: Raft §5.3: a follower deletes an entry, and all that follow it, only if it conflicts with a new one
run until leader n1
run 110ms
crash n3
set x 1 via n1
run until n1 has entry 2 of term 1
hold next append n1>n2
set y 2 via n1
run until ok
# solution
deliver append n1>n2
run until n2 lacks entry 3 of term 1
crash n1
restart n3
run 2s`,
  `# Figure 8
# cluster: 5 nodes, n5 n1 first
# broken: commits-old-terms-by-counting
# no-op: off
# stop: skipped check, overwrite
# tools: crash, restart, set, timeout
# text: This is step (a) of the figure: n1 leads term 2, and \`x=7\` at index 2 has reached only n2. As in the figure, leaders add no no-op. What n5 appends in term 3 reaches nobody. **In this level, a leader commits any entry that a majority stores, even of an earlier term.** Commit \`x=7\`, then get it overwritten.
# question: What makes the log of a candidate without \`x=7\` good enough for a voter that has it?
# answer: A higher \`currentTerm\`
# answer: A higher \`lastLogIndex\`
# answer: A higher \`lastLogTerm\` (right)
# goal: violated Leader Completeness
# goal: equal
# hint: (b) Crash n1. n2 to n4 have slow clocks, so n5 times out, and wins term 3 with the votes of n3, n4 and itself. Send it a write, for index 2.
# hint: (c) Crash n5 and restart n1. n1 loses term 3, in which n3 and n4 voted for n5. It wins term 4, and replicates \`x=7\`. Do not write in term 4.
# hint: (d) Crash n1 and restart n5. Its last entry is of term 3, so n2, n3 and n4 all vote for it. Let it replicate its log.
# try: crash n1; run until leader n5; crash n5; restart n1 => n5 crashed; n5 lacks entry 2 of term 3; follower n1 => n5 crashed before it had an entry of term 3. Without one, it cannot win against servers that have \`x=7\`.
# near-miss: 3 copies of entry 3 of term 4; 3 copies of entry 2 of term 2; not two leaders => This is case (e) of the figure: an entry of term 4 is on a majority, so no server without \`x=7\` can win, and \`x=7\` is safely committed. “Diagram” shows its logs. => Go back, and send no write in term 4.
${['n2', 'n3', 'n4'].map(describeInformedFollower).join('\n')}
# near-miss: violated Leader Completeness; leader n5; n5 lacks entry 2 of term 2 => n5 leads without the committed \`x=7\`, which violates Leader Completeness. Let time run, and watch index 2.
# near-miss: 3 copies of entry 2 of term 2; not 1 copies of entry 2 of term 3; not 1 copies of entry 2 of term 4; not two leaders => \`x=7\` is on a majority, and no log has an entry of term 3 at index 2, with which to overwrite it. => Go back: in (b), the leader of term 3 must get a write, and must keep that entry until (d).
# near-miss: leader n5; n5 in term 5; n5 has entry 2 of term 3; not violated => n5 has won, but \`x=7\` was never committed, so it may be overwritten. => Go back to (c), and wait until the leader’s commitIndex is 2.
# near-miss: n1 crashed; n5 crashed; 3 copies of entry 2 of term 2; n5 has entry 2 of term 3 => \`x=7\` is on a majority, and n1 is down. To finish (d), restart n5.
# near-miss: leader n1; n5 crashed; n1 committed 2; n5 has entry 2 of term 3; n1 has entry 2 of term 2 => That is (c): n1 has committed \`x=7\` of term 2 by counting replicas. For (d), crash n1 before it tells the followers, and restart n5.
# near-miss: leader n1 in term 4; n5 crashed; n5 has entry 2 of term 3; n1 has entry 2 of term 2 => n1 could not win term 3, because n3 and n4 had voted for n5 in it. Now it leads term 4. To finish (c), let it replicate \`x=7\` until its commitIndex is 2.
# near-miss: candidate n1; n5 crashed; n1 in term 3; n5 has entry 2 of term 3; not n1 in term 4; n3 voted for n5; n4 voted for n5 => n1 restarted in term 2, so its first election is for term 3. It cannot win that term: n3 and n4 have already voted for n5 in it. Let time run, until n1 tries again in term 4.
# near-miss: leader n5 in term 3; n5 has entry 2 of term 3 => That is (b): n5 has a different entry at index 2. For (c), crash n5 first.
# near-miss: leader n5 in term 3; n5 lacks entry 2 of term 2; n5 lacks entry 2 of term 3 => n5 leads term 3, but has nothing at index 2 yet. To finish (b), send a write to n5.
# near-miss: n1 crashed; n5 crashed; n5 has entry 2 of term 3; not term 4 => Both n1 and n5 are down. For (c), restart n1.
# why: \`x=7\` was on a majority, yet a server without it could win: its last entry had a later term. That entry then overwrote the committed one. Had the leader in (c) first replicated an entry of its own term on a majority, as in (e), the rival could not have won. So a leader counts replicas only for entries of its own term.
# reference: Raft §5.4.2: a leader never commits entries from previous terms by counting replicas
run until leader n5
set y 5 via n5
run 100ms
clock n2 slow
clock n3 slow
clock n4 slow
timeout n1
run until leader n1
run 20ms
partition n1 n2 | n3 n4 n5
set x 7 via n1
run until 2 copies of entry 2 of term 2
run 10ms
heal
hold append from n5 in term 3
# solution
crash n1
run until leader n5
set x 9 via n5
run until n5 has entry 2 of term 3
crash n5
restart n1
run until n1 committed 2
crash n1
restart n5
run 3s`,
];
