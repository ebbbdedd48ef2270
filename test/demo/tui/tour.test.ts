/** The steps of the tour against a simulated cluster, with users who follow it and users who do not. */
import { expect, onTestFinished, test } from 'vitest';
import {
  type Tour,
  type TourPage,
  continueTour,
  describeTour,
  observeTour,
  readTourInput,
  startTour,
} from '../../../src/demo/tui/tour.ts';
import { defined } from '../../../src/lib/assert.ts';
import { Random } from '../../../src/lib/random.ts';
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

const TURNS_MAX = 600;

/** A user at a simulated cluster. The tour sees a view every 100 ms, as it does on a real cluster. */
class Learner {
  readonly stage: Stage;
  /** The explanations that were read, by step. */
  readonly read: string[] = [];
  readonly typed: string[] = [];
  tour: Tour | undefined;

  constructor(stage: Stage) {
    this.stage = stage;
  }

  get page(): TourPage {
    return describeTour(defined(this.tour, 'a running tour'));
  }

  get leader(): number {
    return this.stage.cluster.view().leader;
  }

  start(): void {
    this.tour = startTour(readTourInput(this.stage));
  }

  /** Begins a command, and lets time pass. A change of members is awaited. */
  async type(command: string): Promise<void> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(`${command}: ${parsed.why}`);
    this.typed.push(command);
    const ended: unknown[] = [];
    const end = (result: unknown): number => ended.push(result);
    void (await this.stage.begin(parsed.act)).answered.then(end, end);
    do await this.wait();
    while (ended.length === 0 && parsed.act.kind === 'change');
  }

  async wait(ms = 100): Promise<void> {
    for (let passedMs = 0; passedMs < ms; passedMs += 100) {
      await this.stage.time.runFor(100, () => false);
      this.tour &&= observeTour(this.tour, readTourInput(this.stage));
    }
  }

  /** Does what the page says. */
  async obey(): Promise<void> {
    const { step } = defined(this.tour, 'a running tour');
    const { kind, text, command } = this.page;
    expect(countLines(text, 75), text).toBeLessThanOrEqual(5);
    expect(text).not.toMatch(/undefined|NaN|n0\b/);
    if (kind !== 'explanation')
      return await (command === undefined || command === 'run' ? this.wait() : this.type(command));
    this.read[step] = `${this.read[step] ?? ''}${text}\n`;
    this.next();
  }

  next(): void {
    this.tour &&= continueTour(this.tour, readTourInput(this.stage));
  }

  /** Obeys until the tour has ended, or has reached the step with this index. */
  async follow(untilStep = Infinity): Promise<void> {
    for (let turn = 0; this.tour !== undefined && this.tour.step < untilStep; turn++) {
      if (turn === TURNS_MAX)
        throw new Error(`Stuck at ${JSON.stringify(this.page)} after ${this.typed.join(', ')}`);
      await this.obey();
    }
  }
}

function countLines(text: string, width: number): number {
  return text.match(new RegExp(`\\S.{0,${width - 1}}(?= |$)`, 'g'))?.length ?? 0;
}

async function sitDown(nodes: number, seed: number, ...commands: readonly string[]): Promise<Learner> {
  const cluster = await VirtualCluster.start({ nodes, seed });
  const learner = new Learner(new Stage(cluster));
  onTestFinished(async () => {
    await learner.stage.close();
    await cluster.stop();
  });
  await learner.wait(1000);
  for (const command of commands) await learner.type(command);
  learner.start();
  return learner;
}

