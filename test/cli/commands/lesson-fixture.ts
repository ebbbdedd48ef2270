/** A level for the tests of `oxide-kv lesson`. */

export const LEVEL = `# Away with n1
# cluster: 3 nodes, seed 1, n1 n2 first
# tools: crash
# text: Make n2 the leader.
# goal: leader n2
# hint: Who is in the way?
# why: n1 was silent.
run until leader n1
# solution
crash n1
run until leader n2
`;
