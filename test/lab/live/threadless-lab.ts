/** Runs the monitor of `lab run`, which begins in a pause, with its nodes in the test's own thread. */

import { expect } from 'vitest';
import type { EventLine } from '../../../src/dashboard/state/dashboard-state.ts';
import { Monitor, type Threads } from '../../../src/lab/live/monitor.ts';
import { NodeRunner, type StepReport } from '../../../src/lab/live/node-runner.ts';
import type { Control, ControlResult, LiveView } from '../../../src/lab/live/protocol.ts';
import { findRoutine } from '../../../src/lab/live/routine.ts';
import { StepDiagram } from '../../../src/lab/live/step-diagram.ts';
import type { NodeEvent } from '../../../src/lab/protocol.ts';
import { formatRow } from '../../dashboard/paused-demo.ts';
import { type Edit, readSource } from '../fixtures.ts';
import { writeFiles } from '../student-files.ts';

class FakeThreads implements Threads {
  readonly runner: NodeRunner;
  readonly #nodeIds: readonly number[];
  readonly #listeners = new Map<number, (report: StepReport) => void>();
  readonly #savedStates = new Map<number, string>();

  constructor(path: string, nodeIds: readonly number[]) {
    this.runner = new NodeRunner(path, undefined, { onIteration: () => {} });
    this.#nodeIds = nodeIds;
  }

  start(node: number, onStep: (report: StepReport) => void): number {
    this.#listeners.set(node, onStep);
    const peers = this.#nodeIds.filter((id) => id !== node);
    this.post(node, { kind: 'start', peers, savedState: this.#savedStates.get(node) });
    return node;
  }

  post(node: number, event: NodeEvent): void {
    const report = this.runner.run(node, event);
    if (report.savedJson !== undefined) this.#savedStates.set(node, report.savedJson);
    queueMicrotask(() => this.#listeners.get(node)?.(report));
  }

  async stop(): Promise<void> {}

  setEntryCount(): void {}
}

export class ThreadlessLab {
  readonly diagram = new StepDiagram();
  readonly events: EventLine[] = [];
  view: LiveView;
  readonly #monitor: Monitor;
  readonly #results = new Map<number, ControlResult>();
  #controlCount = 0;

  constructor(path: string, nodeCount = 5) {
    const nodeIds = Array.from({ length: nodeCount }, (_, i) => i + 1);
    const threads = new FakeThreads(path, nodeIds);
    const routine = findRoutine((id, event) => threads.runner.run(id, event));
    const config = {
      path,
      directory: '',
      pauseMode: 'atStart',
      seed: '',
      isHeld: false,
      nodeIds,
      optionalStages: threads.runner.optionalStages,
      routine,
    } as const;
    this.#monitor = new Monitor(config, threads, {
      onNews: () => this.update(),
      onFailure: ({ message }) => expect.fail(message),
    });
    this.view = this.#monitor.takeUpdate().view;
  }

  static startEdited(edits: readonly Edit[], file = 'reference.ts', nodeCount = 5): ThreadlessLab {
    return new ThreadlessLab(writeFiles(readSource({ name: '', file, edits })), nodeCount);
  }

  /** Resolves with the response, once `view` and `diagram` show the result. */
  async control(control: Control): Promise<string> {
    const id = ++this.#controlCount;
    await this.#monitor.receive({ id, control });
    return this.#results.get(id)?.text ?? '';
  }

  /** Makes the moves one after the other, and resolves with the last response. */
  async run(...commands: readonly string[]): Promise<string> {
    let text = '';
    for (const command of commands) text = await this.control({ kind: 'make', move: { command } });
    return text;
  }

  async step(count = 1): Promise<string> {
    return await this.run(...Array.from({ length: count }, () => 'step'));
  }

  async runUntil(condition: string, limitMs = 10_000): Promise<string> {
    return await this.run(`run until ${condition} within ${limitMs}ms`);
  }

  /** Lets this much of the cluster's time pass. */
  async runFor(ms: number): Promise<void> {
    await this.runUntil('term 999999', ms);
  }

  async timeOut(node: number): Promise<string> {
    return await this.run(`timeout n${node}`);
  }

  async elect(node: number): Promise<void> {
    await this.timeOut(node);
    await this.runUntil(`leader n${node}`);
    await this.runFor(30);
  }

  /** Lists the rows of the diagram, one on each line. */
  get text(): string {
    const { rows } = this.diagram.read();
    return rows.map((row) => `${row.atMs === Infinity ? 'next ' : ''}${formatRow(row)}`).join('\n');
  }

  /** Brings `view`, `diagram` and `events` up to date. */
  update(): LiveView {
    const { view, traffic, results, events } = this.#monitor.takeUpdate();
    this.view = view;
    this.diagram.update(traffic);
    this.events.push(...events);
    for (const result of results) this.#results.set(result.id, result);
    return view;
  }
}