test.each([3, 4, 5, 6, 9].flatMap((nodes) => [1, 2].map((seed) => ({ nodes, seed }))))(
  'explains what happens to $nodes nodes with seed $seed',
  async ({ nodes, seed }) => {
    const learner = await sitDown(nodes, seed, 'load 2');
    const { cluster } = learner.stage;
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

test('claims no uncommitted or overwritten entries without a load', async () => {
  const learner = await sitDown(5, 1);
  await learner.follow(4);
  await learner.type(`isolate n${learner.leader}`);
  await learner.follow();
  expect(learner.read[4]).toContain('has no uncommitted entries');
  expect(learner.read[5]).toContain('no such entry this time');
});

test('takes neither another key nor the crash of a follower for the action that it asked for', async () => {
  const learner = await sitDown(5, 1);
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

test('does not call the restart of a leader in a minority check-quorum', async () => {
  const learner = await sitDown(5, 1);
  await learner.follow(4);
  const { leader } = learner;
  for (const verb of ['isolate', 'crash', 'restart']) await learner.type(`${verb} n${leader}`);
  await learner.wait(2000);
  expect(learner.page).toMatchObject({ kind: 'action', command: 'heal' });
});

test('says that an even split has no majority', async () => {
  const learner = await sitDown(4, 1);
  await learner.follow(4);
  await learner.type('partition n1 n2 | n3 n4');
  expect(learner.page.text).toContain('No side has a majority of 3');
});

test('explains a repair that the user made while still reading', async () => {
  const learner = await sitDown(5, 1);
  await learner.follow(2);
  const { leader } = learner;
  await learner.type(`crash n${leader}`);
  await learner.wait(2000);
  await learner.type(`restart n${leader}`);
  await learner.wait(2000);
  await learner.follow(3);
  expect(learner.page.text).toContain(`n${leader} started as a follower`);
});

test('names the candidates of a split vote, and asks to run while time is paused', async () => {
  const learner = await sitDown(3, 1);
  await learner.follow(2);
  const { leader } = learner;
  const [a, b] = [1, 2, 3].filter((id) => id !== leader);
  await learner.stage.perform({ kind: 'crash', node: leader });
  const input = readTourInput(learner.stage);
  const tour = defined(learner.tour, 'a running tour');
  expect(describeTour(observeTour(tour, input)).command).toBe('run');
  const nodes = input.view.nodes.map((node) => {
    const status = defined(node.status, 'a status');
    return { ...node, status: { ...status, raft: { ...status.raft, role: 'candidate', term: 2 } } } as const;
  });
  const { time: _, ...realView } = input.view;
  const split = observeTour(tour, { ...input, view: { ...realView, nodes, term: 2 } });
  expect(describeTour(split).text).toContain(`n${a} and n${b} are candidates in term 2`);
});

test.each([1, 2])('asks for more nodes than %i', async (nodes) => {
  const learner = await sitDown(nodes, 1);
  expect(learner.page.text).toContain(`needs at least 3 voting nodes, and this cluster has ${nodes}`);
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8);
});

test.each([
  ['crash n1', 'crash n2', 'crash n3', 'crash n4', 'crash n5'],
  ['freeze n1', 'isolate n2', 'lossy n3>n4 50%', 'disk n5 full', 'clock n3 slow'],
  ['wipe n2', 'crash n3', 'load 200'],
])('leads out of the damage of %s, %s, %s', async (...commands) => {
  const learner = await sitDown(5, 1, ...commands);
  expect(learner.page.kind).toBe('action');
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8);
});

test.each([1, 2, 3, 4, 5, 6, 7])('goes on after %i steps were skipped', async (count) => {
  const learner = await sitDown(3, count);
  while (learner.tour?.step !== count) learner.next();
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8 - count);
});

test.each(Array.from({ length: 6 }, (_, seed) => seed))(
  'ends despite stray commands, seed %i',
  async (seed) => {
    const random = new Random(seed);
    const nodes = 3 + (seed % 3);
    const learner = await sitDown(nodes, seed, 'load 2');
    const verbs = ['crash', 'restart', 'freeze', 'isolate', 'transfer'];
    for (let turn = 0; turn < 120 && learner.tour !== undefined; turn++) {
      if (random.chance(0.8)) await learner.obey();
      else await learner.type(`${verbs[random.uint32() % verbs.length]} n${1 + (random.uint32() % nodes)}`);
    }
    await learner.follow();
    expect(learner.read.filter(Boolean)).toHaveLength(8);
  },
);
