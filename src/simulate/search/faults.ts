/**
 * Injects the faults of a run. A process fault begins at a step of the process, that is, when its code resumes after a
 * timer or a response. Because faults are chosen by step and not by time, the short gap between a read and a write is
 * hit as often as a long sleep.
 *
 * Each fault ends by itself and has its own random number generator, so omitting one fault does not change the others.
 * At most one node has a fault at a time, so that correct code can always make progress.
 */
import { Random } from '../../lib/random.ts';
import type { LockTracker } from '../process/locks.ts';
import type { SupervisedProcess } from '../process/supervised-process.ts';
import { type StoreCall, TIMER_LABEL, formatStoreCall } from '../events/event-log.ts';
import type { RunCluster } from '../store/run-cluster.ts';
import type { FaultTarget } from '../target.ts';
import { FAILURES, type RequestFailure } from '../process/request-failures.ts';

/**
 * The kinds of faults. Each key names the `FaultTarget` method that starts the fault, and `endMethod` names the one
 * that ends it.
 */
const FAULTS = {
  freeze: { text: 'is paused', endMethod: 'thaw', durationMsMax: 40_000 },
  crash: { text: 'is killed and stays down', endMethod: 'restart', durationMsMax: 10_000 },
  // A process is isolated for less than its client's timeout, so that enough time remains for an election before a
  // request times out.
  isolate: { text: 'is cut off', endMethod: 'rejoin', durationMsMax: 5000 },
  skew: { text: 'has a wrong clock', endMethod: 'resetClock', durationMsMax: 40_000 },
} as const;
type FaultKind = keyof typeof FAULTS;
const FAULT_KINDS = ['freeze', 'crash', 'isolate', 'skew'] as const;

/** A fault of one process, just before one of its steps. It outlasts the locks that the process holds at that step. */
export interface SingleFault {
  readonly processName: string;
  /** The number of the step, counted from 1 across the restarts of the process. */
  readonly step: number;
  /** Identifies the step's place in the code. Processes that run the same code have the same places. */
  readonly place: string;
  readonly faultKind: FaultKind;
  readonly durationMs: number;
  /** If true, the code of the step still runs, but the fault begins before its requests have left the process. */
  readonly isLate?: boolean;
  /**
   * Shorter durations to try if the test ends before the fault does, longest first. There is one duration for each lock
   * with a shorter TTL. The last duration outlasts no lock.
   */
  readonly fallbackDurationsMs: readonly number[];
}

interface PlannedFailure {
  readonly kind: 'requestFailure';
  readonly processName: string;
  /** The number of the request, counted from 1 across the restarts of the process. */
  readonly requestNumber: number;
  readonly failure: RequestFailure;
}

/** A pause that is meant to outlast the program's own deadlines, which the simulation does not know. */
export interface LongPause extends Pick<SingleFault, 'processName' | 'step' | 'place'> {
  readonly kind: 'longPause';
  /** How long the process went on working after this step in the run without faults. */
  readonly remainingWorkMs: number;
}

/**
 * A run has no faults, one fault, or random faults generated from its seed. If `faultNames` is set, only the random
 * faults with those names are injected.
 */
export type FaultPlan =
  | { readonly kind: 'none' }
  | { readonly kind: 'single'; readonly singleFault: SingleFault }
  | PlannedFailure
  | LongPause
  | { readonly kind: 'random'; readonly seed: number; readonly faultNames: ReadonlySet<string> | undefined };

/**
 * Returns whether faults are also injected into the store's nodes. This is the case in about half of the runs with
 * random faults.
 */
export function hasNodeFaults(plan: FaultPlan): boolean {
  return plan.kind === 'random' && new Random(`${plan.seed}/faults/nodes`).chance(0.5);
}

const DURATION_MS_MIN = 5;
/** The maximum number of steps before a process's next fault. The actual number is chosen on a logarithmic scale. */
const STEPS_BETWEEN_FAULTS_MAX = 150;
const WRONG_CLOCK_AT_START_CHANCE = 0.2;
const NODE_FAULT_GAP_MS = 4000;
const NODE_FAULT_MS_MAX = 4000;
/** The minimum time between two node faults, which lets the node catch up. */
const NODE_RECOVERY_MS = 1000;

/**
 * A long pause outlasts a deadline of a minute. While other processes wait for timers, it doubles until it outlasts
 * one of an hour. Their steps cost real time, so it stops doubling once they have taken a number of them.
 */
const LONG_PAUSE_MS_MIN = 80_000;
const LONG_PAUSE_MS_MAX = 64 * LONG_PAUSE_MS_MIN;
const LONG_PAUSE_STEPS_MAX = 500;
/** The time that a process gets between the end of a pause and the end of the test, to act on its outdated state. */
export const RESUME_MARGIN_MS = 1000;

