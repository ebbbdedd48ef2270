/** Levels on log compaction (§7) and membership changes (§6), with all rules on. See level.ts for the format. */
export const SNAPSHOT_AND_MEMBERSHIP_LEVELS: readonly string[] = [
  `# InstallSnapshot
# cluster: 5 nodes, seed 27, n1 n2 first
# stop: InstallSnapshot
# tools: snapshot, restart
# text: A log cannot grow for ever. Each server may save its state machine as a **snapshot**, and discard the entries that it covers. n5 has crashed and missed three writes. Make it catch up without ever receiving their entries.
# goal: n5 received InstallSnapshot
# goal: equal
# hint: The leader sends entries as long as it has them.
# hint: Servers take snapshots independently. Only the log of the leader matters here.
# hint: Take a snapshot on n1. When its entries are gone, restart n5.
# try: restart n5 => follower n5; equal; not n5 received InstallSnapshot; leader n1 => n1 still had the entries, and sent them with AppendEntries.
# try: snapshot n2; run 100ms; restart n5 => snapshot on n2; follower n5; equal; not n5 received InstallSnapshot; leader n1 => n2 discarded its own entries, but the leader n1 still had them.
# why: The leader had discarded the next entry that n5 needed, so it sent **InstallSnapshot**. A snapshot covers only committed entries. It keeps the index and term of the last one, \`lastIncludedIndex\` and \`lastIncludedTerm\`, for the consistency check of the next AppendEntries.
# reference: Raft §7
run until leader n1
run 100ms
crash n5
set x 1 via n1
run until ok
set y 2 via n1
run until ok
set x 3 via n1
run 100ms
# solution
snapshot n1
run 100ms
restart n5
run until n5 received InstallSnapshot
run until equal`,
  `# Joint consensus
# cluster: 3 nodes, seed 27, n1 n2 first
# tools: restart
# text: n4 is replacing n3: the old **configuration** is n1, n2, n3, and the new one is n1, n2, n4. Index 2 added n4 as a non-voting member, to catch up. Index 3 is the joint configuration of old and new. Then all followers crashed. Get the new configuration committed. One restart is enough.
# goal: committed 4
# goal: 3 voters
# hint: A server uses a configuration as soon as it is in its log, committed or not.
# hint: In joint consensus, an entry needs a majority of the old configuration and a majority of the new one.
# hint: Restart n2, which belongs to both.
# try: restart n3 => joint consensus; follower n3; n2 crashed; n4 crashed; leader n1 => n1 and n3 are a majority of the old configuration, but not of the new one.
# try: restart n4 => joint consensus; follower n4; n2 crashed; n3 crashed; leader n1 => n1 and n4 are a majority of the new configuration, but not of the old one.
# why: Servers cannot all switch at the same moment. In a direct switch, n2 and n3 could elect one leader under the old configuration, and n1 and n4 another under the new one. **Joint consensus** needs both majorities. Only after committing it does the leader append the new configuration.
# reference: Raft §6
run until leader n1
run 100ms
replace n3
run until joint consensus
crash n2
crash n3
crash n4
run 100ms
# solution
restart n2
run until committed 4`,
];
