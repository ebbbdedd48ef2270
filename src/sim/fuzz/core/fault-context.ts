/** The context of a fault: its random number generator, the cluster, and functions to undo its effects later. */

import type { Random } from '../../../lib/random.ts';
import type { FaultSchedule } from '../fault-schedule.ts';
import type { CoreCluster } from './core-cluster.ts';
import type { CoreLink } from './links.ts';
import type { Replica } from './replica.ts';

/** Injects a fault. Returns its description, or undefined if the fault was not possible. */
export type InjectFault = (fault: FaultContext) => string | undefined;

/** The context of one fault. Its scheduled callbacks are cancelled when fault injection ends. */
export class FaultContext {
  readonly cluster: CoreCluster;
  readonly random: Random;
  readonly #schedule: FaultSchedule;

  constructor(cluster: CoreCluster, random: Random, schedule: FaultSchedule) {
    this.cluster = cluster;
    this.random = random;
    this.#schedule = schedule;
  }

  /** The election timeout, which is the unit for the durations of faults. */
  get electionMs(): number {
    return this.cluster.plan.raft.electionMs;
  }

  /**
   * Returns a random duration in milliseconds of up to `timeoutsMax` election timeouts. Short durations are more
   * likely.
   */
  pickDurationMs(timeoutsMax: number): number {
    const r = this.random.fraction();
    return this.electionMs * timeoutsMax * r * r;
  }

  /** Calls `callback` after the delay, unless fault injection has ended by then. */
  after(delayMs: number, callback: () => void): void {
    this.#schedule.after(delayMs, callback);
  }

  /** Picks a random node, with a preference for the leader. */
  pickVictim(): Replica {
    const { leader, nodes } = this.cluster;
    return leader !== undefined && this.random.chance(0.4) ? leader : this.random.pick(nodes);
  }

  /** Picks each node with probability `chance`, and at least one node. */
  pickNodes(chance: number): readonly Replica[] {
    const chosenNodes = this.cluster.nodes.filter(() => this.random.chance(chance));
    return chosenNodes.length > 0 ? chosenNodes : [this.random.pick(this.cluster.nodes)];
  }

  /**
   * Applies a temporary change to some links. Calls `change` for each link with a `delta` of 1 now, and with -1 after
   * `durationMs` to undo the change. Returns the rounded duration.
   */
  changeLinks(links: readonly CoreLink[], durationMs: number, change: (link: CoreLink, delta: 1 | -1) => void): number {
    for (const link of links) change(link, 1);
    this.after(durationMs, () => {
      for (const link of links) change(link, -1);
    });
    return Math.round(durationMs);
  }

  /**
   * Picks one of these sets at random: all links, the links of one node (incoming, outgoing or both), or a single link.
   */
  pickLinks(): { readonly links: readonly CoreLink[]; readonly linksText: string } {
    const allLinks = this.cluster.network.links;
    const { id } = this.pickVictim();
    switch (this.random.int(0, 4)) {
      case 0:
        return { links: allLinks, linksText: 'all links' };
      case 1:
        return {
          links: allLinks.filter(({ from, to }) => from === id || to === id),
          linksText: `the links of n${id}`,
        };
      case 2:
        return { links: allLinks.filter(({ from }) => from === id), linksText: `the links from n${id}` };
      case 3:
        return { links: allLinks.filter(({ to }) => to === id), linksText: `the links to n${id}` };
      default: {
        const { id: to } = this.random.pick(this.cluster.nodes);
        return {
          links: allLinks.filter((link) => link.from === id && link.to === to),
          linksText: `n${id} to n${to}`,
        };
      }
    }
  }
}
