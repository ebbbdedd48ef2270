/**
 * Injects the faults of a run. A process fault begins at one of the process's steps rather than at a point in time, so it hits
 * the gap between a read and a write as often as it hits a long sleep. Each fault ends by itself and has its own random stream,
 * so leaving one out does not change the others. At most one node has a fault at a time, so that correct code can always make
 * progress.
 */
import { at } from '../../lib/assert.ts';
import { Random } from '../../lib/random.ts';
import { type Holder, LockTracker } from './locks.ts';
import type { SupervisedProcess } from './supervised-process.ts';
import { type EventLog, TIMER_LABEL } from './event-log.ts';
import type { SimulatedStore } from './simulated-store.ts';
import type { Target } from './target.ts';

/** Maps the method that starts a fault to the fault's description, the method that ends it, and its longest duration. */
const FAULTS = {
  freeze: { text: 'is paused', end: 'thaw', msMax: 40_000 },
  crash: { text: 'is killed, and down', end: 'restart', msMax: 10_000 },
  // An isolation is shorter than a client's timeout, and leaves time for an election.
  isolate: { text: 'is cut off', end: 'rejoin', msMax: 5000 },
  skew: { text: 'has a wrong clock', end: 'adjust', msMax: 40_000 },
} as const;
type Fault = keyof typeof FAULTS;
const ALL_FAULTS = ['freeze', 'crash', 'isolate', 'skew'] as const;

/** A fault of one process, just before one of its steps. */
export interface SingleFault {
  readonly process: string;
  /** Steps are counted from 1, and only until the process first restarts. */
  readonly step: number;
  readonly fault: Fault;
  readonly ms: number;
}

/** A fault that outlasts the longest lock that the process holds at that step. */
export interface LongFault extends SingleFault {
  /** Fallbacks for a test that ends before the fault does, longest first: one duration per shorter lock, and one for no lock. */
  readonly shorterMs: readonly number[];
}

/** A run has no faults, one fault, or random faults from its seed. If `only` is set, just the named faults are injected. */
export type FaultPlan =
  | { readonly kind: 'none' }
  | { readonly kind: 'single'; readonly single: SingleFault }
  | { readonly kind: 'seed'; readonly seed: number; readonly only: ReadonlySet<string> | undefined };

/** Returns whether the store's nodes get faults too, which they do in about half of the runs with random faults. */
export function hasNodeFaults(plan: FaultPlan): boolean {
  return plan.kind === 'seed' && new Random(`${plan.seed}/faults/nodes`).chance(0.5);
}

const MS_MIN = 5;
/** The maximum number of steps before a process's next fault. The actual number is chosen on a logarithmic scale. */
const STEPS_MAX = 150;
const NODE_GAP_MS = 4000;
const NODE_MS_MAX = 4000;
/** The minimum time between two node faults, which lets the node catch up. */
const NODE_RECOVERY_MS = 1000;

/** The next fault of a process, which is valid until the process restarts. */
interface PlannedFault {
  readonly bootId: number;
  /** Counts the faults since the process last started, from 1. */
  readonly nth: number;
  readonly atStep: number;
  readonly random: Random;
}

interface FaultDependencies {
  readonly log: (text: string) => void;
  readonly locks: LockTracker;
}

export class Faults {
  /** The names of the faults that were injected. */
  readonly injected: string[] = [];
  readonly #plan: FaultPlan;
  readonly #store: SimulatedStore;
  readonly #dependencies: FaultDependencies;
  /**
   * The kinds of faults in this run. A small subset finds bugs that other faults would hide (Groce et al., "Swarm testing",
   * 2012).
   */
  readonly #kinds: readonly Fault[];
  readonly #planned: Map<SupervisedProcess, PlannedFault> = new Map();
  readonly #endCallbacks: Set<() => void> = new Set();
  #isOver = false;
  /** The total duration of the injected faults. The test may wait this much longer before it counts as hanging. */
  totalMs = 0;

  constructor(plan: FaultPlan, store: SimulatedStore, dependencies: FaultDependencies) {
    this.#plan = plan;
    this.#store = store;
    this.#dependencies = dependencies;
    const random = this.#createRandom('kinds');
    const kinds = ALL_FAULTS.filter(() => random.chance(0.6));
    this.#kinds = kinds.length > 0 ? kinds : ALL_FAULTS;
    if (hasNodeFaults(plan)) this.#injectNodeFaults(random);
  }

