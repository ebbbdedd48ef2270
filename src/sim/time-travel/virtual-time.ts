/** Virtual time under the user's control: stopped, in single steps, or at a chosen speed. */
import { performance } from 'node:perf_hooks';
import { clearInterval, setImmediate, setInterval } from 'node:timers';
import { at, unreachable } from '../../lib/assert.ts';
import { TIMER_MS_MIN } from '../engine/node-timing.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { Clock } from '../../client/clock.ts';
import type { TimeAction } from './api.ts';

const SPEEDS = [0.001, 0.01, 0.1, 1, 10, 100, Infinity] as const;
/** The finite factor that stands for full speed. No machine can reach it. */
const FULL_SPEED = 1000;
const TICK_MS = 20;
/** An instant run draws no screen, and each tick costs CPU while it is idle. Requests do not wait for a tick. */
const INSTANT_TICK_MS = 100;
/** The longest slice of work before the event loop can handle key presses again. */
const SLICE_MS = 10;
/** After the process was suspended, virtual time catches up by at most this much. An instant run catches up completely. */
const LAG_MS_MAX = 100;
/** A step ends after this much virtual time if nothing happens. */
const STEP_MS_MAX = 1000;
/** Smaller remainders are rounding errors. */
const REMAINDER_MS_MIN = 0.001;

/** A timer with a shorter interval than this means that a client is waiting for a response. */
const AWAITED_INTERVAL_MS = 100;

/** This margin is smaller than the time between any two events. */
const EPSILON_MS = 1e-6;

/** Events that are this close count as due now, because a node with more work asks for its next turn with the shortest timer. */
const DUE_MS = 2 * TIMER_MS_MIN;
/** If a node always has more work, the event loop gets control again after this many turns. */
const DUE_ROUNDS_MAX = 100;

interface PeriodicTimer {
  readonly run: () => void;
  readonly everyMs: number;
  /** Whether a client waits for this timer, in which case stopped time advances by itself. */
  readonly isAwaited: boolean;
}

type ClockMode = 'stopped' | 'running' | 'toTurn' | 'toEvent' | 'toGoal';

