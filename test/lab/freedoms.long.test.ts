/**
 * Tests that the search uses each freedom that the skeleton grants, and that the report on such a failure is short and
 * true.
 */

import { expect, test } from 'vitest';
import { RULES } from '../../src/lab/diagnose/figure2.ts';
import { loadProgram } from '../../src/lab/load/load-program.ts';
import { formatReport } from '../../src/lab/report/report.ts';
import { checkProgram } from '../../src/lab/search/search.ts';
import { BUGS } from './bugs.ts';
import { withFixture } from './fixtures.ts';

test.for<[string, RegExp, RegExp, string]>([
  [
    'lost entries are not sent again',
    /after the faults ended with the command a/,
    /does not send it the next entry/,
    RULES.replicate,
  ],
  ['heartbeats stop after a command', /loses its leadership after a command/, /hears nothing from/, RULES.heartbeat],
  [
    'each command postpones the heartbeat',
    /a command every 17 ms/,
    /commands restarts the timer "heartbeat"/,
    RULES.heartbeat,
  ],
  ['each command postpones the batch', /every 6 ms.* not have it in its log/, /adds no entry/, RULES.clientCommand],
  ['commits only the end of its log', /every 6 ms.* has not applied it/, /commitIndex .* stays 0/, RULES.leaderCommit],
  [
    'known entries cut and appended again if new ones follow',
    /right after persist\(\) number 1/,
    /restarted with log \[\]\. It crashed between two writes/,
    RULES.persistent,
  ],
  ['follower does not store a repeated command', /sends the command a again/, /have the same text/, RULES.append],
  ['leader ignores a repeated command', /sends the command a again/, /adds no entry for it/, RULES.clientCommand],
  ['batch appended by a deposed leader', /timer "batch" fires/, /which no leader has created/, RULES.clientCommand],
  [
    'vote cleared on disk before the term is raised',
    /→ does not finish this step\n.*right after persist\(\) number 1, and restarts\n.*→ votedFor null/,
    /crashed between two writes, and the earlier one was .*"votedFor":null/,
    RULES.persistent,
  ],
])('the bug "%s" is found, shrunk and explained', async ([name, reportText, hint, rule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const result = await withFixture(bug, (path) => checkProgram(loadProgram(path), { seed: 1, firstStage: bug.stage }));
  const { stage, steps, cause, reread } =
    result.outcome.kind === 'failed' ? result.outcome.failure : expect.unreachable();
  expect(stage).toBe(bug.stage);
  expect(steps.filter(({ atMs }) => atMs === undefined).length).toBeLessThan(16);
  expect(formatReport(result, { width: 1000, isColored: false })).toMatch(reportText);
  expect(cause?.text).toMatch(hint);
  expect(reread).toContain(rule);
});
