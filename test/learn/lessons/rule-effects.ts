/**
 * A student can replay the solution of a level with the disabled Raft rule enabled again. The lesson then explains what
 * the rule has prevented. This file lists the expected explanations.
 */

/** The keys are the names of the levels. */
export const RULE_EFFECTS: ReadonlyMap<string, RegExp> = new Map([
  ['elected-by-half', /^n1 stays a candidate in term 1\. It has the votes of n1 and n2, and a majority is 3/],
  ['committed-without-a-majority', /^n1 does not commit `x=1` at index 2: only 2 of 5 servers/],
  ['a-stale-read', /^n1 does not answer `get x`: no majority/],
  ['the-longest-log-wins', /^n3 refuses to vote for n1, .* ends in term 2, and the candidate’s in term 1/],
  ['no-consistency-check', /^n1 rejects AppendEntries, .* is 2, but its entry at index 2 is of term 1/],
  ['a-command-applied-twice', /^n2 recognizes the serial number .* `deleted`/],
  ['no-fsync', /^n1 keeps `x=1` at index 2: it had synced/],
  ['a-wiped-disk', /^n2 has lost its persistent state, .* n3 does not get its vote/],
  ['the-no-op-entry', /^n2 does not answer `get x` yet: until its no-op of term 2/],
  ['a-vote-counted-twice', /^n3 stays a candidate in term 1\. It has the votes of n2 and n3/],
  ['a-forgotten-vote', /^n2 refuses to vote for n3: it has already voted for n1 in term 1/],
  ['a-delayed-appendentries', /^n2 keeps `y=2` at index 3: .* does not conflict/],
  ['figure-8', /^n1 does not commit `x=7` at index 2, although .* is of term 2, and n1 leads term 4/],
]);
