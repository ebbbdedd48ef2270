/** Runs asynchronous code many times against a simulated store, in virtual time and with faults. A failure reports its events. */
import { performance } from 'node:perf_hooks';
import { OxideError } from '../../lib/errors.ts';
import { type OptionValidators, checkFunction, checkOptions } from '../../lib/options.ts';
import {
  expectAbortSignal,
  expectBoolean,
  isObject,
  expectNatural,
  expectNumber,
} from '../../lib/validate.ts';
import { RunHash } from '../engine/run-hash.ts';
import type { SimulateOptions, SimulationReport } from './api.ts';
import { describeChangingValues, explainFailure, formatList, describeNondeterminism } from './explain.ts';
import { type FaultPlan, type LongFault, hasNodeFaults, listSingleFaults } from './faults.ts';
import { CALLER, simulateGlobals } from './globals.ts';
import { createIdMask } from './ids.ts';
import { RealResources } from './real-resources.ts';
import { type Body, NODES, NODES_WITHOUT_FAULTS, type RunResult, runOnce } from './run.ts';
import { EventLog } from './event-log.ts';
import { FailureTrace } from './failure-trace.ts';
import { describeAbandoned, createIncompleteError } from './coverage.ts';

const OPTION_VALIDATORS: OptionValidators<SimulateOptions> = {
  seeds: expectNatural(1),
  timeoutMs: expectNumber(1, 86_400_000),
  nodes: expectNatural(1, 9),
  faults: expectBoolean,
  hangTimeoutMs: expectNumber(1, 86_400_000),
  signal: expectAbortSignal,
};
/** The default timeout of a test in common test runners. */
const TIMEOUT_MS = 5000;
/** The fraction of the timeout after which the simulation stops and reports its result. */
const DEADLINE_FRACTION = 0.9;
/** After all single faults, runs with random faults continue up to this total number of runs and this much real time. */
const RUNS = 200;
const SPARE_MS = 3000;
/** The abort reason of a search that runs out of time. */
const OUT_OF_TIME = new Error('The time is up');
const HANG_TIMEOUT_MS = 600_000;
/** How often the first run may be retried until two runs in a row are identical. */
const REPEATS_MAX = 2;

/**
 * Runs `body` against a simulated store, once for each seed, in virtual time and with injected faults. If `OXIDE_SEED` is set in
 * the environment, that seed is tried instead of the whole search.
 *
 * @throws the first error of the body or of a process, with the events that led to it added to its message
 * @throws OxideError `simulation_incomplete` if `timeoutMs` is too short to try every single fault, `bad_request` for an invalid
 * option or a call from inside a simulation
 * @example
 * import assert from 'node:assert';
 * import { simulate } from 'oxide-kv/simulate';
 *
 * await simulate({}, async ({ spawn, client }) => {
 *   const workers = ['a', 'b'].map((name) => spawn(name, (worker) => worker.client.increment('visits')));
 *   await Promise.all(workers.map(({ done }) => done));
 *   assert.equal(await client.getText('visits'), '2');
 * });
 */
export async function simulate(options: SimulateOptions, body: Body): Promise<SimulationReport> {
  checkFunction('simulate({}, …)', body);
  const { seeds, timeoutMs = TIMEOUT_MS, ...others } = checkOptions('simulate()', options, OPTION_VALIDATORS);
  if (CALLER.getStore() !== undefined)
    throw new OxideError('bad_request', 'simulate() cannot run in a simulation');
  // Jest gives each file a global object of its own, which only functions of that file can reach.
  const realm: unknown = await body.constructor('return globalThis')();
  const restoreGlobals = simulateGlobals(isObject(realm) ? realm : globalThis);
  const search = new Search(others, body);
  try {
    const seedRange =
      parseSeedRange(process.env['OXIDE_SEED']) ?? (seeds === undefined ? undefined : [1, seeds]);
    return await (seedRange === undefined ? search.runInTime(timeoutMs) : search.run(seedRange));
  } finally {
    search.close();
    restoreGlobals();
  }
}

function parseSeedRange(text: string | undefined): readonly [number, number] | undefined {
  if (text === undefined || text === '') return undefined;
  const seed = Number(text);
  if (Number.isSafeInteger(seed) && seed > 0) return [seed, seed];
  throw new OxideError('bad_request', `OXIDE_SEED is "${text}", expected the number of a seed`);
}

type SearchOptions = Omit<SimulateOptions, 'seeds' | 'timeoutMs'>;

