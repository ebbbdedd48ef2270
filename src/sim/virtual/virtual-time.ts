/** The virtual clock. It is stopped, follows real time, or advances by a given time as fast as possible. */
import { performance } from 'node:perf_hooks';
import { clearInterval, setImmediate, setInterval } from 'node:timers';
import { TIMER_MS_MIN } from '../engine/node-timing.ts';
import type { Scheduler } from '../engine/scheduler.ts';
import type { Clock } from '../../client/clock.ts';
import type { TimeAction } from './api.ts';

const TICK_MS = 20;
/**
 * The tick interval of an instant run, which is a run without simulated latency (see
 * `VirtualClusterOptions.isInstant`). The interval is longer to save CPU: there is no screen to update, and requests do
 * not wait for a tick.
 */
const INSTANT_TICK_MS = 100;
/** After this much real time, the simulation yields to the event loop, so that input is handled. */
const SLICE_MS = 10;
/**
 * If the process was suspended, virtual time makes up for at most this much of the missed real time. The limit does not
 * apply to an instant run.
 */
const LAG_MS_MAX = 100;
/** If virtual time is behind by less than this much real time, the difference is treated as a rounding error. */
const REMAINDER_MS_MIN = 0.001;

/** Clients use timers with a shorter interval than this only while they wait for a response. */
const AWAITED_INTERVAL_MS = 100;

/**
 * Events that are at most this far in the future count as due now. This includes the next turn of a node that has work
 * left, which the node schedules with the shortest possible timer.
 */
const DUE_TOLERANCE_MS = 2 * TIMER_MS_MIN;
/** The maximum number of due turns that run in a row, so that a busy node cannot block the event loop. */
const DUE_TURNS_MAX = 100;

interface PeriodicTimer {
  readonly callback: () => void;
  readonly intervalMs: number;
  /** Whether a client waits for this timer. If so, the stopped clock advances automatically. */
  readonly isAwaited: boolean;
}

/** `untilDone` is the mode during {@link VirtualTime.runFor}. */
type ClockMode = 'stopped' | 'running' | 'untilDone';

/** Lets the event loop handle input, clients and screen updates between two slices of work. */
export async function yieldToEventLoop(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve));
}

/**
 * Drives the scheduler of a run. Time is stopped at first. The instance owns a real timer until {@link close} is
 * called.
 */
export class VirtualTime implements Clock {
  readonly #run: { readonly scheduler: Scheduler };
  readonly #onChange: (() => void) | undefined;
  readonly #shouldAutoAdvance: (() => boolean) | undefined;
  readonly #isInstant: boolean;
  /** The requests of external clients that wait for {@link #admitRequests}. */
  readonly #queuedRequests: (() => void)[] = [];
  #isAutoAdvanceScheduled = false;
  readonly #tickTimer: NodeJS.Timeout;
  #isAdvanceScheduled = false;
  #mode: ClockMode = 'stopped';
  /** The real time up to which virtual time has advanced. */
  #advancedToRealMs = 0;
  /** Whether the current advance must stop and yield to the event loop, so that pending promises can continue. */
  #shouldYield = false;
  /** The set keeps the timers in the order of their creation. */
  readonly #periodicTimers: Set<PeriodicTimer> = new Set();

  /**
   * @param options.onChange called when time starts or stops, as it does at the end of {@link runFor}
   * @param options.shouldAutoAdvance if given, the stopped clock advances automatically while this function returns
   *   true, or while a client waits for a timer
   * @param options.isInstant see `VirtualClusterOptions`; requires `shouldAutoAdvance`
   */
  constructor(options: {
    readonly run: { readonly scheduler: Scheduler };
    readonly onChange?: () => void;
    readonly shouldAutoAdvance?: (() => boolean) | undefined;
    readonly isInstant?: boolean | undefined;
  }) {
    this.#run = options.run;
    this.#onChange = options.onChange;
    this.#shouldAutoAdvance = options.shouldAutoAdvance;
    this.#isInstant = options.isInstant === true;
    this.#tickTimer = setInterval(() => this.#advance(), this.#isInstant ? INSTANT_TICK_MS : TICK_MS);
    if (options.shouldAutoAdvance !== undefined) this.#tickTimer.unref();
  }

