/**
 * The directed links between nodes, and the sets of links that each kind of partition cuts. Nodes are numbered from 0.
 */

import { assert, defined } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import { LinkProxy, type LinkState, OPEN } from './proxy.ts';

/** The link that carries messages from `from` to `to`. */
export interface Link {
  readonly from: number;
  readonly to: number;
}

export function listAllLinks(nodeCount: number): readonly Link[] {
  const nodes = Array.from({ length: nodeCount }, (_, node) => node);
  return nodes.flatMap((from) => nodes.filter((to) => to !== from).map((to) => ({ from, to })));
}

/** Returns all links to and from the node. */
export function listIsolatingLinks(node: number, nodeCount: number): readonly Link[] {
  return listAllLinks(nodeCount).filter(({ from, to }) => from === node || to === node);
}

export function listOutgoingLinks(node: number, nodeCount: number): readonly Link[] {
  return listAllLinks(nodeCount).filter(({ from }) => from === node);
}

export function listIncomingLinks(node: number, nodeCount: number): readonly Link[] {
  return listAllLinks(nodeCount).filter(({ to }) => to === node);
}

/** Returns the links between the nodes in `half` and the other nodes. */
export function listLinksBetweenHalves(half: ReadonlySet<number>, nodeCount: number): readonly Link[] {
  return listAllLinks(nodeCount).filter(({ from, to }) => half.has(from) !== half.has(to));
}

/** Returns the links to cut so that two halves cannot reach each other, while `node` stays connected to both. */
export function listBridgePartitionLinks(node: number, nodeCount: number): readonly Link[] {
  const others = Array.from({ length: nodeCount }, (_, i) => i).filter((i) => i !== node);
  const firstHalf = new Set(others.slice(0, others.length >> 1));
  return listLinksBetweenHalves(firstHalf, nodeCount).filter(({ from, to }) => from !== node && to !== node);
}

/** A proxy for every link of a cluster. */
export class ProxyMesh {
  readonly #proxies: ReadonlyMap<string, LinkProxy>;
  readonly #nodeCount: number;

  private constructor(proxies: ReadonlyMap<string, LinkProxy>, nodeCount: number) {
    this.#proxies = proxies;
    this.#nodeCount = nodeCount;
  }

  /** Starts a proxy for every link. `ports` are the ports on which the nodes listen for their peers. */
  static async listen(ports: readonly number[], random: Random): Promise<ProxyMesh> {
    const pendingProxies = listAllLinks(ports.length).map(async (link): Promise<[string, LinkProxy]> => {
      const port = defined(ports[link.to], 'the port of a node');
      return [formatLink(link), await LinkProxy.listen(port, random.fork(formatLink(link)))];
    });
    return new ProxyMesh(new Map(await Promise.all(pendingProxies)), ports.length);
  }

  /** Returns the port that `link.from` dials to reach `link.to`. */
  getPort(link: Link): number {
    return this.#getProxy(link).port;
  }

  /** Changes some links and leaves the others as they are. */
  setState(links: readonly Link[], state: LinkState): void {
    assert(links.length > 0, 'A fault must affect at least one link');
    for (const link of links) this.#getProxy(link).setState(state);
  }

  /** Resets the connections of a link in the middle of a frame. */
  resetMidFrame(link: Link): void {
    this.#getProxy(link).resetMidFrame();
  }

  /** Makes every link healthy. */
  heal(): void {
    this.setState(listAllLinks(this.#nodeCount), OPEN);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#proxies.values()].map((proxy) => proxy.close()));
  }

  #getProxy(link: Link): LinkProxy {
    return defined(this.#proxies.get(formatLink(link)), 'the proxy of a link');
  }
}

function formatLink({ from, to }: Link): string {
  return `${from}>${to}`;
}
