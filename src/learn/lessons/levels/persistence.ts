/** Levels on lost persistent state, retried commands, and reads on a new leader. See level.ts for the format. */
export const PERSISTENCE_LEVELS: readonly string[] = [
  `# A command applied twice
# cluster: 3 nodes, n1 n2 first
# broken: applies-retries-twice
# tools: del, crash
# text: The store has \`x=1\`, and replies to n1 are slow. The button under this text belongs to a client that retries a command, with the same serial number, if the leader crashes before it responds. **In this level, the state machine ignores serial numbers.** Make one \`del x\` delete x, and report that x did not exist.
# goal: violated Linearizability
# hint: The second of two deletes finds no x. So the first attempt has to survive in the log, while the client gets no response to it.
# hint: Press \`del x\` under the text, and let time run. Time stops when a follower has the entry.
# hint: When time stops, select n1 and crash it. Then keep running: n2 is elected, and the client sends its retry there.
# try: del x; run until ok; crash n1 => ok; 2 copies of entry 4 of term 1; n1 crashed; not two leaders => The client already had its response, so it had no reason to retry. => Reset, and crash n1 as soon as a follower has the entry.
# try: del x; crash n1 => ok; not 2 copies of entry 4 of term 1; n1 crashed; leader => n1 crashed before it sent the entry, so only the retry is applied. => Reset, and let time run until a follower has the entry.
# try: crash n1; del x => ok; not 1 copies of entry 4 of term 1; n1 crashed; leader => The command reached only the new leader, so it is in the log once. => Reset, and send it while n1 leads.
# near-miss: leader n1; waiting; 2 copies of entry 4 of term 1; not n1 committed 4 => A follower has the entry, and the client has no response yet. What would make it retry now?
# near-miss: leader n1; ok; n1 applied 3 => The client has its response, so it will not retry. => Reset, press \`del x\` under the text, and crash n1 before it can respond.
# why: The first attempt was committed, and deleted x. Then the retry was applied as well, and the client was told that x did not exist. With serial numbers, the state machine recognizes a retry and repeats its first response.
# reference: Raft §8: clients assign a unique serial number to every command
run until leader n1
set x 1
run until ok
run 100ms
slow n2>n1 80ms
slow n3>n1 80ms
# solution
del x
run until 2 copies of entry 4 of term 1
crash n1
run 3s`,
  `# No fsync
# cluster: 3 nodes, n1 n2 first
# broken: log-without-sync
# tools: get, set, crash, restart, power cut, restart all
# text: A write to a file stays in the operating system’s memory until \`fsync\` forces it to the disk. A server must have its log on stable storage before it replies to an RPC. **In this level, servers never sync their logs.** A client was told that \`x=1\` is committed. Make a read miss it.
# goal: violated Linearizability
# hint: The operating system survives the crash of a server process. What does it not survive?
# hint: One server that forgets is not enough, because the others still have the entry.
# hint: Cut the power, and restart all servers. When there is a leader, get x.
# try: crash n1; restart n1 => follower n1; n1 has entry 2 of term 1; not two leaders => A crash ends only the process. The operating system still has the entry, and writes it to the disk later.
# near-miss: n1 crashed; n2 crashed; n3 crashed => All servers are down. Restart them, and see what is left in their logs.
# near-miss: leader; n1 lacks entry 2 of term 1; not 1 copies of entry 2 of term 1; not term 2; not n2 crashed; not n3 crashed => The committed entry is gone, and even the terms have started over. No client has noticed yet: get x.
# why: The entry was committed, but all of its copies were in memory, and one power cut erased them together. Replication protects against servers that fail independently. Only stable storage protects against all of them failing at once.
# reference: Raft Figure 2: persistent state is updated on stable storage before responding to RPCs
run until leader n1
set x 1 via n1
run 100ms
# solution
power cut
restart all
run until leader n1
get x via n1
run 1s`,
  `# A wiped disk
# cluster: 3 nodes, n1 n3 first
# broken: accepts-a-wiped-member
# stop: refused vote, granted vote
# tools: wipe, crash, restart, timeout
# text: n3 is down, so only n1 and n2 store the committed \`x=1\`. Raft assumes that a server keeps its log and its vote across restarts. **In this level, a server may come back with an empty disk and vote as before.** Get a leader elected that lacks \`x=1\`.
# goal: violated Leader Completeness
# hint: n3 lacks the entry, and needs one more vote. Which server could be made to grant it?
# hint: n1 must not be there to replicate the entry again.
# hint: Wipe n2 and crash n1. Then restart n2 and n3.
# try: crash n1; restart n3 => leader n2; n2 has entry 2 of term 1 => n2 has \`x=1\`, so it refuses to vote for n3. Only n2 can win.
# try: wipe n2; restart n3 => leader n1; n3 has entry 2 of term 1 => n1 still leads, and replicates \`x=1\` to n3.
# near-miss: leader n1; not term 2; n1 lacks entry 2 of term 1 => The wiped servers forgot their terms too, so this is term 1 again. Leader Completeness is only about leaders of later terms. => Restart n1, so that another term begins.
# near-miss: leader; not leader n1; not term 2 => The wiped servers forgot their terms too, so this is term 1 again. Leader Completeness is only about leaders of later terms. => Go back, and elect a server that has kept its disk.
# near-miss: n3 has entry 2 of term 1; leader => n3 has received \`x=1\`, so electing it would lose nothing. => Go back, and keep the leader from reaching it.
# near-miss: n1 crashed; n2 lacks entry 2 of term 1; n1 has entry 2 of term 1; not 2 copies of entry 2 of term 1 => Only n1 still has \`x=1\`, and it is down. The other two are a majority once both are running.
# why: The majority that stored \`x=1\` and the majority that elected the new leader overlapped, but a wiped server had forgotten the entry. A server that has lost its disk must join as a new server, through a membership change.
# reference: Raft Figure 2: currentTerm, votedFor and the log are persistent state
run until leader n1
run 100ms
crash n3
set x 1 via n1
run 100ms
# solution
wipe n2
crash n1
restart n2
restart n3
run 3s`,
  `# The no-op entry
# cluster: 3 nodes, n1 n2 first
# broken: reads-before-its-no-op
# tools: set, get, crash, isolate, heal
# text: A new leader has all committed entries, but may not know which ones are committed. So it commits a no-op entry before it answers reads. **In this level, it answers at once.** The store has \`x=1\`, and entries that n2 sends are held back. Read \`x=1\` after a newer value was acknowledged.
# goal: violated Linearizability
# hint: n2 has to store your write without learning that it is committed.
# hint: Followers learn the commitIndex from the leader’s next message. n1 must not send one.
# hint: Set x to 2, and crash n1 when the response arrives. Once n2 leads, get x.
# try: set x 2 via n1; run 300ms; crash n1; run until leader n2; get x via n2 => leader n2; x = 2 on n2; n1 crashed => n1 had time to send its commitIndex, so n2 had applied \`x=2\`.
# near-miss: n2 committed 3; n2 applied 3; n2 has entry 3 of term 1; not two leaders => n2 knows that index 3 is committed, and has applied it. => Go back, and crash the leader of term 1 before its next heartbeat.
# near-miss: leader n1 in term 1; n1 committed 3; ok; not n2 committed 3; follower n2 => n1 has committed your write, but n2 does not know that yet. Keep n1 from telling it.
# near-miss: leader n2; n2 has entry 3 of term 1; not n2 committed 3; ok; write committed => n2 leads and has your write, but its commitIndex is still below it. Read x now.
# near-miss: leader n2; two leaders; n2 has entry 3 of term 1; not n2 committed 3; ok; write committed => n2 leads and has your write, but its commitIndex is still below it. Read x from n2 now.
# near-miss: n1 crashed; unknown; not two leaders; not 1 copies of entry 4 of term 1 => Your last request got no response, and a read may miss a write that was never acknowledged. => Go back, and crash n1 only when the response has arrived.
# why: The acknowledged write was in the new leader’s log, but beyond its commitIndex, so its state machine still had the old value. Committing the no-op of its own term would have committed all earlier entries with it.
# reference: Raft §8: each leader commits a blank no-op entry at the start of its term
run until leader n1
set x 1 via n1
run 110ms
hold append from n2
# solution
set x 2 via n1
run until ok
crash n1
run until leader n2
get x via n2
run 1s`,
];
