/** One run of a test, in which the test body, its processes and the store share one virtual time. */
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import type { FaultControls, ProcessContext, SimulatedProcess, Simulation, SpawnOptions } from '../api.ts';
import { type FaultPlan, FaultInjector } from './faults.ts';
import { FaultPoints } from '../process/fault-points.ts';
import type { IdMask } from '../runtime/ids.ts';
import { LockTracker } from '../process/locks.ts';
import { SupervisedProcess } from '../process/supervised-process.ts';
import type { RealResources } from '../runtime/real-resources.ts';
import { type ProcessObserver, SimProcess } from '../process/process.ts';
import { createSimulatedClient } from '../process/simulated-client.ts';
import { type ProcessEvent, type EventLog, formatData } from '../events/event-log.ts';
import { wrapService } from '../process/service.ts';
import { RunCluster } from '../store/run-cluster.ts';
import { type FailureTrace, type TraceOptions, getStoreOrder } from '../events/failure-trace.ts';
import { isInjectedError } from '../process/request-failures.ts';

export type TestBody = (simulation: Simulation) => unknown;

interface RunOptions {
  /** Seeds the store, and all random numbers. */
  readonly seed: number;
  readonly nodes: number;
  readonly faults: FaultPlan;
  /** See `SimulateOptions`. */
  readonly hangTimeoutMs: number;
  /** Aborts the run, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Makes the random ids of this run differ from those of all other runs. */
  readonly mask: IdMask;
  /** Receives all events. */
  readonly log: EventLog;
  /** Receives the events for the failure report, which the caller may need even if the run is aborted. */
  readonly failureTrace: FailureTrace;
  /** If set, virtual time is held back until the real I/O that this object tracks has finished. */
  readonly resources?: RealResources | undefined;
}

export interface RunResult {
  readonly hasFailed: boolean;
  readonly error: unknown;
  /** Whether the error was thrown by the test itself, and not by one of its processes. */
  readonly isErrorOfTest?: boolean;
  readonly atMs: number;
  /** Identical runs have logs with the same hash. */
  readonly log: EventLog;
  readonly failureTrace: FailureTrace;
  /** Maps the name of each injected fault to the name of its process or node. */
  readonly injectedFaults: ReadonlyMap<string, string>;
  /** Whether the run ended while a fault was still active. */
  readonly hasActiveFault: boolean;
  /** How long the last fault had lasted when the end of the run, or `settle()`, cut it short. */
  readonly unfinishedFaultMs: number | undefined;
  /** Whether the failure of a read or write was injected. */
  readonly hasFailedRequest: boolean;
  /**
   * Whether the test or a process could see how many nodes the store has, so that it might behave differently with
   * fewer nodes.
   */
  readonly mayDependOnNodeCount: boolean;
  /** Whether the test has wrapped an object in `service()`. */
  readonly hasService: boolean;
  readonly processes: readonly SupervisedProcess[];
  /** The names of the processes that the test started, but that had no chance to do any work before the test ended. */
  readonly abandonedProcessNames: readonly string[];
}

export const DEFAULT_NODE_COUNT = 3;
/**
 * The number of nodes in a run without node faults. A single node gives clients the same responses, and takes half the
 * time to simulate.
 */
export const NODE_COUNT_WITHOUT_NODE_FAULTS = 1;
/** The limit on the virtual time of a run, which is more than any test needs. */
const RUN_MS_MAX = 86_400_000;

/** Runs the body once. */
export async function runOnce(runOptions: RunOptions, body: TestBody): Promise<RunResult> {
  const run = new Run(runOptions);
  try {
    return await run.execute(body);
  } finally {
    run.close();
  }
}

class Run {
  readonly #options: RunOptions;
  readonly #firstCluster: RunCluster;
  readonly #faults: FaultInjector;
  readonly #locks: LockTracker = new LockTracker();
  readonly #testProcess: SimProcess;
  readonly #supervisedProcesses: SupervisedProcess[] = [];
  #hasService = false;
  #outcome: Pick<RunResult, 'hasFailed' | 'error' | 'isErrorOfTest'> | undefined;

