/** A simulated process: its clocks, its timers, its connection to the store, and its faults. */
import { isDeepStrictEqual } from 'node:util';
import type { Clock } from '../../client/clock.ts';
import { isWatchQuery } from '../../client/watch.ts';
import { Random } from '../../lib/random.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import type { ClientProcess } from '../../sim/virtual/virtual-clients.ts';
import { CURRENT_ENV } from '../runtime/globals.ts';
import { IdGenerator, type IdMask } from '../runtime/ids.ts';
import type { LockHolder } from './locks.ts';
import type { ProcessEnvironment } from '../runtime/fakes.ts';
import type { StoreCall, ProcessEvent } from '../events/event-log.ts';
import type { FaultPoints } from './fault-points.ts';
import type { RunCluster } from '../store/run-cluster.ts';
import type { RequestFailure } from './request-failures.ts';

/** The wall-clock time at which every run begins. */
const EPOCH_MS = Date.UTC(2026, 0, 1);
const CLOCK_OFFSET_MS_MAX = 5000;
/**
 * A process that reads a clock this many times in a row is assumed to be busy-waiting. From then on, each read advances
 * the process's clocks by `CLOCK_READ_COST_MS`.
 */
const CLOCK_READS_MAX = 2000;
const CLOCK_READ_COST_MS = 0.01;

/** The highest process id on Linux. */
const PID_MAX = 4_194_304;

/** Receives the events of a process. */
export interface ProcessObserver {
  /** Called when the store has responded. The process may receive the response now, later or never. */
  onResponse(request: Request, reply: Reply): void;
  /**
   * Called before each step, so that a fault can be injected first. A step is one resumption of the user's code after a
   * timer or a response.
   */
  beforeStep(): void;
  /** Called before a request is sent. Returns how it must fail, if at all. */
  beforeRequest(call: StoreCall): RequestFailure | undefined;
  onEvent(event: ProcessEvent): void;
  /** See {@link SimProcess.trace}. */
  onTrace(text: string, seenRevision?: number): void;
  /** Called when the process has an uncaught error. */
  onError(error: unknown): void;
  /** Called when the process has called `process.exit()`. */
  onExit(code: number): void;
}

/** What resumes a process. A callback of another process counts as coming from a service. */
type Source = 'timer' | 'service' | 'store';

/** What a service gets from a callback whose process is dead. A service may leave it unhandled. */
export class KilledError extends Error {}

/**
 * A simulated process from one start to its end. A restart creates a new instance. All input to the process passes
 * through this class, which can therefore pause, disconnect or kill it.
 */
