/**
 * Tests that the steps of the tour explain what happened in a simulated cluster, and claim nothing that did not happen.
 */

import { expect, test, vi } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { startStudent, expectTrueExplanations } from './student.ts';

test('explains what happens to 3 nodes with seed 0', () => expectTrueExplanations({ nodes: 3, seed: 0 }));

test('does not mistake a write to another key, or the crash of a follower, for the requested action', async () => {
  const student = await startStudent(5, 1);
  await student.followTour(1);
  await student.type('set y 1');
  await student.wait(500);
  expect(student.page.command).toBe('set x 1');
  await student.followTour(2);
  const follower = (student.leader % 5) + 1;
  await student.type(`crash n${follower}`);
  await student.wait(1000);
  expect(student.page.command).toBe(`restart n${follower}`);
});

test('explains a read at an isolated leader only once a read of x waits at that node', async () => {
  const student = await startStudent(3, 1);
  while (student.stepIndex < 6) student.tour.turnPage();
  const { leader } = student;
  await student.followPage();
  for (const command of ['get y via n' + leader, `get x via n${(leader % 3) + 1}`]) await student.type(command);
  await student.wait(1000);
  expect(student.page.command).toBe(`get x via n${leader}`);
  await student.followPage();
  await student.wait();
  expect(student.page.text).toContain(
    `n${leader} has not answered: your read waits for a majority. It has stepped down`,
  );
});

test('says that an even split has no majority', async () => {
  const student = await startStudent(4, 1);
  await student.followTour(4);
  await student.type('partition n1 n2 | n3 n4');
  expect(student.page.text).toContain('No side has a majority of 3');
});

test('explains a restart that the user typed before the tour asked for it', async () => {
  const student = await startStudent(5, 1);
  await student.followTour(2);
  const { leader } = student;
  await student.type(`crash n${leader}`);
  await student.wait(2000);
  await student.type(`restart n${leader}`);
  await student.wait(2000);
  await student.followTour(3);
  expect(student.page.text).toContain(`n${leader} started as a follower`);
});

test('skipping the crash step also skips the restart step', async () => {
  const student = await startStudent(3, 1);
  await student.followTour(2);
  student.tour.turnPage();
  expect(student.page.title).toContain('Partition');
});

test('waits for a third voter while an added node starts', async () => {
  const student = await startStudent(2, 1);
  const view = student.executor.cluster.view();
  const startingNode = {
    ...at(view.nodes, 0),
    id: 3,
    state: 'starting',
    memberRole: 'none',
    status: undefined,
  } as const;
  const spy = vi
    .spyOn(student.executor.cluster, 'view')
    .mockReturnValue({ ...view, nodes: [...view.nodes, startingNode] });
  expect(student.page.text).toContain('Waiting for a membership change');
  spy.mockRestore();
});
