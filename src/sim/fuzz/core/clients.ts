/**
 * The clients of a simulated run. They send requests at random intervals, without waiting for responses. Most requests
 * go to the leader, and some go to a deposed leader.
 */

import { Random } from '../../../lib/random.ts';
import type { Event } from '../../../raft/messages.ts';
import type { CoreCluster } from './core-cluster.ts';
import type { OutputObserver } from './observers.ts';
import type { Replica } from './replica.ts';

/** The maximum number of requests in a run, which keeps its log short. */
const REQUESTS_MAX = 800;

export class Clients implements OutputObserver {
  readonly #cluster: CoreCluster;
  readonly #newLeaderRandom: Random;
  #isSending = true;

  constructor(cluster: CoreCluster) {
    this.#cluster = cluster;
    const { seedPrefix, clientCount, newLeaderRequestChance } = cluster.plan;
    // The word "eager" is part of the seed. Changing it would change the run of every known seed.
    this.#newLeaderRandom = new Random(`${seedPrefix}/eager`);
    for (let i = 1; i <= clientCount; i++) this.#scheduleNextRequest(new Random(`${seedPrefix}/client${i}`));
    if (newLeaderRequestChance > 0) cluster.watchers.add(this);
  }

  /** Stops sending requests. */
  stop(): void {
    this.#isSending = false;
    this.#cluster.watchers.delete(this);
  }

  /**
   * Sometimes sends a request to a new leader right after its election. Always returns false, because true would crash
   * the node.
   */
  onEvent(node: Replica, event: Event): boolean {
    if (event.kind !== 'role' || event.to !== 'leader') return false;
    const random = this.#newLeaderRandom;
    if (!random.chance(this.#cluster.plan.newLeaderRequestChance)) return false;
    const kind = random.chance(0.6) ? 'read' : 'propose';
    this.#cluster.time.schedule(random.fraction() * random.fraction() * 5, () =>
      this.#sendRequests(node, kind, 1, random),
    );
    return false;
  }

  #scheduleNextRequest(random: Random): void {
    const { time, plan } = this.#cluster;
    time.schedule(plan.thinkTimeMs * 2 * random.fraction(), () => {
      if (!this.#isSending) return;
      const kind = random.chance(plan.readFraction) ? 'read' : 'propose';
      this.#sendRequests(this.#chooseNode(random), kind, random.chance(0.8) ? 1 : random.int(2, 5), random);
      this.#scheduleNextRequest(random);
    });
  }

  #sendRequests(node: Replica, kind: 'read' | 'propose', count: number, random: Random): void {
    const cluster = this.#cluster;
    if (!this.#isSending || cluster.requests.length >= REQUESTS_MAX) return;
    cluster.sendRequests(node, kind, count, random.int(4, cluster.plan.payloadBytesMax));
  }

  /** Chooses the node for a request. It is usually a leader, possibly of an old term. */
  #chooseNode(random: Random): Replica {
    const { nodes, leader, plan } = this.#cluster;
    if (random.chance(0.1)) return random.pick(nodes);
    if (leader !== undefined && !random.chance(plan.staleLeaderChance)) return leader;
    const leaders = nodes.filter((node) => node.role === 'leader');
    return leaders.length === 0 ? random.pick(nodes) : random.pick(leaders);
  }
}
