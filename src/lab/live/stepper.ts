/** Pauses the student's cluster, and executes the user's steps, runs and forced timeouts one after the other. */

import type { RunResult } from '../../cluster/pause.ts';
import { StepQueue } from '../../cluster/step-queue.ts';
import type { AlarmKind } from '../../dashboard/state/message-log.ts';
import { at, defined, unreachable } from '../../lib/assert.ts';
import { parseCondition } from '../../script/conditions.ts';
import { checkCanTimeOut, concludeRun, describeIdleStep } from '../../script/stepping.ts';
import { LATENCY_MS } from '../search/liveness.ts';
import type { Breakpoints } from './breakpoints.ts';
import { forceTimeout } from './forced-timeout.ts';
import { findLeader, type LiveNode } from './live-node.ts';
import { isShortTimer, type Task } from './mailbox.ts';
import type { Control, Progress } from './protocol.ts';
import type { Scheduler } from './scheduler.ts';
import type { StepRecorder } from './step-recorder.ts';

/** A step lets at most this much of the cluster's time pass. Without a leader, there is an election to wait for. */
const STEP_MS_MAX = { withLeader: 1000, withoutLeader: 10_000 };
/** On a slow machine, a step in which nothing happens gives up after this much real time. */
const IDLE_REAL_MS_MAX = 700;
const IN_RUN_TEXT = 'a run is under way. Space stops it';

interface StepperParts {
  readonly nodes: readonly LiveNode[];
  readonly scheduler: Scheduler;
  readonly recorder: StepRecorder;
  readonly breakpoints: Breakpoints;
}

/** A step or a run. */
interface Job {
  readonly progress: Progress;
  readonly advancesMax: number | undefined;
}

export class Stepper {
  readonly #nodes: readonly LiveNode[];
  readonly #scheduler: Scheduler;
  readonly #recorder: StepRecorder;
  readonly #breakpoints: Breakpoints;
  readonly #queue = new StepQueue();
  /** The job that has begun last. */
  #job: Job = { progress: { advanceCount: 0, isCutShort: false }, advancesMax: undefined };
  /** The run that was asked for last. It may still wait for the job before it. */
  #lastRun: Job = this.#job;
  /** Each alarm is a new object, so that a step can tell whether one has come while it waited. */
  #lastAlarm: { readonly kind: AlarmKind } | undefined;

  constructor({ nodes, scheduler, recorder, breakpoints }: StepperParts) {
    this.#nodes = nodes;
    this.#scheduler = scheduler;
    this.#recorder = recorder;
    this.#breakpoints = breakpoints;
  }

  /** Resolves with the response for the user, which may be empty. A step or a run also fills in `progress`. */
  async control(control: Control, progress: Progress): Promise<string> {
    // These controls end the job that is under way.
    if (['pause', 'resume', 'runUntil'].includes(control.kind)) this.#job.progress.isCutShort = true;
    switch (control.kind) {
      case 'settle':
        await this.#queue.add(() => this.#settle());
        return '';
      case 'pause':
        this.#pause();
        return '';
      case 'resume':
        this.#queue.cancel();
        this.#recorder.beginEpoch();
        this.#scheduler.resume();
        return '';
      case 'step':
        return await this.#step({ progress, advancesMax: control.advancesMax });
      case 'runUntil':
        return await this.#runUntil(control.condition, control.limitMs, { progress, advancesMax: control.advancesMax });
      case 'timeout':
        if (this.#queue.isInRun) throw new Error(IN_RUN_TEXT);
        return await this.#queue.add(() => this.#forceTimeout(at(this.#nodes, control.node - 1)));
      default:
        return unreachable(control);
    }
  }

  /** Called for each fault and request of the user. */
  noteMove(): void {
    if (this.#queue.isInRun) this.#lastRun.progress.isDisturbed = true;
  }

  stopAt(kind: AlarmKind): void {
    this.#lastAlarm = { kind };
    this.#pause();
  }

  /** In a pause, a client's request is handled at once, so that its messages wait for the next step. */
  async handleRequest(task: Task): Promise<void> {
    await this.#queue.add(async () => {
      await this.#settle();
      const { mailbox } = at(this.#nodes, task.node - 1);
      const canTake = mailbox.status === 'running' && mailbox.current === undefined;
      if (!canTake || !mailbox.inbox.includes(task)) return;
      this.#recorder.beginEpoch();
      this.#scheduler.dispatch(task);
      await mailbox.waitForStep();
    });
  }

  #pause(): void {
    this.#queue.cancel();
    this.#scheduler.pause();
  }

  /** Waits for the crashes and restarts that the user has asked for, and for the steps that are under way. */
  async #settle(): Promise<void> {
    await Promise.all(this.#nodes.map(({ lastAction }) => lastAction));
    await this.#scheduler.settle();
  }

