/** Levels with a broken quorum rule or a broken voting rule. See level.ts for the format. */

/** Chapters 3 and 4. */
export const MAJORITY_LEVELS: readonly string[] = [
  `# Half is plenty
# chapter: 3 More than half
# teaches: why a majority elects
# cluster: 4 nodes, seed 1
# broken: half-is-a-majority
# tools: crash, cut, partition, heal
# text: From here on, one rule of Raft is switched off in each level, and you are the network. Four nodes want a leader, and here half of the votes will do. Get two leaders in one term.
# goal: two leaders in one term
# hint: Two votes are enough. Who can vote for whom when a cable is cut?
# hint: Make two groups that both have half of the votes.
# hint: Partition n1 n2 | n3 n4, and let time run.
# try: cut n1 => n1 has one vote of four. The other three agree, as three seldom do.
# why: The two halves have no node in common, so nobody can object. Two majorities always share a node, and it votes only once.
# rule: Raft §5.2: a candidate needs votes from a majority
# you
partition n1 n2 | n3 n4
run until two leaders`,
  `# Two out of five ain't bad
# chapter: 3 More than half
# teaches: why "ok" takes a majority
# cluster: 5 nodes, seed 27, n3 n2 first
# broken: commits-one-short
# tools: crash, cut, partition, heal, write
# text: "Ok" is a promise: this write will never be lost. Here a leader says it as soon as two of five nodes have the write. Make it break its word.
# goal: broken promise
# hint: All five hear of a write within milliseconds. Who must not?
# hint: The next leader needs three votes. Let it find three who know nothing.
# hint: Partition n3 n1 | n2 n4 n5, write to n3, and let time run.
# try: write color blue; run until ok; crash n3 => The other four had blue already. Two would have been enough, but nobody stopped the post.
# try: cut n3; write color blue via n3 => One copy is not enough, even here: no "ok", no promise.
# why: Two confirmed it, and the other three elected a leader who had never heard of it. If it takes three, one of them is always among the voters.
# rule: Raft §5.3: an entry is committed once a majority has it
run until leader n3
run 100ms
# you
partition n3 n1 | n2 n4 n5
write color blue via n3
run 2s`,
  `# Ask a friend
# chapter: 3 More than half
# teaches: why a read takes a majority
# cluster: 5 nodes, seed 27, n3 n2 first
# broken: trusts-one-peer
# tools: crash, cut, partition, heal, write, read
# text: Before n3 answers a read, it asks the others: "Do I still lead?" Here a single "yes" is enough. Read an old color after a new one was confirmed.
# goal: broken promise
# hint: n3 needs a friend who knows as little as n3 does.
# hint: The others elect a new leader, and you write there. Be quick: n3 gives up soon.
# hint: Partition n3 n1 | n2 n4 n5. As soon as n2 leads, write color blue to n2, and read from n3.
# try: cut n3; run until leader n2; write color blue via n2; run 20ms; read color via n3 => n3 asked, and nobody answered. No friend, no answer.
# why: Two who knew nothing told each other that all was as before. In a majority, somebody would have known better.
# rule: Raft §8: before it answers a read, a leader exchanges heartbeats with a majority
run until leader n3
write color red
run 100ms
# you
partition n3 n1 | n2 n4 n5
run until two leaders
write color blue via n2
run until ok
read color via n3
run 2s`,
  `# The empty head
# chapter: 4 Who knows best?
# teaches: why voters compare lists
# cluster: 3 nodes, seed 1, n1 n3 first
# broken: any-log-wins
# tools: crash, restart, cut, heal, write
# text: Voters here do not ask what a candidate knows. Anybody may lead. Lose a write that had its "ok".
# goal: broken promise
# hint: You need a candidate who has missed something.
# hint: It has to come back before it can win, and whoever leads must be away by then.
# hint: Cut n3, write, crash n1, heal.
# try: write color blue; run until ok; crash n1 => n3 leads now, and has blue. It was there when you wrote.
# try: cut n3; write color blue; run until ok; heal => n1 still leads, and tells n3 at once what it has missed.
# why: n3 slept through the lesson and became the teacher. n2 knew better, and voted for it all the same.
# rule: Raft §5.4.1: a voter refuses a candidate whose log is older than its own
run until leader n1
write color red
run 100ms
# you
cut n3
write color blue
run until ok
crash n1
heal
run 2s`,
  `# The longer log
# chapter: 4 Who knows best?
# teaches: the later term wins, not the longer log
# cluster: 3 nodes, seed 1, n1 n2 first
# broken: longest-log-wins
# tools: crash, restart, cut, heal, write
# text: n1 led, was cut off, and took three writes that nobody confirmed. Now n2 leads. Here the candidate with the longest log wins. Sounds fair, doesn't it? Break a promise.
# goal: broken promise
# hint: Who has the longest log, and what is it worth?
# hint: There must be something to lose first. Write to n2.
# hint: Write, wait for the "ok", crash n2, heal.
# try: heal => n2 leads, and n1 has to throw its three writes away.
# try: crash n2; heal => n1 won, with three writes that nobody wanted. But there was no promise to break yet.
# why: Whoever talks to himself long enough has the longest log. But one entry of a new term is worth more than three of an old one. (n3 will notice in a moment, and stop rather than lie.)
# rule: Raft §5.4.1: the log with the later last term is more up to date; only then length counts
run until leader n1
write color white
run 100ms
cut n1
write color red via n1
write color blue via n1
write color pink via n1
run until leader n2
# you
write color gold via n2
run until ok
crash n2
heal
run 2s`,
];
