/** Tests that a pass depends on what happened in the runs, and that a report names the first cause. */

import { expect, test } from 'vitest';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { formatReport } from '../../../src/lab/report/report.ts';
import { checkProgram } from '../../../src/lab/search/search.ts';
import { type Edit, createOutboxEdits, withFixture } from '../fixtures.ts';
import { checkFixture } from '../verdicts.ts';

test('a node that the adversary cannot drive is not tested, although it works on a reliable network', async () => {
  // The adversary derives its patience from a node's first timeout. This node's first timeout is far shorter than its
  // later ones.
  const edits: readonly Edit[] = [
    ...createOutboxEdits(20),
    ['150 + 150 * this.io.random()', '(this.currentTerm === 0 ? 0.03 : 1) * (150 + 150 * this.io.random())'],
  ];
  const result = await checkFixture({ name: '', edits }, 1);
  expect(result.outcome).toEqual({ kind: 'untested' });
  expect(result.untested.map(({ stage }) => stage)).toEqual(expect.arrayContaining([3, 4]));
  expect(formatReport(result, { width: 1000, isColored: false })).toMatch(
    /Stage 3.*not tested\. The adversary reached .*commits? across terms \(a pass needs 20\)\.$/m,
  );
});

test('a wrong commit is reported if it comes first in a run that fails stage 2, which does not check commits', async () => {
  const edits: readonly Edit[] = [
    ['this.save(); this.broadcast();', 'this.save(); this.broadcast(); this.commitIndex = this.lastIndex;'],
    ['this.log[m.prevLogIndex]?.term !== m.prevLogTerm', 'm.prevLogIndex > this.lastIndex'],
  ];
  const { outcome } = await withFixture({ name: '', edits }, (path) =>
    checkProgram(loadProgram(path), { seed: 1, firstStage: 2 }),
  );
  expect(outcome).toMatchObject({
    failure: { stage: 2, property: 'Committed is stored', reread: [RULES.leaderCommit] },
  });
});

test('the hint names a leftover timer that starts an election', async () => {
  const edits: readonly Edit[] = [["(name === 'heartbeat')", "(this.role === 'leader')"]];
  const { outcome } = await checkFixture({ name: '', edits }, 1);
  const text = expect.stringMatching(/timer "heartbeat" of n\d fires/);
  expect(outcome).toMatchObject({ failure: { cause: { text } } });
});
