/**
 * Levels on the extensions of Raft that the real store uses. The extensions improve availability, and safety does not
 * depend on them. The first level shows a problem, and the second has the extensions that solve it. See level.ts for
 * the format.
 */

const N5_IS_ISOLATED = `run until leader n1
run 100ms
isolate n5
set x 1 via n1
run until ok`;

export const EXTENSION_LEVELS: readonly string[] = [
  `# A disruptive server
# cluster: 5 nodes, seed 27, n1 n2 first
# stop: step down
# tools: heal
# text: n5 has just been isolated, and has missed \`x=1\`. It cannot win an election, and the other four work well without it. All you can do is heal the network. Make the leader n1 step down.
# goal: follower n1
# hint: A leader steps down when it sees a higher term, in a request or in a reply.
# hint: What happens to the term of n5 while it hears no heartbeats?
# hint: Let time run until n5 is a candidate. Then heal the network.
# try: heal => leader n1 in term 1; not term 2; equal => n5 got a heartbeat before its election timeout elapsed, and simply caught up. => Reset, and heal the network later.
# near-miss: candidate n5; leader n1 in term 1 => n5 has heard no heartbeat, and has raised its term. n1 leads until a message brings it that term.
# why: n5 raised its term for an election that it could not win. When n1 saw that term, it had to step down. That is safe, but nothing is committed until there is a leader again. Any server that misses heartbeats can do this, such as one that was removed from the cluster. The next level prevents it.
# reference: Raft §6, thesis §9.6
${N5_IS_ISOLATED}
# solution
run until candidate
heal
run until follower n1`,
  `# Pre-vote and check-quorum
# cluster: 5 nodes, seed 27, n1 n2 first
# extensions: pre-vote, check-quorum, stickiness
# tools: heal, cut n1>n2, isolate
# text: n5 is isolated again. With **pre-vote**, a server asks for support before it begins a term. With **leader stickiness**, a server that hears from a leader refuses. With **check-quorum**, a leader counts who responds. Make n1 step down now.
# goal: follower n1
# hint: No majority has granted a PreVote of n5, so it is still in term 1. Its return shows n1 no higher term.
# hint: n1 leads as long as a majority responds to its heartbeats, counting itself.
# hint: Isolate n1, and let time run.
# try: heal => leader n1 in term 1; follower n5; not term 2; equal => n5 is back, and n1 still leads: without a majority for its PreVote, n5 never left term 1. Take the majority away from n1 instead.
# try: cut n1>n2 => leader n1 in term 1; not follower n2 => n2 misses its heartbeats, but n3 and n4 still hear from n1, and refuse its PreVote. With them, n1 still has a majority. Take it away.
# why: n1 stays the leader until three of its four followers are out of touch, which costs it its majority. Unless it sees a higher term first, check-quorum then makes it step down, so that its clients can look elsewhere. Fewer servers cannot depose it: the others refuse their PreVote, so no term rises.
# reference: Ongaro's thesis §9.6, thesis §6.2
${N5_IS_ISOLATED}
run 2s
# solution
isolate n1
run until follower n1`,
];