/** The next fault of a process. It is planned again if the process restarts. */
interface PlannedFault {
  readonly bootId: number;
  /** Counts the faults since the process last started, from 1. */
  readonly faultNumber: number;
  readonly atStep: number;
  readonly random: Random;
}

/** Chooses the duration of a random fault on a logarithmic scale. */
function generateDurationMs(random: Random, durationMsMax: number): number {
  return DURATION_MS_MIN * (durationMsMax / DURATION_MS_MIN) ** random.fraction();
}

export class FaultInjector {
  readonly injectedFaults: Map<string, string> = new Map();
  readonly #plan: FaultPlan;
  readonly #firstCluster: RunCluster;
  readonly #locks: LockTracker;
  readonly #log: (targetName: string, text: string) => void;
  /**
   * The kinds of faults in this run. Using a random subset finds bugs that the other kinds would hide (Groce et al.,
   * "Swarm testing", 2012).
   */
  readonly #kinds: readonly FaultKind[];
  readonly #plannedFaults: Map<SupervisedProcess, PlannedFault> = new Map();
  readonly #endCallbacks: Set<() => void> = new Set();
  readonly #processes: readonly SupervisedProcess[];
  #hasEnded = false;
  #lastFaultStartMs = 0;
  #stepsSinceLastFault = 0;
  #endedEarlyAfterMs: number | undefined;
  /** The total duration of the injected faults. The test may wait this much longer before it counts as hanging. */
  totalDurationMs = 0;

  constructor(
    plan: FaultPlan,
    firstCluster: RunCluster,
    processes: readonly SupervisedProcess[],
    locks: LockTracker,
    log: (targetName: string, text: string) => void,
  ) {
    this.#processes = processes;
    this.#plan = plan;
    this.#firstCluster = firstCluster;
    this.#locks = locks;
    this.#log = log;
    const random = this.#createRandom('kinds');
    const kinds = FAULT_KINDS.filter(() => random.chance(0.6));
    this.#kinds = kinds.length > 0 ? kinds : FAULT_KINDS;
    if (hasNodeFaults(plan)) this.#injectNodeFaults(random);
  }

