/** A user who takes the tour on a simulated cluster. */
import { expect, onTestFinished } from 'vitest';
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
import { parseCommand } from '../../../src/sim/script/commands.ts';
import { Stage } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

const TURNS_MAX = 600;

/** A user at a simulated cluster. The tour sees a view every 100 ms, as it does on a real cluster. */
export class Learner {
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

/** Starts a cluster that stops with the test, types the commands, and then starts the tour. */
export async function sitDown(nodes: number, seed: number, ...commands: readonly string[]): Promise<Learner> {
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
