/**
 * Tests that a report identifies the node and the step in which a mistake was made, and cites only the rule of Figure 2
 * that was violated.
 */
import { expect, test } from 'vitest';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { checkProgram } from '../../../src/lab/search/search.ts';
import { BUGS } from '../bugs.ts';
import { type Edit, withFixture } from '../fixtures.ts';
import { checkFixture } from '../verdicts.ts';
import { IS_DEEP_RUN } from '../../support/tags.ts';

test.for([
  ['always truncates', 'follower', 'message', RULES.conflict],
  ['heartbeat skips the consistency check', 'follower', 'message', RULES.consistencyCheck],
  ['follower reports its last index as matchIndex', 'follower', 'message', RULES.matchIndex],
  ['current term sent as lastLogTerm', 'candidate', 'timer', RULES.voteArguments],
  ['hurried: vote needs both a newer and a longer log', 'follower', 'message', RULES.upToDate],
  ['hurried: matchIndex kept from an earlier term', 'leader', 'message', RULES.leaderState],
  ['Figure 8', 'leader', 'message', RULES.earlierTermEntries],
] as const)('"%s" is blamed on a %s', async ([name, role, kind, rule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await withFixture(bug, (path) =>
    checkProgram(loadProgram(path), { seed: 1, firstStage: IS_DEEP_RUN ? 1 : bug.stage }),
  );
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  expect(reread).toEqual([rule]);
  expect(steps[cause?.step ?? -1]).toMatchObject({ node: cause?.node, input: { kind }, state: { role } });
});

test.for([
  ['late request lowers commitIndex', -1, [RULES.commitIndex, RULES.followerCommit, RULES.apply]],
  ['new leader resets commitIndex', -1, [RULES.commitIndex, RULES.apply]],
  ['restored log taken for committed', 1, [RULES.commitIndex]],
] as const)('the report on "%s" marks the step that moved commitIndex', async ([name, direction, rules]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await withFixture(bug, (path) =>
    checkProgram(loadProgram(path), { seed: 1, firstStage: bug.stage }),
  );
  const { cause, steps, reread } = outcome.kind === 'failed' ? outcome.failure : expect.unreachable();
  const [before = 0, after = 0] = steps
    .filter(({ node }, position) => node === cause?.node && position <= (cause.step ?? -1))
    .slice(-2)
    .map(({ state }) => state.commitIndex);
  expect(Math.sign(after - before)).toBe(direction);
  expect(reread).toEqual(rules);
});

test.for<[string, Edit, RegExp]>([
  [
    'a leader splices its log',
    ['log.slice(prevLogIndex + 1)', 'log.splice(prevLogIndex + 1)'],
    /afterwards its own log is/,
  ],
  ['the placeholder entry at index 0 is applied', ['++this.lastApplied', 'this.lastApplied++'], /io\.apply\(null\)/],
  [
    'the heartbeat timer does nothing',
    ["'heartbeat') this.broadcast();", "'heartbeat') return;"],
    /"heartbeat" of n\d fires, and sends nothing/,
  ],
  [
    'the vote is not restored',
    ['Object.assign(this, saved);', 'Object.assign(this, saved, { votedFor: null });'],
    /constructor got .*"votedFor":\d/,
  ],
  [
    'the constructor persists before it restores the saved state',
    ['Object.assign(this, saved);', 'this.save(); Object.assign(this, saved);'],
    /its constructor persisted/,
  ],
])('the report describes the symptom if %s', async ([name, edit, text]) => {
  const { outcome } = await checkFixture({ name, edits: [edit] }, 1);
  expect(outcome).toMatchObject({ failure: { cause: { text: expect.stringMatching(text) } } });
});
