/** Levels with all rules on: who leads, and what an "ok" is worth. See level.ts for the format. */

/** Chapters 1 and 2. */
export const FIRST_LEVELS: readonly string[] = [
  `# Off with its head
# chapter: 1 Who leads?
# teaches: silence starts an election
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: crash, cut
# text: Five computers keep one list. n3 leads them, and n1 would love to. Do n1 a favour.
# goal: leader n1
# hint: They elect somebody new when they hear nothing from their leader.
# hint: So n3 has to fall silent.
# hint: Press n3, then "crash", and let time run.
# try: crash n1 => Now n1 lies on the floor, and n3 still leads. Wrong victim.
# why: Nobody saw n3 fall. The others heard nothing for a quarter of a second, and that is enough for an election.
# rule: Raft §5.2: whoever hears from no leader stands for election
run until leader n3
run 100ms
# you
crash n3
run until leader n1`,
  `# Two kings
# chapter: 1 Who leads?
# teaches: one leader in a term, not one at a time
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: crash, cut, freeze
# text: "There is only one leader at a time." Everybody says so, and it is wrong. Make two nodes believe that they lead.
# goal: two leaders
# hint: The old leader must not notice that it has been replaced.
# hint: One that is cut off gives up after a quarter of a second. Who does not notice how time goes by?
# hint: Freeze n3, and let time run.
# try: cut n3 => So close! n3 noticed that nobody answers, and gave up just before the others had a new leader.
# try: crash n3 => A dead king is no second king.
# why: n3 sleeps, and dreams that it leads term 1. n1 leads term 2. That is allowed: only n1 has a majority, so only n1 can say "ok".
# rule: Raft §5.2, Election Safety: at most one leader in a term
run until leader n3
run 100ms
# you
freeze n3
run until two leaders`,
  `# Five can be too few
# chapter: 1 Who leads?
# teaches: a majority is more than half of all, not of those who are left
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: crash, cut, heal
# text: A new leader after every accident: how annoying. Put an end to it. Nobody may lead, and all five must stay alive. Press a node, or its number, to choose it.
# goal: divided
# goal: no leader
# hint: A leader needs three of five. How many may still reach each other?
# hint: One cut is not enough, and neither are two.
# hint: Cut off three nodes, one after the other. Any three.
# try: crash n3; crash n1; crash n2 => Nobody leads, but three are dead. All five were to stay alive.
# try: cut n3; cut n1 => The other three are a majority, just so.
# why: The last two see each other, and still may not lead. For all they know, the other three are having a party without them.
# rule: Raft §5.2: a leader needs votes from a majority of all servers
run until leader n3
run 100ms
# you
cut n3
cut n1
cut n2
run until no leader`,
  `# After you. No, after you!
# chapter: 1 Who leads?
# teaches: why each node waits for another time
# cluster: 5 nodes, seed 27, n3 n1 n2 first
# tools: freeze, thaw, crash
# text: n3 has just crashed. n1 and n2 are the quick ones, and one of them will soon ask for votes. Make both ask in the same term, so that they take each other's votes away.
# goal: two candidates in one term
# hint: Both must be ready to ask before either of them can win.
# hint: A winner needs three votes. Who must be asleep, so that there are only two?
# hint: Freeze n4 and n5, let 0.7 s pass, thaw n4.
# try: freeze n1; run 400ms; thaw n1 => n2 was quicker, and had no rival.
# why: Both stood ready, and waited for one more voter. It woke up, and both asked at once. That is why each node draws its waiting time by lot: next time, one will be first.
# rule: Raft §5.2: randomized election timeouts
run until leader n3
run 100ms
crash n3
# you
freeze n4
freeze n5
run 700ms
thaw n4
run 1s`,
  `# Gone, and nobody lied
# chapter: 2 What is an "ok" worth?
# teaches: a write without its "ok" may vanish
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: cut, heal, write
# text: Now you are a client, too. Write something, and make it vanish from every node.
# goal: lost
# hint: What three nodes have, stays. So who may hear of your write?
# hint: Only a leader that is cut off. Later the others must get the chance to overrule it.
# hint: Cut n3, write to n3 at once, wait until n1 leads, then heal.
# try: write color blue; run until ok; cut n3 => All five had it before you reached for the cable.
# try: cut n3; write color blue via n3; heal => n3 still led when you healed, and so it copied blue to all. Too kind.
# why: n3 never said "ok". It had your write alone, the others went on without it, and then n3 took over their list. No promise was broken.
# rule: Raft §5.3: where a follower contradicts its leader, the leader is right
run until leader n3
run 100ms
# you
cut n3
write color blue via n3
run until leader n1
run 100ms
heal
run until lost`,
  `# Schroedinger's write
# chapter: 2 What is an "ok" worth?
# teaches: "unknown" is not "no"
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: crash, cut, write
# text: Sometimes the answer is "unknown". Many programs take that for "failed". Show them: hear "unknown", and find the write done all the same. n1 is near n3 today; the others are far away.
# goal: unknown
# goal: color = blue
# hint: n3 must die after it has copied blue, and before it says "ok".
# hint: Watch n1: it has your write long before the others.
# hint: Write color blue to n3. As soon as n1 has blue, crash n3.
# try: crash n3; write color blue => The client looked for the next leader, and got its "ok". Well done, client.
# try: cut n3; write color blue via n3 => "Unknown", yes. But nobody else has blue.
# why: The others had blue in their lists, and the new leader finished the job. Only the answer died with n3. Whoever hears "unknown" has to look.
# rule: Raft §8: a leader may crash after it has committed and before it has answered
run until leader n3
run 100ms
slow n3>n2 80ms
slow n3>n4 80ms
slow n3>n5 80ms
# you
write color blue via n3
run until copies 2
crash n3
run until color = blue`,
  `# The heir who slept
# chapter: 2 What is an "ok" worth?
# teaches: nobody votes for a node that lacks what was promised
# cluster: 5 nodes, seed 27, n3 n5 first
# tools: crash, cut, heal
# text: Red was written while n5 was cut off. n5 is always the first to ask for votes. Make it win.
# goal: leader n5
# hint: Would you vote for somebody who has missed the news?
# hint: First the news, then the crown.
# hint: Heal, give it a moment, crash n3.
# try: crash n3; heal => n5 asks first, and hears "no" from everybody: it lacks red.
# why: n5 leads because it has red by now. Before, each of the others would have said: my list is newer than yours.
# rule: Raft §5.4.1, the election restriction
run until leader n3
cut n5
write color red via n3
run 100ms
# you
heal
run 100ms
crash n3
run until leader n5`,
  `# It knows, and does not say
# chapter: 2 What is an "ok" worth?
# teaches: a read needs a majority, too
# cluster: 5 nodes, seed 27, n3 n1 first
# tools: cut, heal, read
# text: The color is red. All five have it on their own disks. Ask one of them for the color, and make it refuse to tell.
# goal: refused
# hint: When can a node no longer be sure that red is still right?
# hint: When it hears from nobody.
# hint: Cut n3, and read from n3 at once.
# try: read color via n3 => "Red." n3 had asked the others whether it still leads, and they said yes.
# try: cut n3; read color => The client asked around, found the new leader, and heard "red".
# why: For all it knows, the others have a new leader and a new color by now. An old answer would be a wrong one. So it gives none.
# rule: Raft §8: before it answers a read, a leader exchanges heartbeats with a majority
run until leader n3
write color red
run 100ms
# you
cut n3
read color via n3
run until refused`,
];
