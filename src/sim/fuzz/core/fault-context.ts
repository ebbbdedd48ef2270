/** The context of a fault: its random stream, the cluster, and functions to undo its effects later. */
import type { Random } from '../../../lib/random.ts';
import type { FaultSchedule } from '../fault-schedule.ts';
import type { CoreLink } from './links.ts';
import type { Replica } from './replica.ts';
import type { CoreCluster } from './core-cluster.ts';

/** Injects a fault. Returns its description, or undefined if the fault was not possible. */
export type InjectFault = (fault: FaultContext) => string | undefined;

/** The context of one fault. Its scheduled callbacks no longer run once healing has begun. */
export class FaultContext {
  readonly cluster: CoreCluster;
  readonly random: Random;
  readonly #schedule: FaultSchedule;

  constructor(cluster: CoreCluster, random: Random, schedule: FaultSchedule) {
    this.cluster = cluster;
    this.random = random;
    this.#schedule = schedule;
  }

  /** The unit of time of a run: its election timeout. */
  get unitMs(): number {
    return this.cluster.plan.raft.electionMs;
  }

  /** Returns a random duration in milliseconds of up to `units` election timeouts. Short durations are more likely. */
  pickDurationMs(units: number): number {
    const r = this.random.ratio();
    return this.unitMs * units * r * r;
  }

  /** Calls `callback` later, unless healing has begun by then. */
  later(delayMs: number, callback: () => void): void {
    this.#schedule.later(delayMs, callback);
  }

  /** Picks a random node, with a preference for the leader. */
  pickVictim(): Replica {
    const { leader, nodes } = this.cluster;
    return leader !== undefined && this.random.chance(0.4) ? leader : this.random.pick(nodes);
  }

  /** Picks each node with probability `p`, and at least one node. */
  pickNodes(p: number): readonly Replica[] {
    const chosen = this.cluster.nodes.filter(() => this.random.chance(p));
    return chosen.length > 0 ? chosen : [this.random.pick(this.cluster.nodes)];
  }

  /** Changes links, and undoes the change after `forMs`. Returns that time in whole milliseconds. */
  changeLinks(
    links: readonly CoreLink[],
    forMs: number,
    change: (link: CoreLink, by: 1 | -1) => void,
  ): number {
    for (const link of links) change(link, 1);
    this.later(forMs, () => {
      for (const link of links) change(link, -1);
    });
    return Math.round(forMs);
  }

  /** Picks all links, the links of one node in both directions or in one, or a single link. */
  pickLinks(): { readonly links: readonly CoreLink[]; readonly where: string } {
    const all = this.cluster.network.links;
    const { id } = this.pickVictim();
    switch (this.random.int(0, 4)) {
      case 0:
        return { links: all, where: 'all links' };
      case 1:
        return {
          links: all.filter(({ from, to }) => from === id || to === id),
          where: `the links of n${id}`,
        };
      case 2:
        return { links: all.filter(({ from }) => from === id), where: `the links from n${id}` };
      case 3:
        return { links: all.filter(({ to }) => to === id), where: `the links to n${id}` };
      default: {
        const { id: to } = this.random.pick(this.cluster.nodes);
        return { links: all.filter((link) => link.from === id && link.to === to), where: `n${id} to n${to}` };
      }
    }
  }
}

/** Formats nodes as `n1 n3`. */
export function formatNodes(nodes: readonly { readonly id: number }[]): string {
  return nodes.map(({ id }) => `n${id}`).join(' ');
}