  constructor(runOptions: RunOptions) {
    this.#options = runOptions;
    this.#firstCluster = new RunCluster(runOptions.seed, runOptions.nodes);
    this.#firstCluster.onExpiry = ({ key, modRevision }) =>
      this.#trace('store', `${formatData(key)} expires`, modRevision);
    const logFault = (faultTarget: string, text: string): void =>
      this.#recordEvent('fault', { kind: 'text', text }, { faultTarget });
    this.#faults = new FaultInjector(
      runOptions.faults,
      this.#firstCluster,
      this.#supervisedProcesses,
      this.#locks,
      logFault,
    );
    this.#testProcess = this.#createProcess('test', 1, {
      beforeStep: () => undefined,
      beforeRequest: () => undefined,
      onExit: () => this.#fail(new Error('The test calls process.exit(), which would end the test runner too')),
    });
  }

  async execute(body: TestBody): Promise<RunResult> {
    const firstCluster = this.#firstCluster;
    const { time } = firstCluster;
    await firstCluster.warmUp();
    this.#testProcess.start(async () => {
      await body(this.#createSimulation());
      this.#outcome ??= { hasFailed: false, error: undefined };
    });

    const { resources, signal } = this.#options;
    let outcome = this.#outcome;
    while (outcome === undefined) {
      const hangDeadlineMs = this.#hangDeadlineMs;
      const shouldStop = (): boolean =>
        this.#outcome !== undefined ||
        this.isAborted ||
        resources?.shouldWait(this) === true ||
        this.#hangDeadlineMs !== hangDeadlineMs;
      const hasStoppedEarly = await time.runFor(hangDeadlineMs - time.nowMs(), shouldStop);

      await resources?.waitForWork(this);
      signal?.throwIfAborted();
      if (!hasStoppedEarly && hangDeadlineMs === this.#hangDeadlineMs) this.#fail(new Error(this.#hangMessage));
      outcome = this.#outcome;
    }

    return {
      ...outcome,
      atMs: time.nowMs(),
      log: this.#options.log,
      failureTrace: this.#options.failureTrace,
      injectedFaults: this.#faults.injectedFaults,
      hasActiveFault: this.#faults.isActive,
      unfinishedFaultMs: this.#faults.unfinishedFaultMs,
      hasFailedRequest: this.#options.faults.kind === 'requestFailure' && this.#faults.injectedFaults.size > 0,
      mayDependOnNodeCount: firstCluster.clusters.some(({ mayDependOnNodeCount }) => mayDependOnNodeCount),
      hasService: this.#hasService,
      processes: this.#supervisedProcesses,
      abandonedProcessNames: this.#findAbandonedProcesses(),
    };
  }

  /**
   * Returns the names of the processes that had no chance to do any work, so that the user can be warned about a
   * missing `await`. Not every unfinished process counts, because a test may end while its servers are still running.
   * An unfinished process counts in two cases: it has never resumed, or the test body has only awaited its own
   * requests.
   */
  #findAbandonedProcesses(): readonly string[] {
    const test = this.#testProcess;
    const hasTestWaited =
      test.hasWaitedForTimerOrWatch ||
      test.lastStepMs < this.#firstCluster.time.nowMs() ||
      this.#supervisedProcesses.some(({ isDone }) => isDone);
    return this.#supervisedProcesses
      .filter(({ isDone, bootId, process }) => !isDone && bootId === 1 && !process.isStopped)
      .filter(({ process }) => !hasTestWaited || (process.stepCount === 0 && !process.hasWaitedForTimerOrWatch))
      .map(({ name }) => name);
  }

  /** Stops all simulated code. */
  close(): void {
    this.#firstCluster.time.close();
    for (const process of this.#processes) process.kill();
  }

  get #processes(): readonly SimProcess[] {
    return [this.#testProcess, ...this.#supervisedProcesses.map(({ process }) => process)];
  }

  /** The virtual time at which the test body counts as hanging. */
  get #hangDeadlineMs(): number {
    const { timerCount, lastStepMs } = this.#testProcess;
    if (timerCount > 0) return RUN_MS_MAX;
    return Math.min(RUN_MS_MAX, lastStepMs + this.#options.hangTimeoutMs + this.#faults.totalDurationMs);
  }

  get #hangMessage(): string {
    const seconds = this.#options.hangTimeoutMs / 1000;
    return `The test hangs: it has waited for ${seconds} s of virtual time without any progress. If it may wait that long, set hangTimeoutMs`;
  }

  get isLoading(): boolean {
    return this.#outcome === undefined && this.#processes.some((each) => each.isLoading && !each.isDead);
  }

  get isAborted(): boolean {
    return this.#options.signal?.aborted === true;
  }

  get isIdle(): boolean {
    const hasPendingRequests = this.#firstCluster.clusters.some(({ clients }) => clients.hasPendingRequests);
    if (this.#outcome !== undefined || hasPendingRequests) return false;
    return this.#processes.every(({ isDead, timerCount }) => isDead || timerCount === 0);
  }

  #fail(error: unknown, isErrorOfTest = false): void {
    // A program that only passes an injected error on has drawn no wrong conclusion from it.
    this.#outcome ??= { hasFailed: !isInjectedError(error), error, isErrorOfTest };
  }

  #createProcess(
    name: string,
    bootId: number,
    callbacks: Pick<ProcessObserver, 'beforeStep' | 'beforeRequest' | 'onExit'>,
  ): SimProcess {
    const observer: ProcessObserver = {
      ...callbacks,
      onResponse: (request, reply) => {
        this.#locks.recordResponse({ holder: process, atMs: this.#firstCluster.time.nowMs() }, request, reply);
        const storeOrder = this.#hasComparableRevisions ? getStoreOrder(request, reply) : undefined;
        this.#addToFailureTrace(name, { kind: 'step', request, reply }, { storeOrder });
      },
      onEvent: (event) => this.#recordEvent(name, event),
      onTrace: (text, seenRevision) => this.#trace(name, text, seenRevision),
      onError: (error) => {
        const text = `ends with an error: ${getErrorMessage(error)}`;
        if (name !== 'test') this.#recordEvent(name, { kind: 'text', text });
        this.#fail(error, name === 'test');
      },
    };

    const process: SimProcess = new SimProcess(name, bootId, this.#firstCluster, observer, this.#options.mask);
    return process;
  }

  /** The revisions of different clusters cannot be compared. */
  get #hasComparableRevisions(): boolean {
    return this.#firstCluster.clusters.length === 1;
  }

  #trace(source: string, text: string, seenRevision: number | undefined): void {
    this.#addToFailureTrace(source, { kind: 'text', text }, this.#hasComparableRevisions ? { seenRevision } : {});
  }

  #recordEvent(source: string, event: ProcessEvent, options: TraceOptions = {}): void {
    this.#options.log.add(this.#firstCluster.time.nowMs(), source, event);
    if (event.kind === 'text') this.#addToFailureTrace(source, event, options);
  }

  /**
   * Adds an event to the failure trace. A request is added when the store responds, even if the requesting process is
   * paused or dead.
   */
  #addToFailureTrace(source: string, event: ProcessEvent, options: TraceOptions): void {
    this.#options.failureTrace.add({ atMs: this.#firstCluster.time.nowMs(), source, event, ...options });
  }

  #createSimulation(): Simulation {
    const client = createSimulatedClient(this.#testProcess);
    const firstCluster = this.#firstCluster;
    const nodes = firstCluster.nodes.map((node) => ({
      id: node.id,
      get isLeader() {
        return node.isLeader;
      },
      ...this.#createLoggedControls(node.name, node),
    }));

    return {
      name: 'test',
      client,
      get nodes() {
        firstCluster.mayDependOnNodeCount = true;
        return nodes;
      },
      spawn: (name, run, options) => this.#spawn(name, run, options),
      service: (object) => {
        this.#hasService = true;
        return wrapService(this.#testProcess, object);
      },
      settle: async () => {
        this.#faults.end();
        for (const cluster of this.#firstCluster.clusters) cluster.perform({ kind: 'heal' });
        await client.get('');
      },
    };
  }

  #spawn(
    name: string,
    run: (context: ProcessContext) => unknown,
    { restarts = false }: SpawnOptions = {},
  ): SimulatedProcess {
    if (name === 'test' || this.#supervisedProcesses.some((supervised) => supervised.name === name)) {
      throw new OxideError('bad_request', `The process name "${name}" is already in use`);
    }

    const supervised: SupervisedProcess = new SupervisedProcess({
      name,
      restarts,
      createProcess: (bootId) =>
        this.#createProcess(name, bootId, {
          beforeStep: () => this.#faults.beforeStep(supervised),
          beforeRequest: (call) => this.#faults.beforeRequest(supervised, call),
          onExit: (code) => {
            this.#recordEvent(name, { kind: 'text', text: `exits with code ${code}` });
            if (code === 0 || restarts) supervised.handleExit();
            else this.#fail(new Error(`${name} exits with code ${code}`));
          },
        }),
      run: (process) => run({ name, client: createSimulatedClient(process) }),
    });

    const nowMs = (): number => this.#firstCluster.time.nowMs();
    if (this.#options.faults.kind === 'none') {
      supervised.process.faultPoints = new FaultPoints(nowMs, () => this.#locks.listTtls(name, nowMs()));
    }
    this.#supervisedProcesses.push(supervised);
    this.#faults.beforeStart(supervised);
    this.#testProcess.isLoading = false;
    return { name, done: supervised.done, ...this.#createLoggedControls(name, supervised) };
  }

  /** Wraps fault controls so that each use is logged. */
  #createLoggedControls(name: string, controls: FaultControls): FaultControls {
    const createLoggedControl = (fault: keyof FaultControls) => (): void => {
      this.#recordEvent('test', { kind: 'text', text: `${fault} ${name}` }, { faultTarget: name });
      controls[fault]();
    };
    return {
      crash: createLoggedControl('crash'),
      restart: createLoggedControl('restart'),
      freeze: createLoggedControl('freeze'),
      thaw: createLoggedControl('thaw'),
      isolate: createLoggedControl('isolate'),
      rejoin: createLoggedControl('rejoin'),
    };
  }
}
