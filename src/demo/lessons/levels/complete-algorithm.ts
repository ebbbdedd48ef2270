/** The last level, which has all rules on and no solution. See level.ts for the format. */
export const FINAL_LEVEL = `# Try to break it
# cluster: 5 nodes, seed 27, n1 n2 first
# tools: crash, restart, restart all, timeout, isolate, partition, heal, set, get, del, freeze, thaw, clock n1 slow, disk n1 slow, cut n1>n2, slow n1>n2, hold, release, deliver, duplicate, drop
# text: Every rule is on, and you control the servers, the clients and the network. Try to violate a safety property. Raft has been proved safe under all these faults, so if you succeed, you have found a bug in this implementation.
# goal: violated
# hint: Repeat the moves of an earlier level, and see which rule stops them.
# hint: Safety does not depend on timing. You can make the cluster unavailable, but that violates no safety property.
# hint: We know of no solution.
# why: You have found a bug in this implementation. Please share this run and send us the link, which replays everything that you did.
# reference: Raft, Figure 3
run until leader n1
run 100ms
# solution`;