  get isRunning(): boolean {
    return this.#mode !== 'stopped';
  }

  nowMs(): number {
    return this.#scheduler.nowMs;
  }

  runEvery(ms: number, callback: () => void, keepsProcessAlive = true): () => void {
    const timer = {
      callback,
      intervalMs: ms,
      isAwaited: ms < AWAITED_INTERVAL_MS && (keepsProcessAlive || !this.#isInstant),
    };
    this.#periodicTimers.add(timer);
    this.#scheduleTimer(timer, this.#lagMs);
    this.scheduleAutoAdvance();
    return () => void this.#periodicTimers.delete(timer);
  }

  /**
   * Sends the request of an external client. During {@link runFor}, the request is queued until that call ends. In an
   * instant run, the request is queued until virtual time has caught up with real time.
   */
  admitRequest(send: () => void): void {
    if (!this.#isInstant && this.#mode !== 'untilDone') return send();
    this.#queuedRequests.push(send);
    this.scheduleAutoAdvance();
  }

  /** Stops time and registers all timers with the new scheduler. It must be called when another run begins. */
  attachToNewScheduler(): void {
    this.#mode = 'stopped';
    for (const timer of this.#periodicTimers) this.#scheduleTimer(timer);
  }

  /** Runs client code, and then interrupts the advance of time so that the client's promises can continue. */
  runClientCode(callback: () => void): void {
    this.#shouldYield = true;
    callback();
  }

  /** See `TimeControl.runFor`. */
  async runFor(ms: number, isDone: () => boolean): Promise<boolean> {
    const wasRunning = this.#isInstant && this.#mode === 'running';
    // In an instant run, nothing advances the clock after this call. `DUE_TOLERANCE_MS` is therefore added, so that a
    // lease that is due at the last moment still expires.
    const untilMs = this.nowMs() + this.#lagMs + ms + (this.#isInstant ? DUE_TOLERANCE_MS : 0);
    this.#mode = 'untilDone';

    // Work that the caller has started but not awaited must begin now. Otherwise it would begin after the first slice,
    // whose length in virtual time depends on the speed of the machine.
    await yieldToEventLoop();
    let isGoalReached = isDone();
    while (!isGoalReached && this.#mode === 'untilDone' && this.nowMs() < untilMs) {
      this.#advanceTo(untilMs, performance.now() + SLICE_MS);
      await yieldToEventLoop();
      isGoalReached = isDone();
    }

    if (this.#mode === 'untilDone') this.control(wasRunning ? 'run' : 'stop');
    this.runSoon(() => this.#admitRequests());
    this.scheduleAutoAdvance();
    return isGoalReached;
  }

  /** Runs the callback in a microtask, even while time is stopped, so that it precedes the user's next command. */
  runSoon(callback: () => void): void {
    queueMicrotask(callback);
  }

  /** Must be called after each change in the cluster, so that `runFor` can call `isDone`. */
  reportChange(): void {
    this.#shouldYield ||= this.#mode === 'untilDone';
  }

  control(action: TimeAction): void {
    this.#mode = action === 'run' ? 'running' : 'stopped';
    this.#advancedToRealMs = performance.now();
    this.#onChange?.();
  }

  close(): void {
    this.#mode = 'stopped';
    clearInterval(this.#tickTimer);
  }

  /**
   * Makes the stopped clock advance for as long as a client waits. Does nothing without the option `shouldAutoAdvance`.
   */
  scheduleAutoAdvance(): void {
    const shouldAutoAdvance = this.#shouldAutoAdvance;
    if (shouldAutoAdvance === undefined || this.#isAutoAdvanceScheduled) return;
    this.#isAutoAdvanceScheduled = true;
    setImmediate(() => {
      this.#isAutoAdvanceScheduled = false;
      if (this.#isInstant && this.#mode !== 'untilDone' && this.#serveRequests()) return this.scheduleAutoAdvance();
      if (this.#mode !== 'stopped') return;
      const hasAwaitedTimer = [...this.#periodicTimers].some((timer) => timer.isAwaited);
      if (!hasAwaitedTimer && !shouldAutoAdvance()) return;
      this.#advanceTo(
        this.nowMs() + AWAITED_INTERVAL_MS,
        performance.now() + SLICE_MS,
        () => !hasAwaitedTimer && !shouldAutoAdvance(),
      );
      this.scheduleAutoAdvance();
    });
  }

  /**
   * Sends the waiting requests, and runs the events that are due without letting time pass. Returns whether any event
   * ran.
   */
  #serveRequests(): boolean {
    this.#advance();
    const scheduler = this.#scheduler;
    const { stepCount } = scheduler;
    // Due events run before the requests are sent. Otherwise real time would decide which events precede a request, and
    // a run whose clock is stopped would not be repeatable.
    const runDueEvents = (): void => {
      for (let i = 0; i < DUE_TURNS_MAX && scheduler.nextMs <= scheduler.nowMs + DUE_TOLERANCE_MS; i++) {
        scheduler.run(scheduler.nextMs);
      }
    };
    runDueEvents();
    this.#admitRequests();
    runDueEvents();
    return scheduler.stepCount > stepCount;
  }

  #admitRequests(): void {
    if (this.#mode !== 'untilDone') for (const send of this.#queuedRequests.splice(0)) send();
  }

  /**
   * How far the clock of an instant run is behind real time, which it catches up with at the next tick. A timer that
   * starts now is extended by this lag, so that it does not fire early.
   */
  get #lagMs(): number {
    return this.#isInstant && this.#mode === 'running' ? performance.now() - this.#advancedToRealMs : 0;
  }

  get #scheduler(): Scheduler {
    return this.#run.scheduler;
  }

  #scheduleTimer(timer: PeriodicTimer, lagMs = 0): void {
    const { callback, intervalMs } = timer;
    const isStopped = (): boolean => !this.#periodicTimers.has(timer);
    const fire = (): void => {
      if (isStopped()) return;
      this.runClientCode(callback);
      this.#scheduleTimer(timer);
    };
    this.#scheduler.setExternalTimer(lagMs + intervalMs, fire, isStopped);
  }

  /** Schedules an advance for the next iteration of the event loop, so that other work can run in between. */
  #scheduleAdvance(): void {
    if (this.#isAdvanceScheduled) return;
    this.#isAdvanceScheduled = true;
    setImmediate(() => {
      this.#isAdvanceScheduled = false;
      this.#advance();
    });
  }

  #advance(): void {
    if (this.#mode === 'running') this.#followRealTime(performance.now() + SLICE_MS);
  }

  /** Advances virtual time by the real time that has passed. */
  #followRealTime(sliceEndMs: number): void {
    const realNowMs = performance.now();
    const untilMs =
      this.nowMs() + Math.min(this.#isInstant ? Infinity : LAG_MS_MAX, realNowMs - this.#advancedToRealMs);
    this.#advanceTo(untilMs, sliceEndMs);
    // Client code or the end of the time slice may have interrupted the advance. In that case, the rest is scheduled
    // right away.
    const remainingMs = Math.max(0, untilMs - this.nowMs());
    this.#advancedToRealMs = realNowMs - remainingMs;
    if (remainingMs > REMAINDER_MS_MIN || this.#shouldYield) this.#scheduleAdvance();
  }

  #advanceTo(untilMs: number, sliceEndMs: number, isDone: () => boolean = () => false): void {
    this.#shouldYield = false;
    this.#scheduler.run(untilMs, () => isDone() || this.#shouldYield || performance.now() > sliceEndMs);
  }
}
