/** Tests that the steps of the tour explain what happened in a simulated cluster, and nothing else. */
import { expect, test, vi } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { makeLongWhere } from '../../support/long.ts';
import { startLearner } from './learner.ts';

test.each([3, 4, 5, 5, 9].map((nodes, seed) => ({ nodes, seed })))(
  'explains what happens to $nodes nodes with seed $seed',
  makeLongWhere(/to [459] nodes/),
  async ({ nodes, seed }) => {
    const learner = await startLearner(nodes, seed, 'load 2');
    const { cluster } = learner.executor;
    const first = learner.leader;
    await learner.follow(2);
    expect(learner.read[0]).toContain(`n${first} is the leader`);
    expect(learner.read[0]?.includes('An even number')).toBe(nodes % 2 === 0);
    const entry = cluster.view().nodes[first - 1]?.status?.local.log.find(({ summary }) => summary === 'x=1');
    expect(learner.read[1]).toContain(`index ${entry?.index}, marked with term ${entry?.term}`);
    await learner.follow(4);
    const second = learner.leader;
    expect(learner.read[2]).toContain(
      `n${second} became a candidate: it moved to term ${cluster.view().term}`,
    );
    expect(learner.read[3]).toContain(`n${first} started as a follower`);
    await learner.follow(5);
    const { commit, last } = defined(cluster.view().nodes[second - 1]?.status, 'a status').raft;
    expect(learner.read[4]).toContain(`n${second} could not commit entries ${commit + 1} to ${last.index}`);
    expect(learner.read[4]).toContain(`The majority elected n${learner.leader}`);
    await learner.follow();
    expect(learner.read[5]).toMatch(new RegExp(`deleted its entries \\d+ to ${last.index}`));
    expect(learner.read[6]).toContain(`Running nodes: ${Math.floor(nodes / 2)} of ${nodes}`);
    expect(learner.read[7]).toContain(`n${learner.leader} led it in term ${cluster.view().term}`);
  },
);

test('does not mention uncommitted or overwritten entries when no load is running', async () => {
  const learner = await startLearner(5, 1);
  await learner.follow(4);
  await learner.type(`isolate n${learner.leader}`);
  await learner.follow();
  expect(learner.read[4]).toContain('has no uncommitted entries');
  expect(learner.read[5]).toContain('no such entry this time');
});

test('does not mistake a write to another key or the crash of a follower for the action that it asked for', async () => {
  const learner = await startLearner(5, 1);
  await learner.follow(1);
  await learner.type('set y 1');
  await learner.wait(500);
  expect(learner.page.command).toBe('set x 1');
  await learner.follow(2);
  const follower = (learner.leader % 5) + 1;
  await learner.type(`crash n${follower}`);
  await learner.wait(1000);
  expect(learner.page.command).toBe(`restart n${follower}`);
});

test('does not attribute the restart of a leader in a minority to check-quorum', async () => {
  const learner = await startLearner(5, 1);
  await learner.follow(4);
  const { leader } = learner;
  for (const verb of ['isolate', 'crash', 'restart']) await learner.type(`${verb} n${leader}`);
  await learner.wait(2000);
  expect(learner.page).toMatchObject({ command: 'heal' });
});

test('says that an even split has no majority', async () => {
  const learner = await startLearner(4, 1);
  await learner.follow(4);
  await learner.type('partition n1 n2 | n3 n4');
  expect(learner.page.text).toContain('No side has a majority of 3');
});

test('explains a restart that the user typed before the tour asked for it', async () => {
  const learner = await startLearner(5, 1);
  await learner.follow(2);
  const { leader } = learner;
  await learner.type(`crash n${leader}`);
  await learner.wait(2000);
  await learner.type(`restart n${leader}`);
  await learner.wait(2000);
  await learner.follow(3);
  expect(learner.page.text).toContain(`n${leader} started as a follower`);
});

test('suggests the `run` command while time is paused', async () => {
  const learner = await startLearner(3, 1);
  await learner.follow(2);
  await learner.executor.perform({ kind: 'crash', node: learner.leader });
  expect(learner.page.command).toBe('run');
});

test('skipping the crash step also skips the restart step, and undo returns to the partition step', async () => {
  const learner = await startLearner(3, 1);
  await learner.follow(2);
  learner.tour.turnPage();
  expect(learner.page.title).toContain('Partition');
  await learner.follow(5);
  await learner.executor.undo();
  expect(learner.page.title).toContain('Partition');
});

test.each([1, 2])('asks the user to add nodes to a cluster of %i', async (nodes) => {
  const learner = await startLearner(nodes, 1);
  expect(learner.page.text).toContain(`needs at least 3 voting nodes, and this cluster has ${nodes}`);
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8);
});

test('waits for a third voter while an added node starts', async () => {
  const learner = await startLearner(2, 1);
  const view = learner.executor.cluster.view();
  const added = {
    ...at(view.nodes, 0),
    id: 3,
    state: 'starting',
    memberRole: 'none',
    status: undefined,
  } as const;
  const spy = vi
    .spyOn(learner.executor.cluster, 'view')
    .mockReturnValue({ ...view, nodes: [...view.nodes, added] });
  expect(learner.page.text).toContain('Waiting for a change of members');
  spy.mockRestore();
});
