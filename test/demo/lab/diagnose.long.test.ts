/** A report blames the node that made the mistake, at the step where it made it, and lists only the rule that it broke. */
import { expect, test } from 'vitest';
import { RULES } from '../../../src/demo/lab/figure2.ts';
import { BUGS } from './bugs.ts';
import { checkFixture } from './verdicts.ts';

test.for([
  ['always truncates', 'follower', 'message', RULES.conflict],
  ['heartbeat skips the consistency check', 'follower', 'message', RULES.consistency],
  ['follower reports the length of its log', 'follower', 'message', RULES.matchIndex],
  ['current term sent as lastLogTerm', 'candidate', 'timer', RULES.voteArguments],
  ['hurried: vote needs both a newer and a longer log', 'follower', 'message', RULES.upToDate],
  ['hurried: matchIndex kept from an earlier term', 'leader', 'message', RULES.leaderState],
  ['Figure 8', 'leader', 'message', RULES.earlierEntries],
] as const)('"%s" is blamed on a %s', async ([name, role, kind, rule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await checkFixture(bug, 1);
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  expect(reread).toEqual([rule]);
  expect(steps[cause?.step ?? -1]).toMatchObject({ node: cause?.node, input: { kind }, state: { role } });
});