/** Searches for a seed that fails. */
class Search {
  readonly #options: SearchOptions;
  readonly #body: Body;
  readonly #abortController: AbortController = new AbortController();
  readonly #forwardAbort = (): void => this.#abortController.abort(this.#options.signal?.reason);
  #timer: NodeJS.Timeout | undefined;
  /** The real time at which the search must stop, or undefined if the number of runs is fixed. */
  #deadlineMs: number | undefined;
  /** A run without faults that passed. */
  #faultlessRun: RunResult | undefined;
  /**
   * The planned faults from seed 2 on: first none, then each single fault. The list is empty until a run without faults has
   * passed.
   */
  #plans: (LongFault | undefined)[] = [];
  /** The number of nodes in runs that inject no faults into nodes. */
  #nodes = NODES_WITHOUT_FAULTS;
  #runs = 0;
  /** The number of single faults tried so far. */
  #triedFaultCount = 0;
  #virtualMs = 0;
  readonly #hash: RunHash = new RunHash();
  /** The events of the current run. */
  #failureTrace = new FailureTrace();
  /** Real resources are tracked only while runs use some, since tracking makes runs slow. */
  #resources: RealResources | undefined = new RealResources();

  constructor(options: SearchOptions, body: Body) {
    this.#options = options;
    this.#body = body;
    if (options.signal?.aborted === true) this.#forwardAbort();
    options.signal?.addEventListener('abort', this.#forwardAbort);
  }

  /**
   * Tries every single fault, and random faults if there is time left. Rejects if the time runs out before all single faults are
   * tried.
   */
  async runInTime(timeoutMs: number): Promise<SimulationReport> {
    const beganMs = performance.now();
    const isTimeLeft = (): boolean => performance.now() < beganMs + SPARE_MS;
    this.#deadlineMs = beganMs + DEADLINE_FRACTION * timeoutMs;
    this.#startTimer();
    try {
      await this.#run((seed) => this.#isPlanned(seed) || (seed <= RUNS && isTimeLeft()));
    } catch (error) {
      if (error !== OUT_OF_TIME) throw error;
      if (this.#faultlessRun !== undefined && this.#runs === 0) this.#countRun(this.#faultlessRun);
      const tried = this.#triedFaultCount;
      const pointCount = this.#faultlessRun && this.#plans.length - 1;
      const isLoading = this.#resources?.modules.areLoading === true;
      if (pointCount === undefined || tried < pointCount)
        throw createIncompleteError({
          spentMs: DEADLINE_FRACTION * timeoutMs,
          tried,
          places: pointCount,
          isLoading,
          lines: this.#failureTrace.lines,
        });
    }
    return this.#report;
  }

  #startTimer(): void {
    if (this.#deadlineMs === undefined) return;
    const leftMs = Math.max(0, this.#deadlineMs - performance.now());
    this.#timer = setTimeout(() => this.#abortController.abort(OUT_OF_TIME), leftMs);
  }

  /** Runs these seeds, however long that takes. */
  async run([first, last]: readonly [number, number]): Promise<SimulationReport> {
    await this.#run((seed) => seed <= last, first);
    return this.#report;
  }

  /** @param first the seed to continue with after seeds 1 and 2, which always run to find the fault injection points */
  async #run(isWanted: (seed: number) => boolean, first = 3): Promise<void> {
    for (let seed = 1; isWanted(seed); seed = seed === 1 ? 2 : Math.max(seed + 1, first)) {
      const result = await (seed === 1 ? this.#runBaseline() : this.#trySeed(seed));
      this.#countRun(result);
      if (seed === 2) this.#planFaults(result);
      if (this.#getSingleFault(seed) !== undefined) this.#triedFaultCount += 1;
    }
  }

  #countRun({ atMs, log }: RunResult): void {
    this.#runs += 1;
    this.#virtualMs += atMs;
    this.#hash.text(log.hash);
  }

  get #report(): SimulationReport {
    return { runs: this.#runs, virtualMs: this.#virtualMs, hash: this.#hash.hex() };
  }

  close(): void {
    clearTimeout(this.#timer);
    this.#options.signal?.removeEventListener('abort', this.#forwardAbort);
    this.#resources?.close();
  }

  /** Runs the first seed at least twice, to find where processes wait and to check that runs are deterministic. */
  async #runBaseline(): Promise<RunResult> {
    // The very first run may be loading modules, so its failure does not count.
    let previousRun = await this.#runSeed(1);
    this.#planFaults(previousRun);
    for (let left = REPEATS_MAX; ; left--) {
      this.#resetResourceTracking();
      const baseline = await this.#trySeed(1);
      const places = new Set(this.#resources?.places);
      this.#planFaults(baseline);
      if (baseline.log.structureHash === previousRun.log.structureHash) {
        if (baseline.log.hash !== previousRun.log.hash)
          process.emitWarning(describeChangingValues(previousRun, baseline));
        this.#resetResourceTracking();
        if (places.size > 0) process.emitWarning(`A simulation uses something real:\n${formatList(places)}`);
        if (baseline.abandoned.length > 0) process.emitWarning(describeAbandoned(baseline.abandoned));
        return baseline;
      }
      if (left === 0) throw new Error(describeNondeterminism(1, previousRun, baseline, places));
      previousRun = baseline;
    }
  }

  /** Plans faults for each point where a process waits. */
  #planFaults(result: RunResult): void {
    if (result.isFailed) return;
    this.#faultlessRun = result;
    const { log, processes, hasShownNodes } = result;
    if (hasShownNodes) this.#nodes = NODES;
    this.#plans = [undefined, ...(this.#options.faults === false ? [] : listSingleFaults(log, processes))];
  }

  /** Stops tracking real resources once a run has used none. */
  #resetResourceTracking(): void {
    if (this.#resources?.reset() !== false) return;
    this.#resources.close();
    this.#resources = undefined;
  }

  async #trySeed(seed: number): Promise<RunResult> {
    const result = await this.#runSeed(seed);
    if (!result.isFailed) return this.#tryShortenFault(seed, result) ? this.#trySeed(seed) : result;
    // A failure is explained even beyond the time limit.
    clearTimeout(this.#timer);
    if (await this.#hasMissedResources(seed)) {
      this.#startTimer();
      return this.#trySeed(seed);
    }
    throw await explainFailure(seed, result, {
      rerun: (only, isLogged) => this.#runSeed(seed, only, isLogged),
      places: this.#resources?.places ?? new Set(),
      // A run with a single fault is known to pass without that fault.
      isSimple: this.#getSingleFault(seed) !== undefined,
    });
  }

  /**
   * Repeats a failed run with tracking enabled, and returns whether it uses real resources. Code may use them only after a fault.
   */
  async #hasMissedResources(seed: number): Promise<boolean> {
    if (this.#resources !== undefined) return false;
    this.#resources = new RealResources();
    await this.#runSeed(seed);
    this.#resetResourceTracking();
    return this.#resources !== undefined;
  }

  /**
   * Shortens a fault that outlasted the test, and returns whether it did. A process must resume for its late actions to be
   * tested.
   */
  #tryShortenFault(seed: number, { isCutShort }: RunResult): boolean {
    const single = this.#getSingleFault(seed);
    const [ms, ...shorterMs] = single?.shorterMs ?? [];
    if (!isCutShort || single === undefined || ms === undefined) return false;
    this.#plans[seed - 2] = { ...single, ms, shorterMs };
    return true;
  }

  #getSingleFault(seed: number): LongFault | undefined {
    return this.#isPlanned(seed) ? this.#plans[seed - 2] : undefined;
  }

  #isPlanned(seed: number): boolean {
    return seed === 1 || seed - 2 < this.#plans.length;
  }

  #runSeed(seed: number, only?: ReadonlySet<string>, isLogged = false): Promise<RunResult> {
    const { hangTimeoutMs = HANG_TIMEOUT_MS } = this.#options;
    const { signal } = this.#abortController;
    signal.throwIfAborted();
    const faults = this.#getFaultPlan(seed, only);
    // A single fault needs the seed of the run in which its injection point was found.
    const runSeed = faults.kind === 'seed' ? seed : 1;
    const { nodes = seed === 1 || hasNodeFaults(faults) ? NODES : this.#nodes } = this.#options;
    this.#failureTrace = new FailureTrace();
    return runOnce(
      {
        seed: runSeed,
        mask: createIdMask(),
        nodes,
        faults,
        hangTimeoutMs,
        log: new EventLog(),
        story: this.#failureTrace,
        signal,
        resources: this.#resources,
        isLogged,
      },
      this.#body,
    );
  }

  #getFaultPlan(seed: number, only: ReadonlySet<string> | undefined): FaultPlan {
    const single = this.#getSingleFault(seed);
    if (single !== undefined) return { kind: 'single', single };
    if (this.#isPlanned(seed)) return { kind: 'none' };
    return { kind: 'seed', seed, only: this.#options.faults === false ? new Set() : only };
  }
}
