/** Levels on log replication and clients (§5.3, §5.4.1, §8), with all rules on. See level.ts for the format. */
export const REPLICATION_LEVELS: readonly string[] = [
  `# An overwritten write
# cluster: 5 nodes, seed 27, n1 n2 first
# stop: overwrite
# tools: isolate, heal, set
# text: Now you are a client, too. Get a write into the log of a leader, and then make it disappear from every log.
# goal: any write lost
# hint: A committed entry stays for ever. So n1 must not replicate the write on a majority.
# hint: An isolated leader still appends entries. The next leader will put one of its own at the same index.
# hint: Isolate n1 and write to it. Wait until n2 leads, then heal the network.
# try: set x 1 via n1; run until ok; isolate n1 => ok; write committed; leader n1 => The entry was committed before you isolated n1. Every later leader has it.
# try: isolate n1; set x 1 via n1; heal => leader n1 in term 1; write committed => n1 was still the leader when the network healed, so it replicated the entry and committed it.
# near-miss: write committed; equal; leader => Your last write is committed, so every later leader has it. Keep the next one away from the followers.
# why: A later leader lacked that write, and began its term with a **no-op**, an empty entry (§8). The old leader’s log conflicted with it, so the old leader deleted its own entries from there on. The lost write was never committed, and you were never told that it succeeded.
# reference: Raft §5.3
run until leader n1
run 100ms
# solution
isolate n1
set x 1 via n1
run until leader n2
heal
run until any write lost`,
  `# An unknown outcome
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: set, crash
# text: A client that gets no response often assumes that its write failed. Show that this is wrong: make the outcome of a write unknown to the client, and have it committed anyway. The replies of the followers to n1 are slow.
# goal: unknown write committed
# hint: n1 responds only when it knows that a majority stores the entry.
# hint: The entry must survive, and n1 must not.
# hint: Write to n1. When a majority has the entry, crash n1 before the replies arrive.
# try: set x 1 via n1 => ok; n1 committed 2; leader n1 => The replies arrived, n1 committed the entry, and the client was told so.
# near-miss: ok; leader n1 => The client got its response. Write again, and do not let n1 respond.
# near-miss: waiting; copies 3; leader n1 => A majority stores your write, but n1 does not know that yet. Keep it from responding.
# why: A crash kept the response from the client, but the entry had reached other logs. If the leader has crashed, the next one commits such an entry together with the no-op of its own term. A client that simply retries might have its command applied twice, so clients give each command a serial number.
# reference: Raft §8
run until leader n1
run 100ms
slow n2>n1 200ms
slow n3>n1 200ms
slow n4>n1 200ms
slow n5>n1 200ms
# solution
set x 1 via n1
run until copies 3
crash n1
run until unknown write committed`,
  `# The consistency check
# cluster: 5 nodes, seed 27, n1 n2 first
# stop: rejected AppendEntries, rejection reply
# tools: timeout, heal
# text: The isolated n1 has conflicting entries from index 3. A follower rejects AppendEntries unless it has \`prevLogTerm\` at \`prevLogIndex\`. For each follower, the leader keeps \`nextIndex\`, the next entry to send, and \`matchIndex\`, the last one known to match. Make n1 reject a request for this reason, and end with equal logs.
# goal: n1 rejected AppendEntries
# goal: equal
# hint: On n2, the nextIndex for n1 is 3. So n2 will send prevLogIndex 2, and n1 has that entry.
# hint: A new leader assumes that all logs equal its own: it sets each nextIndex just after its last entry.
# hint: Make n3 time out, and wait until it leads. Then heal the network.
# try: heal => equal; leader n2 in term 2; not n1 rejected AppendEntries => The log is repaired, but without a rejection: n2 sent prevLogIndex 2 and prevLogTerm 1, and the logs agree there. => Reset, and make another move before you heal the network.
# near-miss: n1 has entry 4 of term 2; leader n2 in term 2; not n1 rejected AppendEntries => n2 repaired the log without a rejection, because n1 had the entry at prevLogIndex. Start again, and change the leader before you heal the network.
# why: A follower rejects a request unless it has prevLogTerm at prevLogIndex. The leader lowers \`nextIndex\` until the check passes (ours skips several entries at once), and the follower copies the rest. By induction, this gives **Log Matching**: logs with an entry of the same index and term are identical up to it.
# reference: Raft §5.3
run until leader n1
set x 1 via n1
run 100ms
isolate n1
set y 2 via n1
run 20ms
set y 3 via n1
run until leader n2
set x 4 via n2
run 100ms
# solution
timeout n3
run until leader n3
heal
run until equal`,
  `# The election restriction
# cluster: 5 nodes, seed 27, n1 n2 first
# stop: refused vote, granted vote
# tools: timeout, heal
# text: \`x=1\` was committed while n5 was isolated. You can select any follower and make its election timeout elapse at once. Make n5 the leader.
# goal: leader n5
# hint: A RequestVote carries the index and term of the last entry of the candidate. Voters compare them with their own.
# hint: n5 has to catch up before it becomes a candidate.
# hint: Heal the network, wait until n5 has the entry, and then make n5 time out.
# try: heal; timeout n5 => n1 rejected RequestVote; n2 rejected RequestVote; n3 rejected RequestVote; n4 rejected RequestVote; n5 lacks entry 2 of term 1; not term 3 => All four refused: their logs end with the same term as that of n5, and are longer.
# try: timeout n5 => candidate n5; leader n1 in term 1 => The RequestVotes of n5 reach nobody while it is isolated.
# near-miss: candidate n5; n5 lacks entry 2 of term 1; not two leaders => n5 is a candidate, but it lacks \`x=1\`. No server that has the entry will vote for it.
# why: n5 could win only when its log was at least as **up-to-date** as those of a majority. Every majority includes a server with each committed entry. So a new leader already has all of them: this is **Leader Completeness**.
# reference: Raft §5.4.1
run until leader n1
run 100ms
isolate n5
set x 1 via n1
run until ok
# solution
heal
run until copies 5
timeout n5
run until leader n5`,
];