  /** Called before a new process runs. Only a wrong clock can affect its code before the first step. */
  beforeStart(supervised: SupervisedProcess): void {
    if (this.#hasEnded || this.#plan.kind !== 'random' || !this.#kinds.includes('skew')) return;
    const faultName = `${supervised.name}.start`;
    const random = this.#createRandom(faultName);
    if (!random.chance(WRONG_CLOCK_AT_START_CHANCE)) return;
    this.#inject(supervised, 'skew', generateDurationMs(random, FAULTS.skew.durationMsMax), faultName);
  }

  /** Called before each step of a process. */
  beforeStep(supervised: SupervisedProcess): void {
    const plan = this.#plan;
    if (this.#hasEnded || plan.kind === 'none' || plan.kind === 'requestFailure') return;
    const { name, bootId, process } = supervised;
    this.#stepsSinceLastFault += 1;

    if (plan.kind === 'longPause') {
      const isDue = name === plan.processName && process.stepCount === plan.step;
      if (isDue) this.#inject(supervised, 'freeze', LONG_PAUSE_MS_MIN, `${name}.${plan.step}`);
      return;
    }

    if (plan.kind === 'single') {
      const { processName, step, faultKind, durationMs, isLate = false } = plan.singleFault;
      if (name !== processName || process.stepCount !== step) return;
      const inject = (): void => this.#inject(supervised, faultKind, durationMs, `${name}.${step}`);
      if (!isLate) return inject();
      process.isolate();
      return this.#firstCluster.setExternalTimer(0, inject);
    }

    let plannedFault = this.#plannedFaults.get(supervised);
    if (plannedFault?.bootId !== bootId) plannedFault = this.#planNext(supervised, 1);
    if (process.stepCount < plannedFault.atStep) return;
    const { faultNumber, random } = plannedFault;
    this.#planNext(supervised, faultNumber + 1);

    const fault = random.pick(this.#kinds);
    const ttlMs = fault === 'isolate' ? 0 : (this.#locks.listTtls(name, this.#firstCluster.time.nowMs())[0] ?? 0);
    const durationMsMax = Math.max(FAULTS[fault].durationMsMax, ttlMs + LOCK_EXPIRY_MARGIN_MS);
    const durationMs = generateDurationMs(random, durationMsMax);
    if (fault !== 'crash' || supervised.restarts) {
      this.#inject(supervised, fault, durationMs, `${name}${bootId}.${faultNumber}`);
    }
  }

  /** Called before each request of a process. Returns how the request must fail, if at all. */
  beforeRequest({ name, process }: SupervisedProcess, call: StoreCall): RequestFailure | undefined {
    const plan = this.#plan;
    if (this.#hasEnded || plan.kind !== 'requestFailure') return undefined;
    if (name !== plan.processName || process.requestCount !== plan.requestNumber) return undefined;

    this.injectedFaults.set(`${name}.request${plan.requestNumber}`, name);
    const { code, isExecuted } = plan.failure;
    const effect = isExecuted ? 'although the store executes it' : 'and has no effect';
    const text =
      call.kind === 'write'
        ? `a write of ${name} fails with "${code}" ${effect}`
        : `a read of ${name} fails with "${code}"`;
    this.#log(name, `${text}: ${formatStoreCall(call)}`);
    return plan.failure;
  }

  /** How long the last fault has lasted, if it is still active or was cut short by {@link end}. */
  get unfinishedFaultMs(): number | undefined {
    return this.isActive ? this.#firstCluster.time.nowMs() - this.#lastFaultStartMs : this.#endedEarlyAfterMs;
  }

  /** Whether some fault is still active. */
  get isActive(): boolean {
    return this.#endCallbacks.size > 0;
  }

  /** Ends all faults, and injects no more. */
  end(): void {
    this.#hasEnded = true;
    this.#endedEarlyAfterMs = this.unfinishedFaultMs;
    for (const end of this.#endCallbacks) end();
  }

  #createRandom(purpose: string): Random {
    return new Random(`${this.#plan.kind === 'random' ? this.#plan.seed : 0}/faults/${purpose}`);
  }

  #planNext(supervised: SupervisedProcess, faultNumber: number): PlannedFault {
    const { name, bootId, process } = supervised;
    const random = this.#createRandom(`${name}${bootId}.${faultNumber}`);
    // The first fault is planned when the first step has been counted but has not run yet, so it can still hit that step.
    const finishedSteps = faultNumber === 1 ? process.stepCount - 1 : process.stepCount;
    const atStep = finishedSteps + Math.floor(STEPS_BETWEEN_FAULTS_MAX ** random.fraction());
    const plannedFault = { bootId, faultNumber, atStep, random };
    this.#plannedFaults.set(supervised, plannedFault);
    return plannedFault;
  }

  /** Schedules random faults of nodes, one at a time. */
  #injectNodeFaults(random: Random): void {
    const gapMs = NODE_FAULT_GAP_MS * random.pick([0.25, 1, 1, 4]);
    const scheduleNextFault = (faultNumber: number, minDelayMs: number): void =>
      this.#firstCluster.setExternalTimer(minDelayMs - Math.log(1 - random.fraction()) * gapMs, () => {
        if (this.#hasEnded) return;
        const faultRandom = this.#createRandom(`node.${faultNumber}`);
        const nodes = this.#firstCluster.clusters.flatMap((cluster) => cluster.nodes);
        const leader = faultRandom.chance(0.5) ? nodes.find(({ isLeader }) => isLeader) : undefined;
        const durationMs = 100 + faultRandom.fraction() * NODE_FAULT_MS_MAX;
        this.#inject(
          leader ?? faultRandom.pick(nodes),
          faultRandom.pick(this.#kinds),
          durationMs,
          `node.${faultNumber}`,
        );
        scheduleNextFault(faultNumber + 1, durationMs + NODE_RECOVERY_MS);
      });
    scheduleNextFault(1, 0);
  }

  #inject(target: FaultTarget, fault: FaultKind, durationMs: number, name: string): void {
    if (this.#plan.kind === 'random' && this.#plan.faultNames?.has(name) === false) return;
    this.injectedFaults.set(name, target.name);
    const { text, endMethod } = FAULTS[fault];
    this.totalDurationMs += durationMs;
    this.#log(target.name, `${target.name} ${text} for ${Math.round(durationMs)} ms`);
    this.#lastFaultStartMs = this.#firstCluster.time.nowMs();
    this.#stepsSinceLastFault = 0;
    target[fault]();

    const endFault = (): void => {
      if (this.#endCallbacks.delete(endFault)) target[endMethod]();
    };
    this.#endCallbacks.add(endFault);
    this.#scheduleEnd(target, Math.round(durationMs), endFault);
  }

  #scheduleEnd(target: FaultTarget, delayMs: number, endFault: () => void): void {
    this.#firstCluster.setExternalTimer(delayMs, () => {
      if (!this.#shouldDoublePause) return endFault();

      const extraMs = this.totalDurationMs;
      this.totalDurationMs += extraMs;
      this.#log(target.name, `${target.name} stays paused for another ${extraMs} ms`);
      this.#scheduleEnd(target, extraMs, endFault);
    });
  }

  get #shouldDoublePause(): boolean {
    if (this.#hasEnded || this.#plan.kind !== 'longPause') return false;
    if (this.totalDurationMs >= LONG_PAUSE_MS_MAX || this.#stepsSinceLastFault >= LONG_PAUSE_STEPS_MAX) return false;
    return this.#processes.some(({ process }) => !process.isStopped && process.timerCount > 0);
  }
}

/**
 * A fault lasts this much longer than the TTLs of the locks that its process holds. If the process holds no known lock,
 * a single fault still lasts this long, because the process may hold a short-lived lock in another service.
 */
const LOCK_EXPIRY_MARGIN_MS = 2000;

/** Lists the single faults for the processes of a run without faults, in a fixed order. */
export function listSingleFaults(processes: readonly SupervisedProcess[]): readonly SingleFault[] {
  const periodMs = Math.ceil(Math.max(...processes.map(({ process }) => process.faultPoints?.periodMs ?? 0)));
  const faults: SingleFault[] = [];
  for (const { name: processName, restarts, process } of processes) {
    for (const [{ number: step, label, place, sendsRequest }, ttlsMs] of process.faultPoints?.ttlsByStep ?? []) {
      const [durationMs = 0, ...fallbackDurationsMs] = [...ttlsMs, 0].map((ttlMs) => ttlMs + LOCK_EXPIRY_MARGIN_MS);
      const add = (faultKind: FaultKind, changes?: Partial<SingleFault>): void => {
        faults.push({ processName, step, place, faultKind, durationMs, fallbackDurationsMs, ...changes });
      };

      add('freeze');
      // A process that looks for work only rarely needs that much longer to take over an expired lock.
      if (ttlsMs.length > 0 && periodMs > LOCK_EXPIRY_MARGIN_MS) {
        add('freeze', { durationMs: durationMs + periodMs, fallbackDurationsMs: [] });
      }
      if (restarts) add('crash');
      // A fake acts when its timer fires. This kill falls between that action and the request that records it.
      if (restarts && label === TIMER_LABEL && sendsRequest) add('crash', { isLate: true });
      // A step that was caused by a timer has no response to lose.
      if (label !== TIMER_LABEL) {
        add('isolate', { durationMs: Math.min(FAULTS.isolate.durationMsMax, durationMs), fallbackDurationsMs: [] });
      }
    }
  }

  return FAULT_KINDS.flatMap((kind) => faults.filter(({ faultKind }) => faultKind === kind));
}

/** Lists every failure for each read and write of a run without faults. */
export function listRequestFailures(processes: readonly SupervisedProcess[]): readonly PlannedFailure[] {
  const failures: PlannedFailure[] = [];
  for (const { name: processName, process } of processes) {
    for (const { kind, number: requestNumber } of process.faultPoints?.requests.values() ?? []) {
      for (const failure of FAILURES[kind]) {
        failures.push({ kind: 'requestFailure', processName, requestNumber, failure });
      }
    }
  }
  return failures;
}

/** Lists a long pause for each fault point of a run without faults. */
export function listLongPauses(processes: readonly SupervisedProcess[]): readonly LongPause[] {
  const pauses: LongPause[] = [];
  for (const { name: processName, isDone, process } of processes) {
    const { faultPoints, lastStepMs, timerCount } = process;
    // A server never ends, but after its last change it only looks for more work.
    const isServer = !isDone || timerCount > 0;
    const workEndMs = isServer ? (faultPoints?.lastChangeMs ?? lastStepMs) : lastStepMs;

    // The client's internal requests have no label. They do not resume the program, so one of them stands for all.
    const steps = [...(faultPoints?.ttlsByStep.keys() ?? [])];
    const firstInternalStep = steps.find(({ label }) => label === '');
    for (const { number: step, label, place, atMs } of steps) {
      if (label === '' && step !== firstInternalStep?.number) continue;
      pauses.push({ kind: 'longPause', processName, step, place, remainingWorkMs: Math.max(0, workEndMs - atMs) });
    }
  }
  return pauses;
}

/**
 * Fits a long pause into a test that ends `availableMs` after the pause began. Returns undefined if the result would be
 * no longer than the pause that every fault point gets anyway.
 *
 * @param needsWork whether the test failed without the work of the paused process, which must then get time to finish
 */
export function shrinkLongPause(pause: LongPause, availableMs: number, needsWork: boolean): SingleFault | undefined {
  const { processName, step, place, remainingWorkMs } = pause;
  const durationMs = Math.floor(availableMs - RESUME_MARGIN_MS - (needsWork ? remainingWorkMs : 0));
  if (durationMs <= LOCK_EXPIRY_MARGIN_MS) return undefined;
  return { processName, step, place, faultKind: 'freeze', durationMs, fallbackDurationsMs: [] };
}
