/** One run of a test, in which the test body, its processes and the store share one virtual time. */
import { OxideError, getErrorMessage } from '../../lib/errors.ts';
import type { FaultControls, ProcessContext, SimulatedProcess, Simulation, SpawnOptions } from './api.ts';
import { type FaultPlan, Faults } from './faults.ts';
import type { IdMask } from './ids.ts';
import { LockTracker } from './locks.ts';
import { SupervisedProcess } from './supervised-process.ts';
import type { RealResources } from './real-resources.ts';
import { type Observer, SimProcess } from './process.ts';
import { createSimulatedClient } from './simulated-client.ts';
import { type ProcessEvent, type EventLog, formatEvent } from './event-log.ts';
import { wrapService } from './service.ts';
import { SimulatedStore } from './simulated-store.ts';
import { FailureTrace, getStoreOrder } from './failure-trace.ts';

export type Body = (simulation: Simulation) => unknown;

export interface RunOptions {
  /** Seeds the store, and all random numbers. */
  readonly seed: number;
  readonly nodes: number;
  readonly faults: FaultPlan;
  /** See `SimulateOptions`. */
  readonly hangTimeoutMs: number;
  /** Aborts the run, which then throws the signal's reason. */
  readonly signal?: AbortSignal | undefined;
  /** Makes the random ids of this run differ from those of all other runs. */
  readonly mask?: IdMask;
  /** Receives all events. */
  readonly log: EventLog;
  /** Receives the events for the failure report, which the caller may need even if the run is aborted. */
  readonly story?: FailureTrace;
  /** Virtual time waits for the real work that this object tracks. */
  readonly resources?: RealResources | undefined;
  /** Whether the events are also added to the store's recording for `oxide-kv replay`. */
  readonly isLogged?: boolean;
}

export interface RunResult {
  readonly isFailed: boolean;
  readonly error: unknown;
  readonly atMs: number;
  /** Identical runs have logs with the same hash. */
  readonly log: EventLog;
  readonly story: FailureTrace;
  /** The names of the faults that were injected. */
  readonly faults: readonly string[];
  /** Whether the run ended while a fault was still active. */
  readonly isCutShort: boolean;
  /** Whether the test or a process could see how many nodes the store has. */
  readonly hasShownNodes: boolean;
  readonly processes: readonly Pick<SupervisedProcess, 'name' | 'restarts'>[];
  /** The names of the processes that the test has started, but has not given the time to work. */
  readonly abandoned: readonly string[];
  /** Serializes the store's recording for `oxide-kv replay`. */
  readonly text: () => Promise<string>;
}

/** The default number of nodes in the store. */
export const NODES = 3;
/**
 * The number of nodes in a run without node faults. A single node gives clients the same responses, and takes half the time to
 * simulate.
 */
export const NODES_WITHOUT_FAULTS = 1;
/** More virtual time than any test needs. A longer run could not be replayed. */
const RUN_MS_MAX = 86_400_000;

/** Runs the body once. */
export async function runOnce(runOptions: RunOptions, body: Body): Promise<RunResult> {
  const run = new Run(runOptions);
  try {
    return await run.play(body);
  } finally {
    run.close();
  }
}

class Run {
  readonly #options: RunOptions;
  readonly #store: SimulatedStore;
  readonly #faults: Faults;
  readonly #log: EventLog;
  readonly #failureTrace: FailureTrace;
  readonly #locks: LockTracker = new LockTracker();
  /** The process that runs the test body. */
  readonly #test: SimProcess;
  readonly #supervisedProcesses: SupervisedProcess[] = [];
  #outcome: Pick<RunResult, 'isFailed' | 'error'> | undefined;