/** Lets the event loop handle keys, clients and the screen between two slices of work. */
export async function yieldToEventLoop(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

/** Drives the scheduler of a run. Time is stopped at first. The instance owns a real timer until {@link close} is called. */
export class VirtualTime implements Clock {
  readonly #source: { readonly scheduler: Scheduler; readonly isReplaying: boolean };
  readonly #onChange: (isQuiet: boolean) => void;
  readonly #isAwaited: (() => boolean) | undefined;
  readonly #isInstant: boolean;
  /** Requests of other programs that wait for {@link #admitRequests}. */
  readonly #requests: (() => void)[] = [];
  #isAutoAdvanceScheduled = false;
  readonly #timer: NodeJS.Timeout;
  #isAdvanceScheduled = false;
  #mode: ClockMode = 'stopped';
  #speedIndex: number = SPEEDS.indexOf(1);
  /** The real time up to which virtual time has advanced. */
  #advancedToRealMs = 0;
  #stepUntilMs = 0;
  #isStepDone = false;
  #hasRunClientCode = false;
  /** Maps each pending task outside the run to a virtual time. The clock must not reach that time before the task is done. */
  readonly #blockingTasks: Map<Promise<unknown>, number> = new Map();
  /** The periodic timers, oldest first. */
  readonly #timers: Set<PeriodicTimer> = new Set();
  /** The callbacks of {@link runSoon} that wait for the end of a replay. */
  readonly #deferredCallbacks: (() => void)[] = [];

  /**
   * @param options.onChange called when time starts, stops or changes its speed; `isQuiet` is true if a step found no event
   * @param options.isAwaited if given, stopped time advances by itself while a client waits for a response or this function
   * returns true
   * @param options.isInstant see `VirtualClusterOptions`; requires `isAwaited`
   */
  constructor(options: {
    readonly run: { readonly scheduler: Scheduler; readonly isReplaying: boolean };
    readonly onChange: (isQuiet: boolean) => void;
    readonly isAwaited?: (() => boolean) | undefined;
    readonly isInstant?: boolean | undefined;
  }) {
    this.#source = options.run;
    this.#onChange = options.onChange;
    this.#isAwaited = options.isAwaited;
    this.#isInstant = options.isInstant === true;
    this.#timer = setInterval(() => this.#advance(), this.#isInstant ? INSTANT_TICK_MS : TICK_MS);
    if (options.isAwaited !== undefined) this.#timer.unref();
  }

  get isRunning(): boolean {
    return this.#mode !== 'stopped';
  }

  /** Whether a request that is sent now can get a response. */
  get canRespond(): boolean {
    return this.isRunning || this.#isAwaited !== undefined;
  }

  /** The chosen speed, as a multiple of real time. */
  get speed(): number {
    return at(SPEEDS, this.#speedIndex);
  }

  nowMs(): number {
    return this.#scheduler.nowMs;
  }

  /** The callback runs even while time is stopped, so that a request is recorded before the next command. */
  runSoon(run: () => void): void {
    queueMicrotask(() => {
      if (this.#source.isReplaying) this.#deferredCallbacks.push(run);
      else run();
    });
  }

  runEvery(ms: number, run: () => void, keepsProcessAlive = true): () => void {
    const timer = {
      run,
      everyMs: ms,
      isAwaited: ms < AWAITED_INTERVAL_MS && (keepsProcessAlive || !this.#isInstant),
    };
    this.#timers.add(timer);
    // During a replay, {@link adopt} schedules the timer when the replay ends.
    if (!this.#source.isReplaying) this.#scheduleTimer(timer, this.#lagMs);
    this.runWhileAwaited();
    return () => void this.#timers.delete(timer);
  }

  /**
   * Sends the request of an external client. The request waits during {@link runFor}, and in an instant run until the clock is up
   * to date.
   */
  admit(send: () => void): void {
    if (!this.#isInstant && this.#mode !== 'toGoal') return send();
    this.#requests.push(send);
    this.runWhileAwaited();
  }

  /** Stops time and registers all timers with the new scheduler. It must be called after a replay. */
  adopt(): void {
    this.#mode = 'stopped';
    this.#blockingTasks.clear();
    for (const timer of this.#timers) this.#scheduleTimer(timer);
    for (const run of this.#deferredCallbacks.splice(0)) run();
  }

  /** Runs client code, and then interrupts the advance of time so that the client's promises can continue. */
  runClientCode(run: () => void): void {
    this.#hasRunClientCode = true;
    run();
  }

  /** Holds time just before `atMs` until `work` is done. `work` is outside the run, and must not reject. */
  waitAt(atMs: number, work: Promise<unknown>): void {
    this.#blockingTasks.set(work, atMs);
    const resume = async (): Promise<void> => {
      await work;
      this.#blockingTasks.delete(work);
      this.#advancedToRealMs = performance.now();
      this.#advance();
    };
    void resume();
  }

  /**
   * Must be called when something has changed, which may end a step. `isEvent` is true if the change is more than an ordinary
   * turn.
   */
  notice(isEvent: boolean): void {
    this.#isStepDone ||= this.#mode === 'toTurn' || (this.#mode === 'toEvent' && isEvent);
    // Time waits while the caller of `runFor` checks its goal.
    this.#hasRunClientCode ||= this.#mode === 'toGoal';
  }

  /** See `TimeControl.runFor`. */
  async runFor(ms: number, isDone: () => boolean): Promise<boolean> {
    const wasRunning = this.#isInstant && this.#mode === 'running';
    // In an instant run, nothing advances the clock after this call. Without the margin, a lease that is due at the last moment
    // would not expire.
    const untilMs = this.nowMs() + this.#lagMs + ms + (this.#isInstant ? DUE_MS : 0);
    this.#mode = 'toGoal';
    let hasReached = isDone();
    while (!hasReached && this.#mode === 'toGoal' && this.nowMs() < untilMs) {
      this.#advanceTo(Math.min(untilMs, this.#limitMs), performance.now() + SLICE_MS, () => false);
      await yieldToEventLoop();
      hasReached = isDone();
    }
    if (this.#mode === 'toGoal') this.steer(wasRunning ? 'run' : 'stop');
    this.runSoon(() => this.#admitRequests());
    this.runWhileAwaited();
    return hasReached;
  }

  /** See `TimeControl.waitForStep`. */
  async waitForStep(): Promise<void> {
    const step = this.#mode;
    if (step !== 'toTurn' && step !== 'toEvent') return;
    while (this.#mode === step) await yieldToEventLoop();
  }

  steer(action: Exclude<TimeAction, 'turnBack' | 'eventBack'>): void {
    switch (action) {
      case 'run':
      case 'stop':
        this.#mode = action === 'run' ? 'running' : 'stopped';
        this.#advancedToRealMs = performance.now();
        return this.#onChange(false);
      case 'turn':
        return this.#step('toTurn');
      case 'event':
        return this.#step('toEvent');
      case 'slower':
        this.#speedIndex = Math.max(0, this.#speedIndex - 1);
        return this.#onChange(false);
      case 'faster':
        this.#speedIndex = Math.min(SPEEDS.length - 1, this.#speedIndex + 1);
        return this.#onChange(false);
      default:
        return unreachable(action);
    }
  }

  close(): void {
    this.#mode = 'stopped';
    clearInterval(this.#timer);
  }

  /** Advances stopped time for as long as a client waits. Does nothing without the option `isAwaited`. */
  runWhileAwaited(): void {
    const isAwaited = this.#isAwaited;
    if (isAwaited === undefined || this.#isAutoAdvanceScheduled) return;
    this.#isAutoAdvanceScheduled = true;
    setImmediate(() => {
      this.#isAutoAdvanceScheduled = false;
      if (this.#isInstant && this.#mode !== 'toGoal' && this.#serveRequests()) return this.runWhileAwaited();
      if (this.#mode !== 'stopped') return;
      const hasAwaitedTimer = [...this.#timers].some((timer) => timer.isAwaited);
      if (!hasAwaitedTimer && !isAwaited()) return;
      this.#advanceTo(
        this.nowMs() + AWAITED_INTERVAL_MS,
        performance.now() + SLICE_MS,
        () => !hasAwaitedTimer && !isAwaited(),
      );
      this.runWhileAwaited();
    });
  }

  /** Sends the waiting requests, and runs the events that are due without letting time pass. Returns whether any event ran. */
  #serveRequests(): boolean {
    this.#advance();
    const scheduler = this.#scheduler;
    const { steps } = scheduler;
    // Real time must not decide which events come before a request, or stopped runs would not be repeatable.
    const runDueEvents = (): void => {
      for (let i = 0; i < DUE_ROUNDS_MAX && scheduler.nextMs <= scheduler.nowMs + DUE_MS; i++)
        scheduler.run(scheduler.nextMs);
    };
    runDueEvents();
    this.#admitRequests();
    runDueEvents();
    return scheduler.steps > steps;
  }

  #admitRequests(): void {
    if (this.#mode !== 'toGoal') for (const send of this.#requests.splice(0)) send();
  }

  /**
   * How far an instant run is behind real time between two ticks. A wait that begins now is extended by this lag, so that it is
   * not too short.
   */
  get #lagMs(): number {
    return this.#isInstant && this.#mode === 'running' ? performance.now() - this.#advancedToRealMs : 0;
  }

  get #scheduler(): Scheduler {
    return this.#source.scheduler;
  }

  #scheduleTimer(timer: PeriodicTimer, lagMs = 0): void {
    const { run, everyMs } = timer;
    const isStopped = (): boolean => !this.#timers.has(timer);
    const fire = (): void => {
      if (isStopped()) return;
      this.runClientCode(run);
      this.#scheduleTimer(timer);
    };
    this.#scheduler.alarm(lagMs + everyMs, fire, isStopped);
  }

  /** Runs until {@link notice} reports a turn or an event. */
  #step(to: 'toTurn' | 'toEvent'): void {
    this.#mode = to;
    this.#isStepDone = false;
    this.#stepUntilMs = this.nowMs() + STEP_MS_MAX;
    this.#advance();
  }

  /** Advances time at most once per iteration of the event loop, which leaves room for other work. */
  #advanceSoon(): void {
    if (this.#isAdvanceScheduled) return;
    this.#isAdvanceScheduled = true;
    setImmediate(() => {
      this.#isAdvanceScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    if (this.#mode === 'stopped' || this.#mode === 'toGoal' || this.nowMs() >= this.#limitMs) return;
    const sliceEndMs = performance.now() + SLICE_MS;
    if (this.#mode === 'running') this.#run(sliceEndMs);
    else this.#continueStep(sliceEndMs);
  }

  /** Advances virtual time by the real time that has passed, at the present speed. */
  #run(sliceEndMs: number): void {
    const nowMs = performance.now();
    const speed = Math.min(FULL_SPEED, this.speed);
    const untilMs =
      this.nowMs() +
      speed * Math.min(this.#isInstant ? Infinity : LAG_MS_MAX, nowMs - this.#advancedToRealMs);
    this.#advanceTo(Math.min(untilMs, this.#limitMs), sliceEndMs, () => false);
    // Client code or the end of the slice may have stopped the clock early. The remaining time is then due at once.
    const remainingMs = Math.max(0, untilMs - this.nowMs()) / speed;
    this.#advancedToRealMs = nowMs - remainingMs;
    if (remainingMs > REMAINDER_MS_MIN || this.#hasRunClientCode) this.#advanceSoon();
  }

  #continueStep(sliceEndMs: number): void {
    this.#advanceTo(Math.min(this.#stepUntilMs, this.#limitMs), sliceEndMs, () => this.#isStepDone);
    const isQuiet = !this.#isStepDone && this.nowMs() >= this.#stepUntilMs;
    if (!this.#isStepDone && !isQuiet) {
      this.#advanceSoon();
      return;
    }
    this.#mode = 'stopped';
    this.#onChange(isQuiet);
  }

  /** The virtual time beyond which the clock must not advance. */
  get #limitMs(): number {
    // Time stops just before the held moment, because the events of that moment have to wait.
    return this.#blockingTasks.size === 0 ? Infinity : Math.min(...this.#blockingTasks.values()) - EPSILON_MS;
  }

  #advanceTo(untilMs: number, sliceEndMs: number, isDone: () => boolean): void {
    this.#hasRunClientCode = false;
    this.#scheduler.run(untilMs, () => isDone() || this.#hasRunClientCode || performance.now() > sliceEndMs);
  }
}
