/**
 * Injects the faults of a run. A process fault begins at a step of the process, that is, when its code resumes after a timer or a
 * response. Because faults are chosen by step and not by time, the short gap between a read and a write is hit as often as a long
 * sleep.
 *
 * Each fault ends by itself and has its own random number generator, so omitting one fault does not change the others. At most
 * one node has a fault at a time, so that correct code can always make progress.
 */
import { at } from '../../lib/assert.ts';
import { Random } from '../../lib/random.ts';
import { type LockHolder, LockTracker } from './locks.ts';
import type { SupervisedProcess } from './supervised-process.ts';
import { type EventLog, TIMER_LABEL } from './event-log.ts';
import type { HarnessCluster } from './harness-cluster.ts';
import type { FaultTarget } from './target.ts';

/**
 * The kinds of faults. Each key names the `FaultTarget` method that starts the fault, and `endMethod` names the one that ends it.
 */
const FAULTS = {
  freeze: { text: 'is paused', endMethod: 'thaw', durationMsMax: 40_000 },
  crash: { text: 'is killed and stays down', endMethod: 'restart', durationMsMax: 10_000 },
  // A process is isolated for less than its client's timeout, so that enough time remains for an election before a request times
  // out.
  isolate: { text: 'is cut off', endMethod: 'rejoin', durationMsMax: 5000 },
  skew: { text: 'has a wrong clock', endMethod: 'resetClock', durationMsMax: 40_000 },
} as const;
type FaultKind = keyof typeof FAULTS;
const FAULT_KINDS = ['freeze', 'crash', 'isolate', 'skew'] as const;

/** A fault of one process, just before one of its steps. */
export interface SingleFault {
  readonly processName: string;
  /** The number of the step, counted from 1. Only the steps before the process's first restart are counted. */
  readonly step: number;
  readonly faultKind: FaultKind;
  readonly durationMs: number;
}

/** A single fault that lasts longer than the longest TTL of the locks that the process holds at that step. */
export interface LockOutlastingFault extends SingleFault {
  /**
   * Shorter durations to try if the test ends before the fault does, longest first. There is one duration for each lock with a
   * shorter TTL. The last duration outlasts no lock.
   */
  readonly fallbackDurationsMs: readonly number[];
}

/**
 * A run has no faults, one fault, or random faults generated from its seed. If `faultNames` is set, only the random faults with
 * those names are injected.
 */
export type FaultPlan =
  | { readonly kind: 'none' }
  | { readonly kind: 'single'; readonly singleFault: SingleFault }
  | { readonly kind: 'random'; readonly seed: number; readonly faultNames: ReadonlySet<string> | undefined };

/**
 * Returns whether faults are also injected into the store's nodes. This is the case in about half of the runs with random faults.
 */
export function hasNodeFaults(plan: FaultPlan): boolean {
  return plan.kind === 'random' && new Random(`${plan.seed}/faults/nodes`).chance(0.5);
}

const DURATION_MS_MIN = 5;
/** The maximum number of steps before a process's next fault. The actual number is chosen on a logarithmic scale. */
const STEPS_BETWEEN_FAULTS_MAX = 150;
const NODE_FAULT_GAP_MS = 4000;
const NODE_FAULT_MS_MAX = 4000;
/** The minimum time between two node faults, which lets the node catch up. */
const NODE_RECOVERY_MS = 1000;

/** The next fault of a process. It is planned again if the process restarts. */
interface PlannedFault {
  readonly bootId: number;
  /** Counts the faults since the process last started, from 1. */
  readonly faultNumber: number;
  readonly atStep: number;
  readonly random: Random;
}

interface FaultDependencies {
  readonly log: (text: string) => void;
  readonly locks: LockTracker;
}

export class FaultInjector {
  readonly injectedFaultNames: string[] = [];
  readonly #plan: FaultPlan;
  readonly #firstCluster: HarnessCluster;
  readonly #dependencies: FaultDependencies;
  /**
   * The kinds of faults in this run. Using a random subset finds bugs that the other kinds would hide (Groce et al., "Swarm
   * testing", 2012).
   */
  readonly #kinds: readonly FaultKind[];
  readonly #plannedFaults: Map<SupervisedProcess, PlannedFault> = new Map();
  readonly #endCallbacks: Set<() => void> = new Set();
  #hasEnded = false;
  /** The total duration of the injected faults. The test may wait this much longer before it counts as hanging. */
  totalDurationMs = 0;

  constructor(plan: FaultPlan, firstCluster: HarnessCluster, dependencies: FaultDependencies) {
    this.#plan = plan;
    this.#firstCluster = firstCluster;
    this.#dependencies = dependencies;
    const random = this.#createRandom('kinds');
    const kinds = FAULT_KINDS.filter(() => random.chance(0.6));
    this.#kinds = kinds.length > 0 ? kinds : FAULT_KINDS;
    if (hasNodeFaults(plan)) this.#injectNodeFaults(random);
  }