  constructor(runOptions: RunOptions) {
    this.#options = runOptions;
    this.#log = runOptions.log;
    this.#failureTrace = runOptions.story ?? new FailureTrace();
    this.#store = new SimulatedStore(runOptions.seed, runOptions.nodes);
    this.#faults = new Faults(runOptions.faults, this.#store, {
      log: (text) => this.#record('fault', { kind: 'text', text }),
      locks: this.#locks,
    });
    this.#test = this.#newProcess('test', 1, {
      beforeStep: () => undefined,
      onExit: () =>
        this.#fail(new Error('The test calls process.exit(), which would end the test runner too')),
    });
  }

  async play(body: Body): Promise<RunResult> {
    const store = this.#store;
    const { time } = store;
    await store.begin();
    this.#test.start(async () => {
      await body(this.#createSimulation());
      this.#outcome ??= { isFailed: false, error: undefined };
    });
    const { resources, signal } = this.#options;
    let outcome = this.#outcome;
    while (outcome === undefined) {
      const endMs = this.#endMs;
      const shouldStop = (): boolean =>
        this.#outcome !== undefined ||
        this.isStopped ||
        resources?.isAwaited(this) === true ||
        this.#endMs !== endMs;
      const isInTime = await time.runFor(endMs - time.nowMs(), shouldStop);
      await resources?.waitForWork(this);
      signal?.throwIfAborted();
      if (!isInTime && endMs === this.#endMs) this.#fail(new Error(this.#timeoutText));
      outcome = this.#outcome;
    }
    return {
      ...outcome,
      atMs: time.nowMs(),
      log: this.#log,
      story: this.#failureTrace,
      faults: this.#faults.injected,
      isCutShort: this.#faults.isActive,
      hasShownNodes: store.clusters.some(({ hasShownNodes }) => hasShownNodes),
      processes: this.#supervisedProcesses,
      abandoned: this.#findAbandoned(),
      text: () => store.text,
    };
  }

  /**
   * A test may end while its servers run. But a process is abandoned if it has never resumed, or if the test has waited for nothing but
   * the responses to its own requests.
   */
  #findAbandoned(): readonly string[] {
    const test = this.#test;
    const hasTestWaited =
      test.hasWaited ||
      test.lastStepMs < this.#store.time.nowMs() ||
      this.#supervisedProcesses.some(({ isDone }) => isDone);
    return this.#supervisedProcesses
      .filter(({ isDone, bootId, process }) => !isDone && bootId === 1 && !process.isStopped)
      .filter(({ process }) => !hasTestWaited || (process.steps === 0 && !process.hasWaited))
      .map(({ name }) => name);
  }

  /** Stops all simulated code. */
  close(): void {
    this.#store.time.close();
    for (const process of this.#processes) process.kill();
  }

  get #processes(): readonly SimProcess[] {
    return [this.#test, ...this.#supervisedProcesses.map(({ process }) => process)];
  }

  /** The virtual time at which the test body counts as hanging. */
  get #endMs(): number {
    const { timerCount, lastStepMs } = this.#test;
    if (timerCount > 0) return RUN_MS_MAX;
    return Math.min(RUN_MS_MAX, lastStepMs + this.#options.hangTimeoutMs + this.#faults.totalMs);
  }

  get #timeoutText(): string {
    const seconds = this.#options.hangTimeoutMs / 1000;
    return `The test hangs: it has waited for ${seconds} s of virtual time without any progress. If it may wait that long, set hangTimeoutMs`;
  }

  get isLoading(): boolean {
    return this.#outcome === undefined && this.#processes.some((each) => each.isLoading && !each.isDead);
  }

  get isStopped(): boolean {
    return this.#options.signal?.aborted === true;
  }

  get isIdle(): boolean {
    const hasPendingRequests = this.#store.clusters.some(({ clients }) => clients.hasPending);
    if (this.#outcome !== undefined || hasPendingRequests) return false;
    return this.#processes.every(({ isDead, timerCount }) => isDead || timerCount === 0);
  }

  #fail(error: unknown): void {
    this.#outcome ??= { isFailed: true, error };
  }

  #newProcess(name: string, bootId: number, callbacks: Pick<Observer, 'beforeStep' | 'onExit'>): SimProcess {
    const { mask } = this.#options;
    const process: SimProcess = new SimProcess(name, { bootId, mask }, this.#store, {
      ...callbacks,
      onResponse: (request, reply) => {
        this.#locks.recordResponse({ holder: process, atMs: this.#store.time.nowMs() }, request, reply);
        // The revisions of different clusters cannot be compared.
        const order = this.#store.clusters.length === 1 ? getStoreOrder(request, reply) : undefined;
        this.#report(name, { kind: 'step', request, reply }, order);
      },
      onEvent: (what) => this.#record(name, what),
      onError: (error) => {
        const text = `ends with an error: ${getErrorMessage(error)}`;
        if (name !== 'test') this.#record(name, { kind: 'text', text });
        this.#fail(error);
      },
    });
    return process;
  }

  #record(who: string, what: ProcessEvent): void {
    this.#log.add(this.#store.time.nowMs(), who, what);
    if (what.kind === 'text') this.#report(who, what);
  }

  /** Adds an event to the report. A request is added when the store responds, even if its process is paused or dead. */
  #report(who: string, what: ProcessEvent, order?: number): void {
    this.#failureTrace.add({ atMs: this.#store.time.nowMs(), who, what, order });
    const text = this.#options.isLogged === true ? formatEvent(what) : '';
    if (text !== '') this.#store.perform({ kind: 'command', text: `${who}: ${text}` });
  }

  #createSimulation(): Simulation {
    const client = createSimulatedClient(this.#test);
    const store = this.#store;
    const nodes = store.nodes.map((node) => ({
      id: node.id,
      get isLeader() {
        return node.isLeader;
      },
      ...this.#logControls(node.name, node),
    }));
    return {
      name: 'test',
      client,
      get nodes() {
        store.hasShownNodes = true;
        return nodes;
      },
      spawn: (name, run, options) => this.#spawn(name, run, options),
      service: (object) => wrapService(this.#test, object),
      settle: async () => {
        this.#faults.end();
        for (const cluster of this.#store.clusters) cluster.perform({ kind: 'heal' });
        await client.get('');
      },
    };
  }

  #spawn(
    name: string,
    run: (context: ProcessContext) => unknown,
    { restarts = false }: SpawnOptions = {},
  ): SimulatedProcess {
    if (name === 'test' || this.#supervisedProcesses.some((supervised) => supervised.name === name))
      throw new OxideError('bad_request', `There is a process "${name}" already`);
    const supervised: SupervisedProcess = new SupervisedProcess({
      name,
      restarts,
      begin: (bootId) =>
        this.#newProcess(name, bootId, {
          beforeStep: () => this.#faults.beforeStep(supervised),
          onExit: (code) => {
            this.#record(name, { kind: 'text', text: `exits with code ${code}` });
            if (code === 0 || restarts) supervised.exit();
            else this.#fail(new Error(`${name} exits with code ${code}`));
          },
        }),
      run: (process) => run({ name, client: createSimulatedClient(process) }),
    });
    this.#supervisedProcesses.push(supervised);
    this.#test.isLoading = false;
    return { name, done: supervised.done, ...this.#logControls(name, supervised) };
  }

  /** Wraps fault controls so that each use is logged. */
  #logControls(name: string, controls: FaultControls): FaultControls {
    const createLoggedControl = (fault: keyof FaultControls) => (): void => {
      this.#record('test', { kind: 'text', text: `${fault} ${name}` });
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
