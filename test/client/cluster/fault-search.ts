/**
 * A seeded search for faults that break a promise of the client. Workloads run in three processes, against three
 * complete nodes in virtual time. In each run, every process and the cluster meet each of their faults once. The seed
 * decides the order, the moments and the durations, so faults of different processes and of the nodes overlap.
 */

import { expect, vi } from 'vitest';
import { sleepFor } from '../../../src/client/clock.ts';
import type { StoreClient } from '../../../src/client/store-client.ts';
import { getErrorMessage, ignoreExpectedError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';
import { VirtualProcess } from './virtual-process.ts';

/** The options of a test that searches. With all its seeds, a search takes longer than the default timeout. */
export const SEARCH = { timeout: 1_800_000 };
export const PROCESS_NAMES: readonly string[] = ['anna', 'ben', 'cleo'];
/** The timeout of the processes' requests. Many faults last longer, so that requests fail too. */
const TIMEOUT_MS = 1000;
const FAULT_MS_MAX = 3000;
/** The longest time between two faults of one process, or of the nodes. */
const CALM_MS_MAX = 1000;
/** The faults of a run take less than half of this time. A run that reaches it is stuck. */
const RUN_MS_MAX = 90_000;

/** Starts code in the processes, checks what happens, and resolves when it has seen enough. */
type Workload = (run: FaultRun) => Promise<void>;
type Main = (process: VirtualProcess, name: string) => Promise<void>;
type ProcessFault = (process: VirtualProcess, ms: number) => Promise<void>;
type NodeFault = (cluster: VirtualCluster, id: number, wait: () => Promise<void>) => Promise<void>;

/** Each function resolves when its fault has ended. */
const PROCESS_FAULTS: Readonly<Record<string, ProcessFault>> = {
  freeze: (process, ms) => process.freeze(ms),
  isolation: (process, ms) => process.isolate(ms),
  'lost responses': (process, ms) => process.loseResponses(ms),
  crash: async (process) => process.crash(),
};

const NODE_FAULTS: Readonly<Record<string, NodeFault>> = {
  crash: async (cluster, id, wait) => {
    await cluster.node(id).crash();
    await wait();
    await cluster.node(id).restart();
  },
  freeze: async (cluster, id, wait) => {
    cluster.node(id).freeze();
    await wait();
    cluster.node(id).thaw();
  },
  partition: async (cluster, id, wait) => {
    cluster.isolate(id);
    await wait();
    cluster.rejoin(id);
  },
  'power cut of all nodes': async (cluster, _id, wait) => {
    for (const { id } of cluster.nodes) cluster.time.perform({ kind: 'cutPower', node: id });
    await wait();
    await Promise.all(cluster.nodes.map((node) => node.restart()));
  },
  'leadership transfer': async (cluster) => {
    await cluster.transferLeader().catch(ignoreExpectedError);
  },
};

/** One run of the search, as its workloads see it. */
export class FaultRun {
  readonly random: Random;
  /** A client whose process has no faults, and whose requests outlast the faults of the nodes. */
  readonly client: StoreClient;
  readonly #cluster: VirtualCluster;
  readonly #seed: number;
  readonly #counts: Map<string, number>;
  readonly #faultLog: string[] = [];
  readonly #failures: unknown[] = [];
  /** The present process of each name. */
  readonly #processes: Map<string, VirtualProcess> = new Map();
  /** For each main function, the names of the processes in which it has not returned. */
  readonly #unfinishedNames: Map<Main, Set<string>> = new Map();
  #hasFaults = true;

  constructor(cluster: VirtualCluster, seed: number, counts: Map<string, number>) {
    this.random = new Random(seed);
    this.client = cluster.client({ timeoutMs: RUN_MS_MAX });
    this.#cluster = cluster;
    this.#seed = seed;
    this.#counts = counts;
  }

  /** Whether some fault has yet to end. */
  get hasFaults(): boolean {
    return this.#hasFaults;
  }

  sleep(ms: number): Promise<void> {
    return sleepFor(this.#cluster.time, ms);
  }

  /** Counts something that has happened, over all runs of the search. */
  count(event: string): void {
    this.#counts.set(event, (this.#counts.get(event) ?? 0) + 1);
  }

  /** Ends the run at once unless `isTrue`. An exception in a callback could be lost in a crash of its process. */
  check(isTrue: boolean, problem: string): void {
    if (!isTrue) this.#failures.push(new Error(problem));
  }

  /** Calls `main` in each process, and again after a crash. An error that it throws fails the run. */
  spawn(main: Main): void {
    this.#unfinishedNames.set(main, new Set());
    for (const [name, process] of this.#processes) this.#call(main, process, name);
  }

  /** Works like {@link spawn}, and waits until the faults have ended and `main` has returned in each process. */
  async spawnAndJoin(main: Main): Promise<void> {
    this.spawn(main);
    await this.until(() => !this.#hasFaults && this.#unfinishedNames.get(main)?.size === 0);
  }

  async until(isTrue: () => boolean | Promise<boolean>): Promise<void> {
    while (!(await isTrue())) await this.sleep(100);
  }

  /** Runs the workloads to their end. @throws the first failure, with the seed and the faults in its message */
  async execute(workloads: readonly Workload[]): Promise<void> {
    let hasEnded = false;
    Promise.all([this.#injectFaults(), ...workloads.map((workload) => workload(this))]).then(
      () => (hasEnded = true),
      (error: unknown) => this.#failures.push(error),
    );
    const isInTime = await this.#cluster.time.runFor(RUN_MS_MAX, () => hasEnded || this.#failures.length > 0);
    this.check(isInTime, 'A workload is stuck');
    for (const process of this.#processes.values()) process.crash();

    if (this.#failures.length === 0) return;
    const [cause] = this.#failures;
    const heading = `With OXIDE_KV_SEED=${this.#seed}, at ${this.#formatTime()}: ${getErrorMessage(cause)}`;
    throw new Error([heading, ...this.#faultLog].join('\n'), { cause });
  }

  #startProcess(name: string): VirtualProcess {
    const process = new VirtualProcess(this.#cluster, { timeoutMs: TIMEOUT_MS });
    this.#processes.set(name, process);
    for (const main of this.#unfinishedNames.keys()) this.#call(main, process, name);
    return process;
  }

  #call(main: Main, process: VirtualProcess, name: string): void {
    this.#unfinishedNames.get(main)?.add(name);
    main(process, name).then(
      () => this.#unfinishedNames.get(main)?.delete(name),
      (error: unknown) => this.#failures.push(error),
    );
  }

  async #injectFaults(): Promise<void> {
    await Promise.all([...PROCESS_NAMES.map((name) => this.#injectProcessFaults(name)), this.#injectNodeFaults()]);
    this.#hasFaults = false;
  }

  async #injectProcessFaults(name: string): Promise<void> {
    let process = this.#startProcess(name);
    for (const [kind, inject] of this.random.toShuffled(Object.entries(PROCESS_FAULTS))) {
      await this.sleep(this.random.int(1, CALM_MS_MAX));
      // A write is in flight for only a few milliseconds, which a random moment would rarely hit.
      if (this.random.chance(0.5)) await Promise.race([process.waitForWrite(), this.sleep(CALM_MS_MAX)]);

      const ms = this.#drawFault(`${name}: ${kind}`);
      const { hitCount } = process;
      await Promise.all([inject(process, ms), this.sleep(ms)]);
      if (process.hitCount > hitCount) this.count(`${kind} hits a message`);
      if (!process.isRunning) process = this.#startProcess(name);
    }
  }

  async #injectNodeFaults(): Promise<void> {
    await this.until(() => this.#cluster.view().leader !== 0);
    for (const [kind, inject] of this.random.toShuffled(Object.entries(NODE_FAULTS))) {
      await this.sleep(this.random.int(1, CALM_MS_MAX));
      const { leader } = this.#cluster.view();
      const id = leader !== 0 && this.random.chance(0.7) ? leader : this.random.pick(this.#cluster.nodes).id;

      const ms = this.#drawFault(`nodes: ${kind} (target n${id}, leader n${leader})`);
      await inject(this.#cluster, id, () => this.sleep(ms));
      if (![0, leader].includes(this.#cluster.view().leader)) this.count('the leader changes');
    }
  }

  /** Logs a fault that begins now, and returns its duration. */
  #drawFault(description: string): number {
    const ms = this.random.int(10, this.random.chance(0.3) ? 300 : FAULT_MS_MAX);
    this.#faultLog.push(`${this.#formatTime()}  ${description}, ${ms} ms`);
    return ms;
  }

  #formatTime(): string {
    return `${Math.round(this.#cluster.time.nowMs())} ms`;
  }
}

/**
 * Runs the workloads once for each seed. They share their runs, because the nodes cost more time than any workload. The
 * search also fails if it has shown too little: if some kind of fault never hit, or if one of `expectedEvents` was
 * never counted.
 */
export async function searchFaults(
  seeds: readonly number[],
  workloads: readonly Workload[],
  expectedEvents: readonly string[],
): Promise<void> {
  const counts = new Map<string, number>();
  for (const seed of seeds) {
    const cluster = await VirtualCluster.start({ nodes: 3, seed });
    const run = new FaultRun(cluster, seed, counts);
    // A transaction waits for a random time after a conflict.
    const random = vi.spyOn(Math, 'random').mockImplementation(() => run.random.fraction());
    try {
      await run.execute(workloads);
    } finally {
      random.mockRestore();
      await cluster.stop();
    }
  }

  const hits = Object.keys(PROCESS_FAULTS).map((kind) => `${kind} hits a message`);
  const missingEvents = [...hits, 'the leader changes', ...expectedEvents].filter((event) => !counts.has(event));
  const summary = `${seeds.length} runs from seed ${seeds[0]} counted ${JSON.stringify(Object.fromEntries(counts))}`;
  expect(missingEvents, summary).toEqual([]);
}
