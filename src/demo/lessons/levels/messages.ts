/** Levels that are played message by message, and the last one, where no rule is broken. See level.ts for the format. */

/** Chapters 6 and 7. */
export const MESSAGE_LEVELS: readonly string[] = [
  `# One vote, counted twice
# chapter: 6 Letter by letter
# teaches: count voters, not letters
# cluster: 5 nodes, seed 27, n3 n1 first
# broken: counts-votes-twice
# tools: duplicate, deliver, drop, heal
# text: n1 leads term 1, with three votes. n3 stands in the same term: it has its own vote, and n2's "yes" lies on the table. Two of five, that is not enough. Here candidates count letters.
# goal: two leaders in one term
# hint: n3 needs three. Who says that they must come from three nodes?
# hint: A network may bring the same letter twice.
# hint: Choose n2's "yes", "let it arrive twice", and again.
# try: deliver voteReply n2>n3 => Two of five votes. n3 is not amused.
# why: One voter, one envelope, two copies. Networks do that, and some real systems have counted like this.
# rule: Raft §5.2: votes from a majority of the servers, each of which votes once
hold voteReply n2>n3
run until candidate
partition n2 n3 | n1 n4 n5
run until leader n1
# you
duplicate voteReply n2>n3
run 10ms
duplicate voteReply n2>n3
run 100ms`,
  `# Amnesia
# chapter: 6 Letter by letter
# teaches: a vote is written down before it is given
# cluster: 3 nodes, seed 1, n1 n3 first
# broken: forgets-its-vote
# tools: deliver, drop, crash, restart
# text: n1 and n3 stand in the same term, and cannot hear each other. Both have written to n2: "Vote for me!" The letters lie on the table. Here a node that restarts forgets whom it voted for.
# goal: two leaders in one term
# hint: n2 decides. It says "yes" to one of them only.
# hint: What would make it say "yes" again?
# hint: Deliver one letter. When that node leads, restart n2, and deliver the other.
# try: deliver vote n1>n2; run 20ms; deliver vote n3>n2 => One "yes", one "no". n2 remembers.
# try: restart n2; run 60ms; deliver vote n1>n2; run 20ms; deliver vote n3>n2 => There was nothing to forget yet.
# why: n2 gave its only vote twice, and meant it both times. So a node writes its vote to disk first, and reads it again when it wakes up.
# rule: Raft, Figure 2: votedFor is on stable storage before the answer leaves
cut n1>n3
cut n3>n1
hold vote from n1
hold vote from n3
run until candidate
run 95ms
hold append from n1
hold heartbeat from n1
# you
deliver vote n1>n2
run 10ms
restart n2
run 60ms
deliver vote n3>n2
run 100ms`,
  `# The late letter
# chapter: 6 Letter by letter
# teaches: an old letter is short, not right
# cluster: 3 nodes, seed 1, n1 n2 first
# broken: cuts-on-every-append
# tools: deliver, drop, crash, restart, heal
# text: n3 is cut off. n1 and n2 have a new size and a new color, both confirmed. The first letter, with the size alone, got stuck and still lies on the table. Here a follower deletes all that lies behind what a letter brings.
# goal: broken promise
# hint: What does n2 do with the old letter?
# hint: n1 still knows better. Who does not?
# hint: Deliver the letter, crash n1, heal.
# try: crash n1; heal => n2 has blue, and n3 gets it from n2.
# try: deliver append n1>n2; heal => n2 has torn out a page. But n1 still leads, and still has it.
# why: n2 tore a page out because yesterday's newspaper did not mention it. Delete what contradicts the leader, and nothing else.
# rule: Raft §5.3, Figure 2: "if an existing entry conflicts with a new one", only then delete
run until leader n1
run 100ms
cut n3
write color white
run 100ms
write size 7
run 3ms
hold next append n1>n2
write color blue
run until ok
run 20ms
# you
deliver append n1>n2
run 10ms
crash n1
heal
run 2s`,
  `# Figure 8
# chapter: 6 Letter by letter
# teaches: only entries of the own term are confirmed by counting
# cluster: 5 nodes, seed 27, n1 n5 first
# broken: commits-old-terms-by-counting
# messages: one entry each
# tools: deliver, drop, crash, restart, heal
# text: The most famous picture of the paper, and you draw it. n1 leads term 3. Red, from term 1, is on n1 and n2. n5 is down, with another entry of term 2 in its place. Here red is confirmed as soon as three have it. Confirm it, and lose it.
# goal: confirmed entry lost
# hint: n1 has to hear from two others that they have red. n3 refuses the first letter: something is missing before it.
# hint: n5 wins against everybody whose last entry is older than term 2. Who must not vote?
# hint: Deliver to n2, to n3, and to n3 again. Red is confirmed. Crash n1 and n2, restart n5.
# try: deliver append n1>n2; run 10ms; deliver append n1>n3; run 10ms; deliver append n1>n3; run 10ms; crash n1; restart n5 => n2 has an entry of term 3, and beats n5. Red is safe, this time.
# try: crash n1; restart n5 => n2 leads, and has red. And so far, nobody had confirmed anything.
# why: Three had red, and it was not safe: n5 had something younger in that place. Only an entry of term 3 on top of red would have kept n5 out.
# rule: Raft §5.4.2, Figure 8: a leader counts copies only for entries of its own term
run until leader n1
write color white
run 100ms
partition n1 n2 | n3 n4 n5
write color red via n1
run until copies 2
crash n1
hold append from n5
run until leader n5
crash n5
drop append from n5
heal
hold append from n1
restart n1
run until leader n1
run 20ms
# you
deliver append n1>n2
run 10ms
deliver append n1>n3
run 10ms
deliver append n1>n3
run 10ms
crash n1
crash n2
restart n5
run 2s`,
  `# The real rules
# chapter: 7 Can you break it?
# teaches: what you have broken so far was never Raft
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: crash, cut, partition, write, read, heal, restart, restart all, freeze, thaw, delete, clock n1 slow, disk n1 slow, cut n1>n2, slow n1>n2, hold, release, deliver, duplicate, drop
# text: Nothing is switched off, and you have everything that you had before. Make it lose a promise. Nobody has, so far: if you do, it is a fault of this store, and the copied run is the report.
# goal: broken promise
# hint: Go back to a level that you liked. Do the same here, and see who says no.
# hint: Each rule was there because of one of your tricks. Two tricks at once?
# hint: There is no third hint. We do not know how, either.
# why: Then we were wrong, and you have found a fault of this store. Please copy this run, and send it to us: it is the report, and plays all that you did again.
# rule: Raft, Figure 3: five properties that always hold
run until leader n3
run 100ms
# you`,
];
