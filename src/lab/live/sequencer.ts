/**
 * Makes the user's moves in the order of their keys, and lets the clock run between them. A move and an event of a run
 * are jobs of one queue, so a move falls between two events, and its record says between which.
 */

import type { RunResult } from '../../cluster/pause.ts';
import { StepQueue } from '../../cluster/step-queue.ts';
import type { AlarmKind } from '../../dashboard/state/message-log.ts';
import { type Action, resolveLeader } from '../../script/action.ts';
import { parseCommand } from '../../script/commands.ts';
import type { Condition } from '../../script/conditions.ts';
import { concludeRun } from '../../script/stepping.ts';
import type { Breakpoints } from './breakpoints.ts';
import type { LiveCommands } from './commands.ts';
import { findLeader } from './live-node.ts';
import type { Move, Recording, Span } from './moves.ts';
import { Pacer } from './pacer.ts';
import { makeStep, type StepperParts } from './stepper.ts';

/** A free run advances its clock at least this often, so that a view or a move has a recent time. */
const SLICE_MS_MAX = 50;
/** A free run may rest after this much time without a move or a row. */
const QUIET_MS = 5000;

interface SequencerParts extends StepperParts {
  readonly commands: LiveCommands;
  readonly breakpoints: Breakpoints;
  /** Whether nothing can be expected of a cluster that has been quiet since this time. */
  canRest(quietSinceMs: number): boolean;
}

/** A press of Space, or an alarm. It ends the steps and runs that were asked for before it. */
interface Stop {
  readonly alarm?: AlarmKind;
}

interface Run {
  /** The latest stop when the run was asked for. */
  readonly stop: Stop;
  /** A free run has none. */
  readonly goal?: { readonly condition: Condition; readonly endMs: number; end(result: RunResult): void };
}

/** The response to `run until` comes only after later jobs, so no job may wait for it. */
interface Response {
  readonly text: string | Promise<string>;
}

export class Sequencer {
  readonly pacer: Pacer = new Pacer();
  isResting = false;
  readonly #parts: SequencerParts;
  readonly #queue = new StepQueue();
  readonly #moves: Move[] = [];
  #run: Run | undefined;
  /** The clock of a held cluster stands, whatever its run, except in `advance`. */
  #isHeld: boolean;
  #span: Span = { fromMs: 0, toMs: 0, eventCount: 0 };
  #lastStop: Stop = {};
  /** The latest move, if it was a step in which nothing happened. */
  #idleStep: Move | undefined;
  #hasTick = false;
  #tickTimer: NodeJS.Timeout | undefined;

  /** The nodes must be starting. */
  constructor(parts: SequencerParts, startsPaused: boolean, isHeld: boolean) {
    this.#parts = parts;
    this.#isHeld = isHeld;
    this.#setRun(startsPaused ? undefined : { stop: this.#lastStop });
    void this.#addJob(() => parts.scheduler.settle());
  }

