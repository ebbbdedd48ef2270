/** Levels in which servers compare their logs in the wrong way. See level.ts for the format. */
export const UP_TO_DATE_LEVELS: readonly string[] = [
  `# The longest log wins
# cluster: 3 nodes, n1 n2 first
# broken: longest-log-wins
# stop: skipped check
# tools: crash, restart, isolate, heal, set, timeout
# text: n1 led term 1, was isolated, appended three entries that it could not commit, and crashed. Now n2 leads term 2 and has committed \`y=1\`. n3’s clock is slow. **In this level, voters compare only the lengths of logs.** Get a leader elected that lacks a committed entry.
# question: These are the terms of the entries in three logs. With the rule on, which log is the most up-to-date?
# answer: \`1 2 2 2\`
# answer: \`1 3 3\` (right)
# answer: \`1 3\`
# goal: violated Leader Completeness
# hint: Which server has the longest log, and which committed entries does it lack?
# hint: As long as n2 leads, it repairs the log of any server that comes back.
# hint: Crash n2, restart n1, and let time run.
# try: restart n1 => leader n2; n1 has entry 2 of term 2 => n2 still leads, and overwrites the three uncommitted entries of n1. Now n1’s log is no longer the longest.
# try: crash n2 => n1 crashed; n2 crashed => n3 alone is not a majority. Which other server could be a candidate?
# near-miss: n1 has entry 3 of term 2; leader => n1’s log has been repaired, so it has \`y=1\`. => Go back, and keep the leader from reaching it.
# why: A leader without a majority can append any number of entries, so length alone proves nothing. The voter’s log ended in a later term than the candidate’s, so it should have refused. Length decides only between logs that end in the same term.
# reference: Raft §5.4.1: the log whose last entry has the later term is more up-to-date
run until leader n1
run 100ms
isolate n1
set x 1 via n1
set x 2 via n1
set x 3 via n1
run until leader n2
crash n1
heal
set y 1 via n2
run 100ms
clock n3 slow
# solution
crash n2
restart n1
run 3s`,
  `# No consistency check
# cluster: 3 nodes, n1 n2 n3 first
# broken: ignores-the-previous-term
# stop: skipped check, rejected AppendEntries
# tools: set, heal, timeout
# text: n1 is isolated, and still leads term 1. n2 won term 2, sent n3 an entry for index 2, and crashed. A follower accepts AppendEntries only if its entry at \`prevLogIndex\` has the term \`prevLogTerm\`. **In this level, any entry at that index will do.** Make two logs agree at one index and differ before it.
# goal: violated Log Matching
# hint: When n3 is elected, it will send its no-op for index 3, with \`prevLogIndex\` 2. What does n1 need, to accept it?
# hint: n1 needs an entry of its own at index 2. An isolated leader still appends what clients send it.
# hint: Send a write to n1. Once it is in n1’s log, heal the network and let time run.
# try: heal => n1 rejected AppendEntries; n1 has entry 2 of term 2; leader n3 => n1 had no entry at index 2, so it rejected the first AppendEntries even here. Then the leader sent it both entries.
# near-miss: n1 has entry 2 of term 2; leader => n1 has received n3’s entry at index 2, so the logs match there. => Go back, and give n1 a different entry there first.
# near-miss: leader n1; n1 has entry 2 of term 1; n3 has entry 2 of term 2 => n1 and n3 differ at index 2, which Log Matching allows, because the terms differ. Now n3 has to lead, and send n1 the entry after it.
# why: The follower’s entry at \`prevLogIndex\` did not have the term \`prevLogTerm\`, and the follower appended after it anyway. The consistency check is the induction step of Log Matching: a follower extends its log only where it already matches the leader’s.
# reference: Raft §5.3: a follower refuses new entries unless it has the preceding entry, with the same index and term
run until leader n1
run 100ms
isolate n1
run until n3 has entry 2 of term 2
crash n2
run 10ms
# solution
set x 1 via n1
run until n1 has entry 2 of term 1
heal
run 3s`,
];