  /** Called before each step of a process. */
  beforeStep(supervised: SupervisedProcess): void {
    const plan = this.#plan;
    if (this.#isOver || plan.kind === 'none' || supervised.isDone) return;
    const { name, bootId, process } = supervised;
    if (plan.kind === 'single') {
      const { single } = plan;
      if (name === single.process && bootId === 1 && process.steps === single.step)
        this.#inject(supervised, single.fault, single.ms, `${name}.${single.step}`);
      return;
    }
    let planned = this.#planned.get(supervised);
    if (planned?.bootId !== bootId) planned = this.#planNext(supervised, 1);
    if (process.steps < planned.atStep) return;
    const { nth, random } = planned;
    this.#planNext(supervised, nth + 1);
    const fault = random.pick(this.#kinds);
    const ttlMs =
      fault === 'isolate' ? 0 : (this.#dependencies.locks.listTtls(name, this.#store.time.nowMs())[0] ?? 0);
    const msMax = Math.max(FAULTS[fault].msMax, ttlMs + SINGLE_MS_MIN);
    const ms = MS_MIN * (msMax / MS_MIN) ** random.ratio();
    if (fault !== 'crash' || supervised.restarts)
      this.#inject(supervised, fault, ms, `${name}${bootId}.${nth}`);
  }

  /** Whether some fault is still active. */
  get isActive(): boolean {
    return this.#endCallbacks.size > 0;
  }

  /** Ends all faults, and injects no more. */
  end(): void {
    this.#isOver = true;
    for (const end of this.#endCallbacks) end();
  }

  #createRandom(what: string): Random {
    return new Random(`${this.#plan.kind === 'seed' ? this.#plan.seed : 0}/faults/${what}`);
  }

  #planNext(supervised: SupervisedProcess, nth: number): PlannedFault {
    const { name, bootId, process } = supervised;
    const random = this.#createRandom(`${name}${bootId}.${nth}`);
    const atStep = process.steps + Math.floor(STEPS_MAX ** random.ratio());
    const planned = { bootId, nth, atStep, random };
    this.#planned.set(supervised, planned);
    return planned;
  }

  /** Injects faults into one node after the other. */
  #injectNodeFaults(random: Random): void {
    const gapMs = NODE_GAP_MS * random.pick([0.25, 1, 1, 4]);
    const scheduleNextFault = (nth: number, restMs: number): void =>
      this.#store.alarm(restMs - Math.log(1 - random.ratio()) * gapMs, () => {
        if (this.#isOver) return;
        const faultRandom = this.#createRandom(`node.${nth}`);
        const nodes = this.#store.clusters.flatMap((cluster) => cluster.nodes);
        const leader = faultRandom.chance(0.5) ? nodes.find(({ isLeader }) => isLeader) : undefined;
        const ms = 100 + faultRandom.ratio() * NODE_MS_MAX;
        this.#inject(leader ?? faultRandom.pick(nodes), faultRandom.pick(this.#kinds), ms, `node.${nth}`);
        scheduleNextFault(nth + 1, ms + NODE_RECOVERY_MS);
      });
    scheduleNextFault(1, 0);
  }

  #inject(target: Target, fault: Fault, ms: number, name: string): void {
    if (this.#plan.kind === 'seed' && this.#plan.only?.has(name) === false) return;
    this.injected.push(name);
    const { text, end } = FAULTS[fault];
    this.totalMs += ms;
    this.#dependencies.log(`${target.name} ${text} for ${Math.round(ms)} ms`);
    target[fault]();
    const endFault = (): void => {
      if (this.#endCallbacks.delete(endFault)) target[end]();
    };
    this.#endCallbacks.add(endFault);
    this.#store.alarm(Math.round(ms), endFault);
  }
}

/** The time by which a fault outlasts the locks that its process holds. Locks in other services may be this short. */
const SINGLE_MS_MIN = 2000;

/**
 * Lists all single faults of a program, in a fixed order. At each point where a process waits, it is paused once, killed once,
 * and loses a response once. The faults last until the locks of the process have expired.
 *
 * @param log the events of a run without faults
 */
export function listSingleFaults(
  log: EventLog,
  processes: readonly Pick<SupervisedProcess, 'name' | 'restarts'>[],
): readonly LongFault[] {
  return (['freeze', 'crash', 'isolate'] as const).flatMap((fault) =>
    processes.flatMap(({ name, restarts }) => {
      if (fault === 'crash' && !restarts) return [];
      const injectionPoints = log.listInjectionPoints(name);
      // A step that was caused by a timer has no response to lose.
      const selected = [...new Set(injectionPoints)].filter(
        (point) => fault !== 'isolate' || !point.endsWith(TIMER_LABEL),
      );
      const steps = selected.map((point) => injectionPoints.indexOf(point) + 1);
      return computeDurations(log, name, steps).map((all, i) => {
        const [ms = 0, ...shorterMs] =
          fault === 'isolate' ? [Math.min(FAULTS.isolate.msMax, all[0] ?? 0)] : all;
        return { process: name, step: at(steps, i), fault, ms, shorterMs };
      });
    }),
  );
}

/** For each of these steps of a process, computes the fault durations that outlast its locks, longest first. */
function computeDurations(
  log: EventLog,
  name: string,
  steps: readonly number[],
): readonly (readonly number[])[] {
  const holder: Holder = { name };
  const locks = new LockTracker();
  const selected = new Set(steps);
  let step = 0;
  return log.entries.flatMap(({ who, what, atMs }) => {
    if (who !== name || what.kind !== 'step') return [];
    const { request, reply } = what;
    if (request !== undefined && reply !== undefined) locks.recordResponse({ holder, atMs }, request, reply);
    step += 1;
    return selected.has(step)
      ? [[...locks.listTtls(name, atMs), 0].map((ttlMs) => ttlMs + SINGLE_MS_MIN)]
      : [];
  });
}
