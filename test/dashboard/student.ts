/** A scripted student who takes the tour on a simulated cluster. */

import { expect, onTestFinished } from 'vitest';
import type { ClusterEvent } from '../../src/cluster/view.ts';
import { wrapPage } from '../../src/dashboard/components/tour-panel.tsx';
import { summarizeNodes } from '../../src/dashboard/state/dashboard-state.ts';
import { formatNodes } from '../../src/dashboard/tour/tour-prompts.ts';
import { Tour, type TourPage } from '../../src/dashboard/tour/tour.ts';
import { defined } from '../../src/lib/assert.ts';
import { parseCommand } from '../../src/script/commands.ts';
import { Executor } from '../../src/script/executor.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';

const ITERATIONS_MAX = 600;

/**
 * Follows the tour as a user would. The tour observes the cluster every 100 ms of virtual time, as it does on a real
 * cluster.
 */
export class Student {
  readonly executor: Executor;
  /** The explanations that the student has read, indexed by step. */
  readonly explanations: string[] = [];
  readonly typedCommands: string[] = [];
  readonly tour: Tour;

  constructor(executor: Executor) {
    this.executor = executor;
    this.tour = new Tour(executor);
  }

  get page(): TourPage {
    return defined(this.tour.observe(), 'a running tour');
  }

  /** The index of the current step, or Infinity after the tour has ended. */
  get stepIndex(): number {
    return Number(/\d+/.exec(this.tour.observe()?.title ?? '')?.[0] ?? Infinity) - 1;
  }

  get leader(): number {
    return this.executor.cluster.view().leader;
  }

  /** Starts a command and lets 100 ms pass. For a membership change, waits until the change has finished. */
  async type(command: string): Promise<void> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(`${command}: ${parsed.message}`);
    this.typedCommands.push(command);
    const results: unknown[] = [];
    const recordResult = (result: unknown): number => results.push(result);
    void (await this.executor.begin(parsed.action)).result.then(recordResult, recordResult);
    do await this.wait();
    while (results.length === 0 && parsed.action.kind === 'change');
  }

  async wait(ms = 100): Promise<void> {
    for (let elapsedMs = 0; elapsedMs < ms; elapsedMs += 100) {
      await this.executor.time.runFor(100, () => false);
      this.tour.observe();
    }
  }

  /** Follows the instruction on the current page. If the page is an explanation, records it and turns the page. */
  async followPage(): Promise<void> {
    const { stepIndex, page } = this;
    const { nextAction, text, command } = page;
    expect(wrapPage(page, 79).length, text).toBeLessThanOrEqual(5);
    expect(text).not.toMatch(/undefined|NaN|n0\b/);
    // The page offers "skip" as long as the step is waiting for a command or for the cluster. This student never skips.
    if (nextAction === 'skip') {
      return await (command === undefined ? this.wait() : this.type(command));
    }
    this.explanations[stepIndex] = `${this.explanations[stepIndex] ?? ''}${text}\n`;
    this.tour.turnPage();
  }

  /** Follows the instructions until the text of a page matches. */
  async followUntilText(pattern: RegExp): Promise<void> {
    for (let iteration = 0; !pattern.test(this.page.text); iteration++) {
      expect(iteration, this.page.text).toBeLessThan(ITERATIONS_MAX);
      await this.followPage();
    }
  }

  /** Follows the instructions until the tour has ended, or has reached the step with this index. */
  async followTour(untilStepIndex = Infinity): Promise<void> {
    for (let iteration = 0; this.stepIndex < untilStepIndex; iteration++) {
      if (iteration === ITERATIONS_MAX) {
        throw new Error(`Stuck at ${JSON.stringify(this.page)} after ${this.typedCommands.join(', ')}`);
      }
      await this.followPage();
    }
  }
}

/** Starts a cluster, types the commands, and then opens the tour. The cluster is stopped when the test ends. */
export async function startStudent(nodeCount: number, seed: number, ...commands: readonly string[]): Promise<Student> {
  const cluster = await VirtualCluster.start({ nodes: nodeCount, seed });
  const student = new Student(new Executor(cluster));
  onTestFinished(async () => {
    await student.executor.close();
    await cluster.stop();
  });
  await student.wait(1000);
  for (const command of commands) await student.type(command);
  student.tour.open();
  return student;
}

/** Takes the whole tour, and compares each explanation with the state of the cluster. */
export async function expectTrueExplanations({ nodes, seed }: { nodes: number; seed: number }): Promise<void> {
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
  expect(student.explanations[4]).toContain(`n${secondLeader} could not commit entries ${commit + 1} to ${last.index}`);
  expect(student.explanations[4]).toContain(`The majority elected n${student.leader}`);
  await student.followTour(9);
  await expectStaleNodeRefused(student);
  expect(student.explanations[5]).toMatch(new RegExp(`deleted its entries \\d+ to ${last.index}`));
  expect(student.explanations[6]).toMatch(/waits for a majority.*\n.*ReadIndex/);
  expect(student.explanations[7]).toContain('InstallSnapshot');
  const explanationsOfRpcs = student.explanations.filter((text) => /AppendEntries|RequestVote|InstallSnap/.test(text));
  for (const text of explanationsOfRpcs) expect(text).toContain('in the messages: i opens');
  expect(student.explanations[8]).toContain(`Running nodes: ${Math.floor(nodes / 2)} of ${nodes}`);
}

/**
 * Takes the last step, and compares its explanation with the events. The step must leave a healthy
 * cluster.
 */
export async function expectStaleNodeRefused(student: Student): Promise<void> {
  const { cluster } = student.executor;
  await student.followUntilText(/so that it can answer/);
  const { nodes, atMs: startMs } = cluster.view();
  const staleNode = nodes.find(({ state }) => state === 'running');
  const events: ClusterEvent[] = [];
  cluster.onEvent((event) => void (event.atMs > startMs && events.push(event)));
  await student.followUntilText(/election restriction/);

  const { id, last } = defined(staleNode?.status, 'a running node').raft;
  const refusals = events.filter(
    ({ detail }) => detail.kind === 'vote' && detail.candidate === id && detail.rejection === 'logBehind',
  );
  const refusers = cluster.view().nodes.filter((node) => refusals.some((refusal) => refusal.node === node.id));
  expect(student.page.text).toContain(
    `n${id} asked for votes, but ${formatNodes(refusers)} refused: its log, which ended at index ${last.index} in term ${last.term},`,
  );

  await student.followTour();

  const win = events.find(({ detail }) => detail.kind === 'role' && detail.to === 'leader');
  expect(refusals[0]?.atMs).toBeLessThan(defined(win, 'an election').atMs);
  expect(win?.node).not.toBe(id);

  const view = cluster.view();
  expect(student.explanations[9]).toContain(`n${view.leader} became leader in term ${view.term}`);
  expect(summarizeNodes(view).flatMap(({ faults }) => faults)).toEqual([]);
}
