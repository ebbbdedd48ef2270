/** Tests that the steps of the tour explain what happened in a simulated cluster, and claim nothing that did not happen. */
import { expect, test, vi } from 'vitest';
import { at, defined } from '../../../src/lib/assert.ts';
import { LONG, markMatchingTestsAsLong } from '../../support/long.ts';
import { startStudent } from './student.ts';

test.each([3, 4, 5, 5, 9].map((nodes, seed) => ({ nodes, seed })))(
  'explains what happens to $nodes nodes with seed $seed',
  markMatchingTestsAsLong(/to [459] nodes/),
  async ({ nodes, seed }) => {
    const student = await startStudent(nodes, seed, 'load 2');
    const { cluster } = student.executor;
    const firstLeader = student.leader;
    await student.followTour(2);
    expect(student.explanations[0]).toContain(`n${firstLeader} is the leader`);
    expect(student.explanations[0]?.includes('An even number')).toBe(nodes % 2 === 0);
    const entry = cluster.view().nodes[firstLeader - 1]?.status?.local.log.find(({ summary }) => summary === 'x=1');
    expect(student.explanations[1]).toContain(`index ${entry?.index}, marked with term ${entry?.term}`);
    await student.followTour(4);
    const secondLeader = student.leader;
    expect(student.explanations[2]).toContain(
      `n${secondLeader} became a candidate: it moved to term ${cluster.view().term}`,
    );
    expect(student.explanations[3]).toContain(`n${firstLeader} started as a follower`);
    await student.followTour(5);
    const { commit, last } = defined(cluster.view().nodes[secondLeader - 1]?.status, 'a status').raft;
    expect(student.explanations[4]).toContain(
      `n${secondLeader} could not commit entries ${commit + 1} to ${last.index}`,
    );
    expect(student.explanations[4]).toContain(`The majority elected n${student.leader}`);
    await student.followTour();
    expect(student.explanations[5]).toMatch(new RegExp(`deleted its entries \\d+ to ${last.index}`));
    expect(student.explanations[6]).toMatch(/waits for a majority.*\n.*ReadIndex/);
    expect(student.explanations[7]).toContain('InstallSnapshot');
    expect(student.explanations[8]).toContain(`Running nodes: ${Math.floor(nodes / 2)} of ${nodes}`);
    expect(student.explanations[9]).toContain(`n${student.leader} became leader in term ${cluster.view().term}`);
  },
);

test('does not mention uncommitted or overwritten entries when no load is running', LONG, async () => {
  const student = await startStudent(5, 1);
  await student.followTour(4);
  await student.type(`isolate n${student.leader}`);
  await student.followTour();
  expect(student.explanations[4]).toContain('has no uncommitted entries');
  expect(student.explanations[5]).toContain('no such entry this time');
});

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

test(
  'does not say that check-quorum made an isolated leader step down if that leader was restarted instead',
  LONG,
  async () => {
    const student = await startStudent(5, 1);
    await student.followTour(4);
    const { leader } = student;
    for (const verb of ['isolate', 'crash', 'restart']) await student.type(`${verb} n${leader}`);
    await student.wait(2000);
    expect(student.page).toMatchObject({ command: 'heal' });
  },
);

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

test.each([true, false])('explains InstallSnapshot only if a snapshot was installed (%s)', async (isInstalled) => {
  const student = await startStudent(5, 1);
  const installs: string[] = [];
  student.executor.cluster.onEvent(({ node, detail }) => {
    if (detail.kind === 'snapshotInstalled') installs.push(`n${node} replaced .* up to index ${detail.index} `);
  });
  while (student.stepIndex < 7) student.tour.turnPage();
  while (student.page.command?.startsWith('restart') !== true) await student.followPage();
  const { command } = student.page;
  if (isInstalled) await student.followTour(8);
  else {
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
  for (let step = 0; step < 2000 && student.page.text.startsWith('Waiting'); step++)
    await student.executor.time.runFor(1, () => false);
  expect(student.page.text).toContain('A log cannot grow forever');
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

test('suggests the `run` command while time is paused', async () => {
  const student = await startStudent(3, 1);
  await student.followTour(2);
  await student.executor.perform({ kind: 'crash', node: student.leader });
  expect(student.page.command).toBe('run');
});

test('skipping the crash step also skips the restart step, and undoing the partition returns to the partition step', async () => {
  const student = await startStudent(3, 1);
  await student.followTour(2);
  student.tour.turnPage();
  expect(student.page.title).toContain('Partition');
  await student.followTour(5);
  await student.executor.undo();
  expect(student.page.title).toContain('Partition');
});

test.each([1, 2])('asks the user to add nodes to a cluster of size %i', async (nodes) => {
  const student = await startStudent(nodes, 1);
  expect(student.page.text).toContain(`needs at least 3 voting nodes, and this cluster has ${nodes}`);
  await student.followTour();
  expect(student.explanations.filter(Boolean)).toHaveLength(10);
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
