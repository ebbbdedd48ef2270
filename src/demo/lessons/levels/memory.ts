/** Levels where nodes forget what they must remember. See level.ts for the format. */

/** Chapter 5. */
export const MEMORY_LEVELS: readonly string[] = [
  `# The echo
# chapter: 5 Forgetting
# teaches: why each request has a number
# cluster: 3 nodes, seed 1, n1 n2 first
# broken: repeats-retries
# tools: crash, cut, write, read, delete
# text: The color is red, and answers to n1 take long today. A client that hears no answer asks again, and here nobody notices that it is the same request. Make the store tell a client something untrue.
# goal: broken promise
# hint: When does a client ask twice? And what, if the first time had worked?
# hint: Setting red twice harms nobody. Deleting it twice does: the second time there is nothing to delete.
# hint: Delete the color. As soon as another node has that in its list, crash n1.
# try: delete color; run until ok; crash n1 => It had its answer, and no reason to ask again.
# try: crash n1; delete color => The client had to wait for n2, but asked only once that counted.
# why: The client deleted red, and was told: "There was no color." It had met its own echo.
# rule: Raft §8: clients number their commands, and the state machine remembers the answers
run until leader n1
write color red
run until ok
run 100ms
slow n2>n1 80ms
slow n3>n1 80ms
# you
delete color
run until copies 2
crash n1
run 3s`,
  `# Lights out
# chapter: 5 Forgetting
# teaches: "I have it" means: on my disk
# cluster: 3 nodes, seed 1, n1 n2 first
# broken: log-without-sync
# tools: crash, restart, restart all, write, power cut
# text: A disk says "done" before it is. What counts is only on it when you have asked it to sync. These nodes never ask. New in your box: the main switch of the room.
# goal: broken promise
# hint: Where is a write before the disk was asked to keep it?
# hint: One node that forgets is not enough: the others still know.
# hint: Write, wait for the "ok", cut the power, restart all.
# try: write color blue; run until ok; crash n1; restart n1 => A crash takes the program. What it gave to the operating system is still written.
# why: Three nodes said "I have it", and all three had it in the same place: in memory. Three copies in one fire are one copy.
# rule: Raft, Figure 2: log and vote are on stable storage before the answer leaves
run until leader n1
run 100ms
# you
write color blue
run until ok
power cut
restart all
run 3s`,
  `# New disk, old name
# chapter: 5 Forgetting
# teaches: a node without its memory is a new node
# cluster: 3 nodes, seed 1, n1 n3 first
# broken: welcomes-the-wiped
# tools: crash, restart, heal, write, wipe
# text: n3 is cut off. The disk of n2 makes noises, and a helpful person offers to put in a new one: same name, just empty. Here nobody minds. Lose a write that had its "ok".
# goal: broken promise
# hint: Two nodes confirm a write. Which of them will have forgotten it tomorrow?
# hint: n1 must not be there to remind the others.
# hint: Write, wipe n2, crash n1, heal, restart n2.
# try: write color blue; run until ok; wipe n2; restart n2; run 300ms; heal => n1 was there, and told both of them all that they had missed.
# why: n2 had promised to remember blue. Its successor had the same name, no memory, and a vote. An empty disk must join as a new node.
# rule: Raft, Figure 2: what a server has voted and stored must survive, or it is another server
run until leader n1
run 100ms
cut n3
# you
write color blue
run until ok
wipe n2
crash n1
heal
restart n2
run 3s`,
  `# First day in office
# chapter: 5 Forgetting
# teaches: why a new leader begins with an empty entry
# cluster: 5 nodes, seed 27, n3 n1 first
# broken: reads-before-its-no-op
# tools: crash, cut, heal, write, read
# text: A new leader has every confirmed write in its list, but cannot tell yet which ones are confirmed. Here it answers reads all the same. The post is slow today: what n1 wants others to store is held back. Get an old answer.
# goal: broken promise
# hint: n1 must have your write, and must not hear that it was confirmed.
# hint: So the old leader has to die just after its "ok".
# hint: Write, run until "ok", crash n3 at once. When n1 leads, read.
# try: write color blue; run 300ms; crash n3; run until leader n1; read color => n3 had time to tell n1 that blue was confirmed.
# why: n1 had blue in its drawer and thought it was a draft. Its own first entry, the "no-op", would have told it: whoever confirms that confirms all before it.
# rule: Raft §8: a leader commits a blank no-op entry at the start of its term
run until leader n3
write color red
run 100ms
hold append from n1
# you
write color blue
run until ok
crash n3
run until leader n1
read color
run 1s`,
  `# Yesterday's yes
# chapter: 5 Forgetting
# teaches: a "yes" counts only if it was asked for after the read came in
# cluster: 3 nodes, seed 3, n1 n2 first
# broken: trusts-an-older-probe
# tools: crash, cut, heal, write, read
# text: "Do I still lead?" Here n1 does not ask before each read: the last "yes" will do, however old it is. Its clock runs ten times too slow, so it is patient. Read an old color after a new one was confirmed.
# goal: broken promise
# hint: The last "yes" that n1 heard was true when it was said. Make it untrue.
# hint: n1 must not hear that n2 leads.
# hint: Cut n1. When n2 leads, write color blue to n2, then read from n1.
# try: cut n1; read color via n1 => "Red", and red it is: nobody has written anything else yet.
# why: "You lead" was true yesterday. n1 kept it in a drawer, and took it out when it was wanted.
# rule: Raft §8, and Ongaro's thesis, §6.4: the heartbeats are sent after the read has come in
run until leader n1
write color red
run 100ms
clock n1 slow
run 60ms
# you
cut n1
run until two leaders
write color blue via n2
run until ok
read color via n1
run 2s`,
];
