/** Tests what the tour explains in simulated clusters of several sizes, and after rare turns of events. */

import { expect, test, vi } from 'vitest';
import { at } from '../../src/lib/assert.ts';
import { startStudent, expectStaleNodeRefused, expectTrueExplanations } from './student.ts';

test.each([4, 5, 5, 9].map((nodes, i) => ({ nodes, seed: i + 1 })))(
  'explains what happens to $nodes nodes with seed $seed',
  (row) => expectTrueExplanations(row),
);

test('does not mention uncommitted or overwritten entries when no load is running', async () => {
  const student = await startStudent(5, 1);
  await student.followTour(4);
  await student.type(`isolate n${student.leader}`);
  await student.followTour();
  expect(student.explanations[4]).toContain('has no uncommitted entries');
  expect(student.explanations[5]).toContain('no such entry this time');
});

test('does not say that check-quorum made an isolated leader step down if that leader was restarted instead', async () => {
  const student = await startStudent(5, 1);
  await student.followTour(4);
  const { leader } = student;
  for (const verb of ['isolate', 'crash', 'restart']) await student.type(`${verb} n${leader}`);
  await student.wait(2000);
  expect(student.page).toMatchObject({ command: 'heal' });
});

test.each([true, false])('explains InstallSnapshot only if a snapshot was installed (%s)', async (isInstalled) => {
  const student = await startStudent(5, 1);
  const installs: string[] = [];
  student.executor.cluster.onEvent(({ node, detail }) => {
    if (detail.kind === 'snapshotInstalled') installs.push(`n${node} replaced .* up to index ${detail.index} `);
  });
  while (student.stepIndex < 7) student.tour.turnPage();
  while (student.page.command?.startsWith('restart') !== true) await student.followPage();
  const { command } = student.page;
  if (isInstalled) {
    await student.followTour(8);
  } else {
    // The next leader still has its whole log. The tour does not look at the cluster until the follower has caught up.
    const { cluster, time } = student.executor;
    const oldLeader = cluster.node(student.leader);
    await oldLeader.crash();
    await time.runFor(2000, () => false);
    await student.type(command);
    await student.wait(1000);
    expect(student.page.nextAction).toBe('skip');
  }
  expect(installs).toHaveLength(isInstalled ? 1 : 0);
  expect(student.explanations[7] ?? '').toMatch(new RegExp(installs[0] ?? '^$'));
});

test('waits for the snapshot of a follower that stored entries after its last report', async () => {
  const student = await startStudent(3, 1, 'load 20');
  const { cluster } = student.executor;
  while (student.stepIndex < 7) student.tour.turnPage();
  await student.wait(500);
  const earlierNodes = cluster.view().nodes;
  await student.wait(500);
  const readView = cluster.view.bind(cluster);
  vi.spyOn(cluster, 'view').mockImplementation(() => {
    const view = readView();
    const nodes = view.nodes.map((node, i) =>
      node.state === 'crashed' ? { ...node, status: at(earlierNodes, i).status } : node,
    );
    return { ...view, nodes };
  });
  await student.followPage();
  await student.wait(500);
  while (student.page.command?.startsWith('restart') !== true) await student.followPage();
  const { command } = student.page;
  await student.executor.begin({ kind: 'restart', node: Number(command.at(-1)) });
  for (let step = 0; step < 2000 && student.page.text.startsWith('Waiting'); step++) {
    await student.executor.time.runFor(1, () => false);
  }
  expect(student.page.text).toContain('A log cannot grow forever');
});

test.each([4, 5, 6, 7, 8, 9])(
  'a stale node is refused with four commands after the outage of %i nodes',
  async (nodes) => {
    const student = await startStudent(nodes, nodes);
    while (student.stepIndex < 8) student.tour.turnPage();
    await student.followTour(9);
    student.typedCommands.length = 0;
    await expectStaleNodeRefused(student);
    expect(student.typedCommands).toHaveLength(4);
  },
);

test.each([1, 2, 3])('a stale node is refused if the outage was skipped, and n%i leads', async (leader) => {
  const student = await startStudent(3, 1, 'load 20', `transfer n${leader}`);
  while (student.stepIndex < 9) student.tour.turnPage();
  await expectStaleNodeRefused(student);
});

test.each([3, 5])('no other refusal buries the one that a slow reader looks for among %i nodes', async (nodes) => {
  const student = await startStudent(nodes, 1);
  const rejections: string[] = [];
  student.executor.cluster.onEvent(({ detail }) => {
    if (detail.kind === 'vote' && detail.rejection !== undefined) rejections.push(detail.rejection);
  });
  while (student.stepIndex < 9) student.tour.turnPage();
  for (let pageCount = 0; !student.page.text.includes('See the replies'); pageCount++) {
    expect(pageCount).toBeLessThan(30);
    await student.followPage();
    await student.wait(5000);
  }
  expect(rejections.at(-1)).toBe('logBehind');
});

test('claims no refusal, and begins again, if the stale node was down during the election', async () => {
  const student = await startStudent(3, 1);
  while (student.stepIndex < 9) student.tour.turnPage();
  await student.followUntilText(/so that it can answer/);
  // The tour does not look at the cluster until the others have elected a leader.
  const { cluster, time } = student.executor;
  for (const { id, state } of cluster.view().nodes) {
    await student.executor.begin({ kind: state === 'running' ? 'crash' : 'restart', node: id });
  }
  await time.runFor(2000, () => false);
  expect(student.page.text).toMatch(/^This time a leader was elected before/);
  await expectStaleNodeRefused(student);
});

test.each([1, 2])('asks the user to add nodes to a cluster of size %i', async (nodes) => {
  const student = await startStudent(nodes, 1);
  expect(student.page.text).toContain(`needs at least 3 voting nodes, and this cluster has ${nodes}`);
  await student.followTour();
  expect(student.explanations.filter(Boolean)).toHaveLength(10);
});
