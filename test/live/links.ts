/** The directed links between nodes, and the sets of links that each kind of partition cuts. Nodes are numbered from 0. */
import { assert, defined } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import { LinkProxy, type LinkState, OPEN } from './proxy.ts';

/** The link that carries messages from `from` to `to`. */
export interface Link {
  readonly from: number;
  readonly to: number;
}

export function allLinks(nodeCount: number): readonly Link[] {
  const nodes = Array.from({ length: nodeCount }, (_, node) => node);
  return nodes.flatMap((from) => nodes.filter((to) => to !== from).map((to) => ({ from, to })));
}

/** Returns all links to and from the node. */
export function listIsolatingLinks(node: number, nodeCount: number): readonly Link[] {
  return allLinks(nodeCount).filter(({ from, to }) => from === node || to === node);
}

/** Returns the outgoing links of the node. */
export function listOutgoingLinks(node: number, nodeCount: number): readonly Link[] {
  return allLinks(nodeCount).filter(({ from }) => from === node);
}

/** Returns the incoming links of the node. */
export function listIncomingLinks(node: number, nodeCount: number): readonly Link[] {
  return allLinks(nodeCount).filter(({ to }) => to === node);
}

/** Returns the links between the nodes in `half` and the other nodes. */
export function listLinksBetweenHalves(half: ReadonlySet<number>, nodeCount: number): readonly Link[] {
  return allLinks(nodeCount).filter(({ from, to }) => half.has(from) !== half.has(to));
}

/** Returns the links to cut so that two halves cannot reach each other, while `node` stays connected to both. */
export function listBridgeLinks(node: number, nodeCount: number): readonly Link[] {
  const others = Array.from({ length: nodeCount }, (_, i) => i).filter((i) => i !== node);
  const left = new Set(others.slice(0, others.length >> 1));
  return listLinksBetweenHalves(left, nodeCount).filter(({ from, to }) => from !== node && to !== node);
}

/** A proxy for every link of a cluster. */
export class Mesh {
  readonly #proxies: ReadonlyMap<string, LinkProxy>;
  readonly #nodeCount: number;

  private constructor(proxies: ReadonlyMap<string, LinkProxy>, nodeCount: number) {
    this.#proxies = proxies;
    this.#nodeCount = nodeCount;
  }

  /** @param ports the ports on which the nodes listen for their peers */
  static async listen(ports: readonly number[], random: Random): Promise<Mesh> {
    const opening = allLinks(ports.length).map(async (link): Promise<[string, LinkProxy]> => {
      const port = defined(ports[link.to], 'the port of a node');
      return [formatLink(link), await LinkProxy.listen(port, random.fork(formatLink(link)))];
    });
    return new Mesh(new Map(await Promise.all(opening)), ports.length);
  }

  /** Returns the port that `link.from` dials to reach `link.to`. */
  getPort(link: Link): number {
    return this.#proxy(link).port;
  }

  /** Changes some links and leaves the others as they are. */
  set(links: readonly Link[], state: LinkState): void {
    assert(links.length > 0, 'A fault without a link');
    for (const link of links) this.#proxy(link).set(state);
  }

  /** Resets the connections of a link in the middle of a frame. */
  tear(link: Link): void {
    this.#proxy(link).tear();
  }

  /** Makes every link healthy. */
  heal(): void {
    this.set(allLinks(this.#nodeCount), OPEN);
  }

  async close(): Promise<void> {
    await Promise.all([...this.#proxies.values()].map((proxy) => proxy.close()));
  }

  #proxy(link: Link): LinkProxy {
    return defined(this.#proxies.get(formatLink(link)), 'the proxy of a link');
  }
}

function formatLink({ from, to }: Link): string {
  return `${from}>${to}`;
}