  /** Called before each step of a process. */
  beforeStep(supervised: SupervisedProcess): void {
    const plan = this.#plan;
    if (this.#hasEnded || plan.kind === 'none' || supervised.isDone) return;
    const { name, bootId, process } = supervised;
    if (plan.kind === 'single') {
      const { singleFault } = plan;
      if (name === singleFault.processName && bootId === 1 && process.stepCount === singleFault.step)
        this.#inject(supervised, singleFault.faultKind, singleFault.durationMs, `${name}.${singleFault.step}`);
      return;
    }
    let plannedFault = this.#plannedFaults.get(supervised);
    if (plannedFault?.bootId !== bootId) plannedFault = this.#planNext(supervised, 1);
    if (process.stepCount < plannedFault.atStep) return;
    const { faultNumber, random } = plannedFault;
    this.#planNext(supervised, faultNumber + 1);
    const fault = random.pick(this.#kinds);
    const ttlMs =
      fault === 'isolate' ? 0 : (this.#dependencies.locks.listTtls(name, this.#firstCluster.time.nowMs())[0] ?? 0);
    const durationMsMax = Math.max(FAULTS[fault].durationMsMax, ttlMs + LOCK_EXPIRY_MARGIN_MS);
    const durationMs = DURATION_MS_MIN * (durationMsMax / DURATION_MS_MIN) ** random.fraction();
    if (fault !== 'crash' || supervised.restarts)
      this.#inject(supervised, fault, durationMs, `${name}${bootId}.${faultNumber}`);
  }

  /** Whether some fault is still active. */
  get isActive(): boolean {
    return this.#endCallbacks.size > 0;
  }

  /** Ends all faults, and injects no more. */
  end(): void {
    this.#hasEnded = true;
    for (const end of this.#endCallbacks) end();
  }

  #createRandom(purpose: string): Random {
    return new Random(`${this.#plan.kind === 'random' ? this.#plan.seed : 0}/faults/${purpose}`);
  }

  #planNext(supervised: SupervisedProcess, faultNumber: number): PlannedFault {
    const { name, bootId, process } = supervised;
    const random = this.#createRandom(`${name}${bootId}.${faultNumber}`);
    const atStep = process.stepCount + Math.floor(STEPS_BETWEEN_FAULTS_MAX ** random.fraction());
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
    this.injectedFaultNames.push(name);
    const { text, endMethod } = FAULTS[fault];
    this.totalDurationMs += durationMs;
    this.#dependencies.log(`${target.name} ${text} for ${Math.round(durationMs)} ms`);
    target[fault]();
    const endFault = (): void => {
      if (this.#endCallbacks.delete(endFault)) target[endMethod]();
    };
    this.#endCallbacks.add(endFault);
    this.#firstCluster.setExternalTimer(Math.round(durationMs), endFault);
  }
}

/**
 * A fault lasts this much longer than the TTLs of the locks that its process holds. If the process holds no known lock, a single
 * fault still lasts this long, because the process may hold a short-lived lock in another service.
 */
const LOCK_EXPIRY_MARGIN_MS = 2000;

/**
 * Lists all single faults of a program, in a fixed order. For each point where a process waits, there are up to three faults: the
 * process is paused, is killed, or loses a response. The faults last until the locks of the process have expired.
 *
 * @param log the events of a run without faults
 */
export function listSingleFaults(
  log: EventLog,
  processes: readonly Pick<SupervisedProcess, 'name' | 'restarts'>[],
): readonly LockOutlastingFault[] {
  return (['freeze', 'crash', 'isolate'] as const).flatMap((faultKind) =>
    processes.flatMap(({ name, restarts }) => {
      if (faultKind === 'crash' && !restarts) return [];
      const faultPoints = log.listFaultPoints(name);
      // A step that was caused by a timer has no response to lose.
      const selectedPoints = [...new Set(faultPoints)].filter(
        (point) => faultKind !== 'isolate' || !point.endsWith(TIMER_LABEL),
      );
      const steps = selectedPoints.map((point) => faultPoints.indexOf(point) + 1);
      return computeDurations(log, name, steps).map((durationsMs, i) => {
        const [durationMs = 0, ...fallbackDurationsMs] =
          faultKind === 'isolate' ? [Math.min(FAULTS.isolate.durationMsMax, durationsMs[0] ?? 0)] : durationsMs;
        return { processName: name, step: at(steps, i), faultKind, durationMs, fallbackDurationsMs };
      });
    }),
  );
}

/** For each of these steps of a process, computes the fault durations that outlast its locks, longest first. */
function computeDurations(log: EventLog, name: string, steps: readonly number[]): readonly (readonly number[])[] {
  const holder: LockHolder = { name };
  const locks = new LockTracker();
  const selectedSteps = new Set(steps);
  let step = 0;
  return log.entries.flatMap(({ source, event, atMs }) => {
    if (source !== name || event.kind !== 'step') return [];
    const { request, reply } = event;
    if (request !== undefined && reply !== undefined) locks.recordResponse({ holder, atMs }, request, reply);
    step += 1;
    return selectedSteps.has(step)
      ? [[...locks.listTtls(name, atMs), 0].map((ttlMs) => ttlMs + LOCK_EXPIRY_MARGIN_MS)]
      : [];
  });
}