export class SimProcess implements ProcessEnvironment, Clock, ClientProcess, LockHolder {
  readonly name: string;
  readonly random: Random;
  readonly ids: IdGenerator;
  readonly pid: number;
  readonly firstCluster: RunCluster;
  readonly #observer: ProcessObserver;
  /** The clock skew: how far the wall clock is ahead of the true time. */
  #wallOffsetMs = 0;
  #isDead = false;
  #resolveKilled: () => void = () => undefined;
  readonly killed: Promise<void> = new Promise((resolve) => (this.#resolveKilled = resolve));
  /** Whether the test has called a client of this process, which shows that the test runs this process's code. */
  isClientUsedByTest = false;
  isConnected = true;
  /**
   * Whether the process may be loading modules: it has started, but has neither used its client nor set a timer yet.
   */
  isLoading = false;
  /** The number of times that the user's code has resumed after a timer or a response, including in earlier starts. */
  stepCount = 0;
  /** The number of requests that the process's clients have sent, including in earlier starts. */
  requestCount = 0;
  /** Records the fault points of all starts. It is set only for a spawned process in a run without faults. */
  faultPoints: FaultPoints | undefined;
  lastStepMs = 0;
  /** Whether one of the process's own timers has fired, or a watch event has arrived for it. */
  hasWaitedForTimerOrWatch = false;
  /** The number of active timers of the user's code. The timers of clients are not counted. */
  timerCount = 0;
  #isFrozen = false;
  /** The number of times that the process has read a clock, or set a timer without a delay, since it last waited. */
  #clockReadCount = 0;
  /** The time by which busy-waiting has advanced the clocks of the process. */
  #busyWaitMs = 0;
  /** The pending reads of watches. The store gets copies, which cannot be told from those of a scan. */
  readonly #watchReads: Set<Request> = new Set();
  /** The callbacks that became due while the process was frozen. */
  #deferredCallbacks: { readonly run: () => void; readonly source: Source }[] = [];

  constructor(name: string, bootId: number, firstCluster: RunCluster, observer: ProcessObserver, mask: IdMask) {
    const seed = `${firstCluster.seed}/${name}/${bootId}`;
    this.name = name;
    this.random = new Random(seed);
    this.ids = new IdGenerator(seed, mask);
    this.pid = new Random(`${seed}/pid`).int(2, PID_MAX);
    this.firstCluster = firstCluster;
    this.#observer = observer;
    this.lastStepMs = firstCluster.time.nowMs();
  }

  /** Starts the user's code. */
  start(run: () => unknown): void {
    const runUserCode = async (): Promise<void> => {
      try {
        await run();
      } catch (error) {
        if (!this.isDead) this.#observer.onError(error);
      }
      this.isLoading = false;
    };
    this.runSoon(() => {
      this.isLoading = true;
      void runUserCode();
    });
  }

  get isDead(): boolean {
    return this.#isDead;
  }

  /** Whether the process is frozen or dead. */
  get isStopped(): boolean {
    return this.#isFrozen || this.#isDead;
  }

  /** Kills the process. Its pending `await`s never resume, and no `finally` block runs. */
  kill(): void {
    this.#isDead = true;
    this.#resolveKilled();
  }

  nowMs(): number {
    this.#busyWaitMs += this.#countClockRead();
    return this.firstCluster.time.nowMs() + this.#busyWaitMs;
  }

  wallMs(): number {
    return Math.floor(EPOCH_MS + this.nowMs() + this.#wallOffsetMs);
  }

  /** Begins a step for a callback that another process calls. A fault at that step may stop the process. */
  beginStep(place: string): void {
    this.#resume(() => this.#recordStep(place), { isStep: true, source: 'service' });
  }

  /** Counts a request, and returns how it must fail, if at all. */
  beginRequest(call: StoreCall): RequestFailure | undefined {
    this.requestCount += 1;
    const failure = this.#observer.beforeRequest(call);
    if (failure === undefined && call.kind === 'query' && isWatchQuery(call.query)) this.#watchReads.add(call);
    return failure;
  }

  setTimer(ms: number, run: () => void, isRepeating: boolean, place = this.faultPoints?.recordCall()): () => void {
    this.isLoading = false;
    this.timerCount += 1;
    return this.#startTimer(ms === 0 ? this.#countClockRead() : ms, run, isRepeating, place ?? '');
  }

  /** Delivers a result or a call from a service. After a pause, it comes after the timers that are due, as I/O does. */
  deliverFromService(run: () => void, place = this.faultPoints?.recordCall()): void {
    this.isLoading = false;
    this.timerCount += 1;
    this.#startTimer(this.#countClockRead(), run, false, place ?? '', 'service');
  }

  /**
   * This method and `runEvery` implement the `Clock` that the process's store clients use. Their timers are internal to
   * the clients, so firing one does not count as a step.
   */
  runSoon(run: () => void): void {
    this.#startTimer(0, run, false);
  }

  runEvery(ms: number, run: () => void): () => void {
    return this.#startTimer(ms, run, true);
  }

  print(text: string): void {
    if (!this.isDead) this.#observer.onEvent({ kind: 'text', text });
  }

  /**
   * Adds a line to the failure report. Unlike printed text, the line plays no part when runs are compared.
   *
   * @param seenRevision the revision of the store that the line tells of, so that its write is listed first
   */
  trace(text: string, seenRevision?: number): void {
    this.#observer.onTrace(text, seenRevision);
  }

  fail(error: unknown): void {
    if (!this.isDead && !(error instanceof KilledError)) this.#observer.onError(error);
  }

  exit(code: number): never {
    if (!this.isDead) this.#observer.onExit(code);
    // Throwing stops the code after the call. The process is dead, so the error has no other effect.
    throw new Error(`The process has ended with code ${code}`);
  }

  deliver(run: () => void, request?: Request, reply?: Reply): void {
    const isStep = request !== undefined;
    if (request !== undefined && reply !== undefined) this.#observer.onResponse(this.#takeOriginal(request), reply);
    if (!isStep) this.hasWaitedForTimerOrWatch = true;
    this.#clockReadCount = 0;
    const receive = (): void => {
      if (isStep) this.#recordStep(request, reply);
      run();
    };
    this.#resume(receive, { isStep, source: 'store' });
  }

  /** Pauses the process, but not its clocks. */
  freeze(): void {
    this.#isFrozen = true;
  }

  thaw(): void {
    if (!this.#isFrozen) return;
    this.#isFrozen = false;
    if (!this.isDead) this.trace('resumes');
    // Timers run first, as in Node.js. Each callback is scheduled as a separate event, so that microtasks run between
    // the callbacks.
    const callbacks = this.#deferredCallbacks.toSorted(
      (a, b) => Number(b.source === 'timer') - Number(a.source === 'timer'),
    );
    this.#deferredCallbacks = [];
    for (const { run, source } of callbacks) {
      this.firstCluster.setExternalTimer(0, () => this.#resume(run, { isStep: false, source }));
    }
  }

  /** Disconnects the process from the store. */
  isolate(): void {
    this.isConnected = false;
  }

  rejoin(): void {
    if (this.isConnected) return;
    this.isConnected = true;
    for (const { clients } of this.firstCluster.clusters) clients.reconnect(this);
  }

  /** Makes the wall clock jump. */
  skew(): void {
    this.#wallOffsetMs = this.random.int(-CLOCK_OFFSET_MS_MAX, CLOCK_OFFSET_MS_MAX);
    this.trace(`its clock is ${Math.abs(this.#wallOffsetMs)} ms ${this.#wallOffsetMs < 0 ? 'behind' : 'ahead'}`);
  }

  resetClock(): void {
    this.#wallOffsetMs = 0;
  }

  /** Returns the watch's read of which `request` is a copy, or else `request` itself. */
  #takeOriginal(request: Request): Request {
    const original = [...this.#watchReads].find((read) => isDeepStrictEqual(read, request)) ?? request;
    this.#watchReads.delete(original);
    return original;
  }

  #recordStep(cause: Request | string, reply?: Reply): void {
    this.hasWaitedForTimerOrWatch ||= typeof cause === 'string';
    this.faultPoints?.recordStep(this.stepCount, cause);
    this.#observer.onEvent({ kind: 'step', request: typeof cause === 'string' ? undefined : cause, reply });
  }

  /** Counts a clock read, and returns the time that it costs. The cost is 0 unless the process is busy-waiting. */
  #countClockRead(): number {
    this.#clockReadCount += 1;
    return this.#clockReadCount > CLOCK_READS_MAX ? CLOCK_READ_COST_MS : 0;
  }

  /** A timer with a `place` belongs to the user's code. Returns a function that stops the timer. */
  #startTimer(ms: number, run: () => void, isRepeating: boolean, place?: string, source: Source = 'timer'): () => void {
    const isStep = place !== undefined;
    let isActive = true;
    const stop = (): void => {
      if (isActive && isStep) this.timerCount -= 1;
      isActive = false;
    };

    const fire = (): void => {
      if (!isActive) return;
      if (isRepeating) scheduleFire();
      else stop();
      if (isStep) this.#recordStep(place);
      run();
    };
    const scheduleFire = (): void =>
      this.firstCluster.setExternalTimer(ms, () => {
        if (ms >= 1) this.#clockReadCount = 0;
        if (isActive) this.#resume(fire, { isStep, source });
      });

    scheduleFire();
    return stop;
  }

  /** Runs a callback of the process now, or defers it until the process is thawed. */
  #resume(run: () => void, { isStep, source }: { readonly isStep: boolean; readonly source: Source }): void {
    if (this.isDead) return;
    if (isStep && !this.#isFrozen) {
      this.stepCount += 1;
      this.lastStepMs = this.nowMs();
      this.#observer.beforeStep();
      // A fault at this step may have disconnected the process, in which case the response is lost.
      if (source === 'store' && !this.isConnected) return;
    }
    if (this.#isFrozen) {
      this.#deferredCallbacks.push({ run, source });
    } else if (!this.isDead) {
      this.firstCluster.time.runClientCode(() => CURRENT_ENV.run(this, () => this.#runAndReportErrors(run)));
    }
  }

  #runAndReportErrors(run: () => void): void {
    try {
      run();
    } catch (error) {
      this.fail(error);
    }
  }
}