  /** Resolves with the response for the user, which may be empty, or rejects with the reason for a refusal. */
  async make(wanted: Move): Promise<string> {
    const parsed = parseCommand(wanted.command, {});
    if (parsed.kind === 'error') throw new Error(parsed.message);
    const { kind } = parsed.action;
    if (kind === 'pause') return await this.stopAt();

    const stop = this.#lastStop;
    const oldIdleStep = this.#idleStep;
    const job = async (): Promise<Response> => {
      const letsTimePass = kind === 'step' || kind === 'resume' || kind === 'runFor';
      if (letsTimePass && stop !== this.#lastStop) return { text: describeOmission(this.#lastStop) };
      if (kind === 'step' && this.#run?.goal !== undefined) return { text: 'a run is under way. Space stops it' };
      // A key that is held down must not go on stepping through an idle cluster.
      if (kind === 'step' && this.#idleStep !== undefined && this.#idleStep !== oldIdleStep) return { text: '' };

      const leader = wanted.leader ?? findLeader(this.#parts.nodes);
      const move = { ...wanted, kind, leader, delay: this.#run && this.#span };
      return await this.#perform(resolveLeader(parsed.action, leader), move, stop);
    };
    const response = await (kind === 'step' ? this.#queue.addStep(() => this.#runJob(job)) : this.#addJob(job));
    return response === 'cancelled' ? '' : await response.text;
  }

  /** Pauses after the present event. */
  async stopAt(alarm?: AlarmKind): Promise<string> {
    this.#lastStop = alarm === undefined ? {} : { alarm };
    return await this.#addJob(() => '');
  }

  /** Resolves when all earlier moves have been made. */
  async settle(): Promise<void> {
    await this.#addJob(() => undefined);
  }

  /** Stops the clock without a move. A `run until` may wait for what the bug prevents, so it ends as if by Space. */
  async hold(): Promise<Recording> {
    return await this.#addJob(() => {
      this.#isHeld = true;
      if (this.#run?.goal !== undefined) this.#lastStop = {};
      this.#concludeRun();
      return { moves: this.#moves, tail: this.#run && this.#span };
    });
  }

  async release(): Promise<void> {
    await this.#addJob(() => (this.#isHeld = false));
  }

  /** Lets the run of a held cluster go on at full speed: as far as another has come, or else to its condition. */
  async advance(span: Span | undefined): Promise<void> {
    await this.#addJob(async () => {
      const { scheduler } = this.#parts;
      // The difference is exactly 0 for unchanged code, so that no rounding moves an event past the end.
      const endMs = span === undefined ? Infinity : span.toMs + (scheduler.nowMs - span.fromMs);
      const isDone = ({ goal }: Run): boolean =>
        span === undefined ? goal === undefined : scheduler.nowMs >= endMs && this.#span.eventCount >= span.eventCount;
      while (this.#run !== undefined && !isDone(this.#run)) {
        if (!(await this.#advanceRun(this.#run, endMs))) return;
      }
    });
  }

  async #perform(action: Action, move: Move, stop: Stop): Promise<Response> {
    const { commands, recorder, scheduler } = this.#parts;
    if (action.kind === 'step') return { text: await this.#step(move, stop) };
    if (action.kind === 'runFor' && action.until !== undefined) {
      commands.checkCondition(action.until);
      return { text: this.#runUntil(action.until, action.ms, move, stop) };
    }
    if (action.kind === 'resume') {
      if (!scheduler.isPaused) return { text: '' };
      this.#record(move);
      recorder.beginEpoch();
      this.#setRun({ stop });
      return { text: '' };
    }

    const text = await commands.perform(action, move);
    this.#record(move);
    return { text };
  }

  async #step(move: Move, stop: Stop): Promise<string> {
    this.#setRun(undefined);
    const result = await makeStep(this.#parts, () => stop !== this.#lastStop, move.advancesMax);
    // An alarm ends the step again for as long as the code has its bug.
    const hasAlarm = stop !== this.#lastStop && this.#lastStop.alarm !== undefined;
    move.advancesMax = result.isCutShort && !hasAlarm ? result.advanceCount : Infinity;
    this.#record(move);
    if (result.idleText !== '') this.#idleStep = move;
    return result.idleText;
  }

  /** Unlike a step, a run checks its condition after each event, so it can stop between two copies of a message. */
  async #runUntil(condition: Condition, limitMs: number, move: Move, stop: Stop): Promise<string> {
    const { breakpoints, recorder, scheduler } = this.#parts;
    this.#record(move);
    this.#setRun(undefined);
    const describe = (result: RunResult): string => {
      move.hasFailed = result === 'timeUp';
      const { alarm } = this.#lastStop;
      if (result === 'cancelled' && stop !== this.#lastStop && alarm !== undefined) return `stopped at the ${alarm}`;
      return concludeRun(condition, { result, mismatch: breakpoints.findMismatch(condition), limitMs, stepMsMax: 0 });
    };
    if (breakpoints.findMismatch(condition) === undefined) return describe('metAlready');

    recorder.beginEpoch();
    return await new Promise((resolve) => {
      const end = (result: RunResult): void => resolve(Promise.try(describe, result));
      this.#setRun({ stop, goal: { condition, endMs: scheduler.nowMs + limitMs, end } });
    });
  }

  #record(move: Move): void {
    const { nowMs } = this.#parts.scheduler;
    this.#moves.push(move);
    this.#span = { fromMs: nowMs, toMs: nowMs, eventCount: 0 };
    this.#idleStep = undefined;
    this.isResting = false;
    this.pacer.restartWindow();
  }

  /** @param result how the present run ends, if it has a goal */
  #setRun(run: Run | undefined, result: RunResult = 'cancelled'): void {
    this.#run?.goal?.end(result);
    this.#run = run;
    this.#parts.scheduler.isPaused = run === undefined || run.goal !== undefined;
    this.#parts.recorder.isInRun = run !== undefined;
    this.pacer.stop();
  }

  /** Ends the run at its condition, or at a stop. */
  #concludeRun(): void {
    if (this.#run === undefined) return;
    const { stop, goal } = this.#run;
    const isMet = goal !== undefined && this.#parts.breakpoints.findMismatch(goal.condition) === undefined;
    if (isMet) return this.#setRun(undefined, 'met');
    if (stop === this.#lastStop) return;

    // A `run until` that an alarm has ended is meant to reach its condition once the code is repaired.
    const isMove = goal === undefined || this.#lastStop.alarm === undefined;
    if (isMove) this.#record({ command: 'pause', kind: 'pause', delay: this.#span });
    this.#setRun(undefined);
  }

  /** Handles the next event, which in a free run may be a write of the load. Returns false if none is due in time. */
  async #advanceRun({ goal }: Run, untilMs: number): Promise<boolean> {
    const { scheduler, commands } = this.#parts;
    const limitMs = goal?.endMs ?? commands.nextLoadMs;
    let hasEvent = await scheduler.handleNext(Math.min(untilMs, limitMs));
    if (!hasEvent && limitMs <= untilMs) {
      hasEvent = goal === undefined;
      if (hasEvent) commands.writeLoad();
      else this.#setRun(undefined, 'timeUp');
    }

    const { fromMs, toMs, eventCount } = this.#span;
    const { nowMs } = scheduler;
    this.#span = { fromMs, toMs: nowMs, eventCount: (nowMs === toMs ? eventCount : 0) + Number(hasEvent) };
    this.#concludeRun();
    return hasEvent;
  }

  #addJob<T>(job: () => T | Promise<T>): Promise<T> {
    return this.#queue.add(() => this.#runJob(job));
  }

  async #runJob<T>(job: () => T | Promise<T>): Promise<T> {
    try {
      return await job();
    } finally {
      this.#concludeRun();
      this.#addTick();
    }
  }

  #addTick(): void {
    clearTimeout(this.#tickTimer);
    if (!this.#hasTick) void this.#queue.add(() => this.#tick());
    this.#hasTick = true;
  }

  /** Advances the run by one event, or sleeps until that is due. */
  async #tick(): Promise<void> {
    const { scheduler, recorder, commands } = this.#parts;
    this.#hasTick = false;
    this.#concludeRun();
    const { nowMs, isPaused } = scheduler;
    const quietSinceMs = Math.max(this.#span.fromMs, recorder.lastRecordMs);
    this.isResting = !isPaused && nowMs - quietSinceMs >= QUIET_MS && this.#parts.canRest(quietSinceMs);
    if (this.#run === undefined || this.#isHeld || this.isResting) return this.pacer.stop();

    const dueMs = Math.min(scheduler.findNext()?.dueMs ?? Infinity, commands.nextLoadMs, nowMs + SLICE_MS_MAX);
    const waitMs = isPaused ? 0 : this.pacer.measureWait(nowMs, Math.max(nowMs, dueMs));
    if (waitMs > 0) return void (this.#tickTimer = setTimeout(() => this.#addTick(), Math.ceil(waitMs)));
    await this.#advanceRun(this.#run, isPaused ? Infinity : dueMs);
    this.#addTick();
  }
}

function describeOmission({ alarm }: Stop): string {
  return alarm === undefined ? '' : `not made, because of the ${alarm}. Press . to go on`;
}