  async #step(job: Job): Promise<string> {
    if (this.#queue.isInRun) return IN_RUN_TEXT;
    if (!this.#scheduler.isPaused) this.#pause();

    const oldAlarm = this.#lastAlarm;
    const response = await this.#queue.addStep(async (signal) => {
      await this.#settle();
      this.#job = job;
      return signal.aborted ? 'cancelled' : await this.#makeStep(signal);
    });
    if (response !== 'cancelled') return response;
    return this.#lastAlarm === oldAlarm ? '' : `not made, because of the ${this.#lastAlarm?.kind}. Press . to go on`;
  }

  /** Delivers the messages that wait. If there are none, it lets time run until a node does something worth a row. */
  async #makeStep(signal: AbortSignal): Promise<string> {
    const recorder = this.#recorder;
    const scheduler = this.#scheduler;
    recorder.beginEpoch();
    const waitingTasks = new Set(recorder.listWaiting());

    const { recordCount } = recorder;
    const startMs = scheduler.nowMs;
    const limitMs = findLeader(this.#nodes) === 0 ? STEP_MS_MAX.withoutLeader : STEP_MS_MAX.withLeader;
    const realDeadlineMs = this.#job.advancesMax === undefined ? performance.now() + IDLE_REAL_MS_MAX : Infinity;
    const hasRecord = (): boolean => recorder.recordCount > recordCount;
    await this.#advance(signal, startMs + limitMs, () => hasRecord() || performance.now() > realDeadlineMs);
    if (signal.aborted) return '';
    if (!hasRecord()) {
      this.#job.progress.isCutShort = performance.now() > realDeadlineMs;
      this.#queue.cancel();
      return describeIdleStep(Math.round(scheduler.nowMs - startMs));
    }

    // The rest of the hop follows, except on slow links. The messages that it causes wait for the next step.
    const isHeld = (task: Task): boolean => recorder.isShown(task) && !waitingTasks.has(task);
    const { nowMs } = scheduler;
    const arrivalTimes = [...waitingTasks].map(({ dueMs }) => dueMs).filter((dueMs) => dueMs <= nowMs + LATENCY_MS);
    await this.#advance(signal, Math.max(nowMs, ...arrivalTimes), () => false, isHeld);
    await this.#advance(signal, this.#findEndOfReactions(), () => false, isHeld);
    return '';
  }

  /** Some nodes act on a message only at their next tick, or send from an outbox. That still belongs to the step. */
  #findEndOfReactions(): number {
    const timers = [...this.#recorder.silentNodes].flatMap((id) => [
      ...at(this.#nodes, id - 1).mailbox.timers.values(),
    ]);
    const shortTimers = timers.filter(isShortTimer);
    return shortTimers.reduce((endMs, { dueMs }) => Math.max(endMs, dueMs), this.#scheduler.nowMs);
  }

  /** Unlike a step, a run checks its condition after each event, so it can stop between two copies of a message. */
  async #runUntil(text: string, limitMs: number, job: Job): Promise<string> {
    const condition = defined(parseCondition(text), 'a condition');
    let mismatch: string | undefined;
    const isMet = (): boolean => {
      mismatch = this.#breakpoints.findMismatch(condition);
      return mismatch === undefined;
    };

    const oldAlarm = this.#lastAlarm;
    this.#lastRun = job;
    this.#scheduler.pause();
    const result = await this.#queue.addRun(async (signal): Promise<RunResult> => {
      await this.#settle();
      this.#job = job;
      if (signal.aborted) return 'cancelled';
      if (isMet()) return 'metAlready';
      this.#recorder.beginEpoch();
      this.#recorder.isInRun = true;
      await this.#advance(signal, this.#scheduler.nowMs + limitMs, isMet);
      this.#recorder.isInRun = false;
      if (mismatch === undefined) return 'met';
      return signal.aborted ? 'cancelled' : 'timeUp';
    });
    if (result === 'cancelled' && this.#lastAlarm !== oldAlarm) return `stopped at the ${this.#lastAlarm?.kind}`;
    return concludeRun(condition, { result, mismatch, limitMs, stepMsMax: limitMs });
  }

  async #forceTimeout(node: LiveNode): Promise<string> {
    await this.#settle();
    // A student's leader may well have an election timer, so its role is no reason to refuse.
    checkCanTimeOut(node.id, node.status, undefined);
    return await forceTimeout(node, this.#scheduler, this.#recorder);
  }

  /** Handles one event after the other, until the time is `untilMs`, or `isDone` holds. */
  async #advance(
    signal: AbortSignal,
    untilMs: number,
    isDone: () => boolean,
    isHeld?: (task: Task) => boolean,
  ): Promise<void> {
    const { progress, advancesMax } = this.#job;
    while (!signal.aborted) {
      if (progress.advanceCount === advancesMax) {
        progress.isCutShort = true;
        return this.#queue.cancel();
      }
      progress.advanceCount += 1;
      if (!(await this.#scheduler.handleNext(untilMs, isHeld)) || isDone()) return;
    }
  }
}
