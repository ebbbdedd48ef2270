/**
 * Restarts crashed nodes after a while, and kills those whose disk has failed, like a service manager.
 */
import { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Scheduler } from '../engine/scheduler.ts';

/** The shortest delay of a restart. */
const RESTART_MS_MIN = 20;

export class Supervisor {
  readonly #scheduler: Scheduler;
  readonly #electionMs: number;
  readonly #randoms: ReadonlyMap<NodeId, Random>;
  /** Nodes with a scheduled start. */
  readonly #scheduledNodes: Set<NodeId> = new Set();
  /** Nodes that will never be started again. */
  readonly abandoned: Set<NodeId> = new Set();
  /** Starts that were scheduled before the last {@link hold} are cancelled. */
  #epoch = 0;
  #areRestartsPaused = false;

  /** @param electionMs the unit by which restart delays are scaled */
  constructor(
    scheduler: Scheduler,
    { seed, electionMs }: { readonly seed: string; readonly electionMs: number },
  ) {
    this.#scheduler = scheduler;
    this.#electionMs = electionMs;
    this.#randoms = new Map(scheduler.nodes.map(({ id }) => [id, new Random(`${seed}/supervisor/${id}`)]));
  }

  /** Schedules the restart of a node that went down. */
  wentDown(id: NodeId): void {
    const random = this.#randoms.get(id);
    if (random === undefined || this.#areRestartsPaused || this.#scheduledNodes.has(id)) return;
    const slowMs = this.#electionMs * (0.2 + 10 * random.ratio() * random.ratio());
    this.startAfter(id, random.chance(0.4) ? RESTART_MS_MIN : slowMs);
  }

  /** Kills a running node shortly after its disk has failed. */
  diskFailed(id: NodeId): void {
    const random = this.#randoms.get(id);
    if (random === undefined || this.#scheduledNodes.has(id)) return;
    const bootId = this.#scheduler.node(id).bootId;
    this.#scheduler.after(10 + random.ratio() * 500, () => {
      const node = this.#scheduler.node(id);
      if (node.isUp && node.bootId === bootId) this.#scheduler.crash(id);
    });
  }

  startAfter(id: NodeId, delayMs: number): void {
    const epoch = this.#epoch;
    this.#scheduledNodes.add(id);
    this.#scheduler.after(delayMs, () => {
      if (epoch !== this.#epoch) return;
      this.#scheduledNodes.delete(id);
      if (!this.#scheduler.node(id).isUp && !this.abandoned.has(id)) this.#scheduler.start(id);
    });
  }

  /** Ends a {@link hold}. */
  release(): void {
    this.#areRestartsPaused = false;
  }

  /** Restarts no nodes from now on, except by {@link startAfter}. */
  hold(): void {
    this.#epoch += 1;
    this.#scheduledNodes.clear();
    this.#areRestartsPaused = true;
  }
}
