/**
 * A cluster that the processes of `simulate()` connect to. A run has one cluster, or several if the program under test
 * uses shards. All clusters and processes of a run share one virtual time.
 */
import type { Change } from '../../kv/operation.ts';
import { at } from '../../lib/assert.ts';
import { InProcessHost } from '../../sim/engine/in-process-host.ts';
import type { Scheduler } from '../../sim/engine/scheduler.ts';
import { ExpiryObserver } from './expiries.ts';
import { RunNode } from './run-node.ts';
import { VirtualClients } from '../../sim/virtual/virtual-clients.ts';
import { VirtualRun } from '../../sim/virtual/virtual-run.ts';
import type { VirtualAction } from '../../sim/virtual/api.ts';
import { VirtualTime } from '../../sim/virtual/virtual-time.ts';
import { deriveRunSeed } from '../../sim/virtual/run-settings.ts';

/**
 * Idle nodes quiesce at once, because simulating their heartbeats would take up most of a run, and the program under
 * test cannot observe heartbeats.
 */
const QUIESCE_AFTER_MS = 1;
/**
 * Processes start when the cluster has had a leader for a while, as in production. A newly elected leader would be
 * atypical, because it appends lease time checkpoints to the log more often.
 */
const WARM_UP_MS = 5000;
/** A duration that is shorter than the time between any two events. */
const EPSILON_MS = 1e-6;

/** A cluster has no `close` method. It stops when its `time` is closed. */
export class RunCluster {
  readonly time: VirtualTime;
  readonly clients: VirtualClients;
  readonly nodes: readonly RunNode[];
  /**
   * Whether the program under test has accessed the list of nodes, so that its behaviour may depend on the number of
   * nodes.
   */
  mayDependOnNodeCount = false;
  /** Called when a key has expired. Only the first cluster's listener is used, and it hears of all clusters. */
  onExpiry: (deletion: Change) => void = () => undefined;
  readonly seed: number;
  readonly #run: VirtualRun;
  readonly #startingNodes: Set<number> = new Set();
  /**
   * All clusters of the run, including this one. The first cluster's scheduler advances virtual time for all of them.
   */
  readonly clusters: RunCluster[];
  /**
   * The time of this cluster's next event. An alarm in the first cluster's scheduler runs that event. The first cluster
   * itself does not use this field.
   */
  #nextEventMs = Infinity;

  /** @param clusters the clusters that the run already has */
  constructor(seed: number, nodeCount: number, clusters: RunCluster[] = []) {
    this.seed = seed;
    const index = clusters.length;
    clusters.push(this);
    this.clusters = clusters;
    const ids = Array.from({ length: nodeCount }, (_, i) => index * nodeCount + i + 1);
    this.nodes = ids.map((id) => new RunNode(id, this));

    const host = new InProcessHost({ seed: deriveRunSeed(seed) });
    const expiries = new ExpiryObserver();
    const run: VirtualRun = new VirtualRun({
      settings: {
        seed,
        nodes: ids,
        initialMembers: ids,
        cluster: 'demo',
        engine: 'memory',
        timeoutOrder: [],
        quiesceAfterMs: QUIESCE_AFTER_MS,
      },
      host,
      observer: {
        onNodeStarted: (id) => void this.#startingNodes.add(id),
        onTurnFinished: (id, { observation }) => {
          const { node } = host.node(id);
          const deletions = node === undefined ? [] : expiries.takeExpiries(node.inspector, observation.raft.applied);
          for (const deletion of deletions) at(clusters, 0).onExpiry(deletion);

          const wasStarting = this.#startingNodes.delete(id);
          if (wasStarting) this.clients.handleNodeUp(id);
          this.clients.setLeader(run.scheduler.leader);
          this.clients.afterTurn(id);
        },
        onNodeDown: (id) => {
          this.clients.handleNodeDown(id);
          this.clients.setLeader(run.scheduler.leader);
        },
      },
      onResponse: (id, response) => this.clients.deliverResponse(id, response),
      logAction: () => undefined,
      beforeAction: () => undefined,
    });

    this.#run = run;
    // All clusters of a run share the clock of the first.
    this.time = index === 0 ? new VirtualTime({ run }) : at(clusters, 0).time;
    this.clients = new VirtualClients(this, this.time, (id, wake) =>
      host.node(id).node?.inspector.createCallerDrivenWatches(wake),
    );

    for (const node of ids) run.perform({ kind: 'start', node, bootMs: 0 });
    this.#catchUp();
  }

  /** Returns the cluster at this index, or creates a new cluster if the index is one past the last. */
  getOrCreateCluster(index: number): RunCluster {
    return this.clusters[index] ?? new RunCluster(this.seed + index, this.nodes.length, this.clusters);
  }

  /** Runs the cluster until it has had a leader for a while. */
  async warmUp(): Promise<void> {
    await this.time.runFor(WARM_UP_MS, () => false);
  }

  /** Calls `callback` after `ms`, before all other events at that virtual time. */
  setExternalTimer(ms: number, callback: () => void): void {
    this.scheduler.setExternalTimer(ms, callback);
  }

  /** Runs this cluster's events up to now, and sets an alarm in the first cluster for the next event. */
  #catchUp(): void {
    const { scheduler } = this;
    const firstCluster = at(this.clusters, 0);
    if (firstCluster === this) return;
    scheduler.run(this.time.nowMs() - EPSILON_MS);
    const { nextMs } = scheduler;
    if (nextMs >= this.#nextEventMs) return;
    this.#nextEventMs = nextMs;
    firstCluster.setExternalTimer(nextMs - this.time.nowMs(), () => {
      if (this.#nextEventMs !== nextMs) return;
      this.#nextEventMs = Infinity;
      // Only one event runs, so that clients can handle their resolved promises before the next event.
      scheduler.run(nextMs, () => true);
      this.#catchUp();
    });
  }

  get leader(): number {
    return this.scheduler.leader;
  }

  isUp(node: number): boolean {
    return this.scheduler.node(node).isUp;
  }

  perform(action: VirtualAction): void {
    this.#catchUp();
    this.#run.perform(action);
    this.#catchUp();
  }

  get nextRequestId(): number {
    return this.#run.nextRequestId;
  }

  get scheduler(): Scheduler {
    return this.#run.scheduler;
  }
}
