/** Runs the monitor of `lab run` in a pause, with its nodes in the test's own thread. */

import { expect } from 'vitest';
import { Monitor, type Threads } from '../../../src/lab/live/monitor.ts';
import { NodeRunner, type StepReport } from '../../../src/lab/live/node-runner.ts';
import type { Control, Inspection, LiveView, MonitorInput } from '../../../src/lab/live/protocol.ts';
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
  view: LiveView;
  readonly #monitor: Monitor;
  #onResult: (() => void) | undefined;

  constructor(path: string, nodeCount = 5) {
    const nodeIds = Array.from({ length: nodeCount }, (_, i) => i + 1);
    const threads = new FakeThreads(path, nodeIds);
    const routine = findRoutine((id, event) => threads.runner.run(id, event));
    const config = {
      path,
      directory: '',
      pauseMode: 'atStart',
      seed: '',
      nodeIds,
      optionalStages: [],
      routine,
    } as const;
    this.#monitor = new Monitor(config, threads, {
      onResult: () => this.#onResult?.(),
      onFailure: ({ message }) => expect.fail(message),
    });
    this.view = this.#monitor.takeUpdate().view;
  }

  static startEdited(edits: readonly Edit[], file = 'reference.ts', nodeCount = 5): ThreadlessLab {
    return new ThreadlessLab(writeFiles(readSource({ name: '', file, edits })), nodeCount);
  }

  /** Resolves with the response, once `view` and `diagram` show the result. */
  async control(control: Control | Inspection): Promise<string> {
    return await this.#send({ kind: 'control', id: 0, control });
  }

  async step(count = 1): Promise<string> {
    for (let i = 1; i < count; i++) await this.control({ kind: 'step' });
    return await this.control({ kind: 'step' });
  }

  async runUntil(condition: string, limitMs = 10_000): Promise<string> {
    return await this.control({ kind: 'runUntil', condition, limitMs });
  }

  /** Lets this much of the cluster's time pass. */
  async runFor(ms: number): Promise<void> {
    await this.runUntil('term 999999', ms);
  }

  async timeOut(node: number): Promise<string> {
    return await this.control({ kind: 'timeout', node });
  }

  async elect(node: number): Promise<void> {
    await this.timeOut(node);
    await this.runUntil(`leader n${node}`);
    await this.runFor(30);
  }

  async submit(command: string): Promise<void> {
    await this.#send({ kind: 'command', command, node: this.view.leader });
  }

  /** Cuts exactly these links, each in one direction. */
  cut(...links: readonly (readonly [from: number, to: number])[]): void {
    const faultyLinks = links.map(([from, to]) => ({ from, to, blocked: true, loss: 0, delayMs: 0 }));
    this.#monitor.receive({ kind: 'links', faultyLinks, node: 0, text: 'the links change' });
  }

  restart(node: number): void {
    this.#monitor.receive({ kind: 'act', action: 'restart', node });
  }

  async offerSnapshot(node: number): Promise<void> {
    await this.#send({ kind: 'snapshot', node });
  }

  /** Lists the rows of the diagram, one on each line. */
  get text(): string {
    const { rows } = this.diagram.read();
    return rows.map((row) => `${row.atMs === Infinity ? 'next ' : ''}${formatRow(row)}`).join('\n');
  }

  async #send(input: MonitorInput): Promise<string> {
    // As in the real process, the nodes have started before the first input.
    await Promise.resolve();
    await new Promise<void>((resolve) => {
      this.#onResult = resolve;
      this.#monitor.receive(input);
    });
    const { view, traffic, results } = this.#monitor.takeUpdate();
    this.view = view;
    this.diagram.update(traffic);
    return results[0]?.text ?? '';
  }
}
