/** Acts like systemd: restarts crashed nodes after a while, and kills nodes whose disk has failed. */

import { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Scheduler } from '../engine/scheduler.ts';

/** The shortest delay of a restart. */
const RESTART_MS_MIN = 20;

export class ServiceManager {
  readonly #scheduler: Scheduler;
  readonly #electionMs: number;
  readonly #randomByNode: ReadonlyMap<NodeId, Random>;
  /** Nodes with a scheduled start. */
  readonly #scheduledNodes: Set<NodeId> = new Set();
  /** Nodes that will never be started again. */
  readonly abandonedNodes: Set<NodeId> = new Set();
  /**
   * The number of calls of {@link pauseRestarts}. A scheduled start is cancelled if this number has changed in the
   * meantime.
   */
  #pauseCount = 0;
  #areRestartsPaused = false;

  /** @param electionMs the election timeout. Restart delays are proportional to it. */
  constructor(scheduler: Scheduler, { seed, electionMs }: { readonly seed: string; readonly electionMs: number }) {
    this.#scheduler = scheduler;
    this.#electionMs = electionMs;
    // The label is part of the seed. Changing it would change every run, including those of the corpus.
    this.#randomByNode = new Map(scheduler.nodes.map(({ id }) => [id, new Random(`${seed}/supervisor/${id}`)]));
  }

  scheduleRestart(id: NodeId): void {
    const random = this.#randomByNode.get(id);
    if (random === undefined || this.#areRestartsPaused || this.#scheduledNodes.has(id)) return;
    const longDelayMs = this.#electionMs * (0.2 + 10 * random.fraction() * random.fraction());
    this.startAfter(id, random.chance(0.4) ? RESTART_MS_MIN : longDelayMs);
  }

  /** Kills a running node shortly after its disk has failed. */
  scheduleKill(id: NodeId): void {
    const random = this.#randomByNode.get(id);
    if (random === undefined || this.#scheduledNodes.has(id)) return;
    const bootId = this.#scheduler.node(id).bootId;
    this.#scheduler.schedule(10 + random.fraction() * 500, () => {
      const node = this.#scheduler.node(id);
      if (node.isUp && node.bootId === bootId) this.#scheduler.crash(id);
    });
  }

  startAfter(id: NodeId, delayMs: number): void {
    const pauseCount = this.#pauseCount;
    this.#scheduledNodes.add(id);
    this.#scheduler.schedule(delayMs, () => {
      if (pauseCount !== this.#pauseCount) return;
      this.#scheduledNodes.delete(id);
      if (!this.#scheduler.node(id).isUp && !this.abandonedNodes.has(id)) this.#scheduler.start(id);
    });
  }

  resumeRestarts(): void {
    this.#areRestartsPaused = false;
  }

  /** Cancels all scheduled starts, and disables automatic restarts. {@link startAfter} can still start a node. */
  pauseRestarts(): void {
    this.#pauseCount += 1;
    this.#scheduledNodes.clear();
    this.#areRestartsPaused = true;
  }
}
