/** Watches, clusters and a client that resumes its watch, for the tests of watches. */
import { expect } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import type { StateMachine } from '../../../src/kv/state-machine.ts';
import { decodeUtf8 } from '../../../src/lib/bytes.ts';
import type { WatchEvent } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { Watches } from '../../../src/node/requests/watches.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../support/node-network.ts';

export function createWatches(machine: StateMachine): Watches {
  return new Watches({
    machine,
    wake: () => undefined,
    historyRevisions: 100,
    findIsolationError: () => undefined,
  });
}

/** The keys that start with "w/". The character "0" follows "/" in ASCII. */
const RANGE = { start: 'w/', end: 'w0' };

/** A client that watches `w/`. When its watch ends or its node crashes, it resumes at the next node. */
export class WatchClient {
  readonly values: string[] = [];
  /** The ids of the nodes on which the client has opened a watch, in order. */
  readonly visitedNodes: number[] = [];
  rejection: WatchEvent | undefined;
  readonly #network: NodeNetwork;
  #afterRevision: number;
  #pendingAction: (() => void) | undefined;

  constructor(network: NodeNetwork, node: number) {
    this.#network = network;
    this.#afterRevision = network.host(node).runningNode.status().revision;
    this.#watchAt(node);
  }

  get #node(): number {
    return this.visitedNodes.at(-1) ?? 0;
  }

  /**
   * Runs the pending action, or moves to the next node if the current one is down. Call this after each turn of a node.
   */
  step(): void {
    const action = this.#pendingAction;
    this.#pendingAction = undefined;
    if (this.#network.host(this.#node).isUp) action?.();
    else this.#resumeAtNextNode();
  }

  #resumeAtNextNode(): void {
    const next = (this.#node % this.#network.hosts.length) + 1;
    if (this.#network.host(next).isUp) this.#watchAt(next);
  }

  #watchAt(node: number): void {
    this.visitedNodes.push(node);
    const request = { range: RANGE, after: this.#afterRevision, prevKv: false };
    const watch = this.#network.host(node).runningNode.watch(request, { forward: true }, (event) => {
      if (event.kind === 'rejected') this.rejection = event;
      if (event.kind === 'error') this.#pendingAction = () => this.#resumeAtNextNode();
      if (event.kind !== 'changes') return;
      this.values.push(...event.changes.map(({ value }) => decodeUtf8(value) ?? ''));
      this.#afterRevision = event.revision;
      this.#pendingAction = () => watch.requestMore();
    });
  }
}

export function startCluster(options: Partial<NodeNetworkOptions> = {}): { network: NodeNetwork; leader: number } {
  const network = new NodeNetwork({ nodes: 3, seed: 5, ...options });
  const leader = network.runUntilElected().id;
  put(network, leader, 'first', '');
  return { network, leader };
}

export function watchAt(network: NodeNetwork, node: number): WatchClient {
  const client = new WatchClient(network, node);
  network.afterTurn = () => client.step();
  return client;
}

export function put(network: NodeNetwork, node: number, key: string, value: string): void {
  expect(network.submitAndWait(node, createWriteRequest(createPut(key, value)))).toMatchObject({
    kind: 'done',
  });
}

/** Writes `count` keys, and returns their values. */
export function putMany(network: NodeNetwork, node: number, prefix: string, count: number): readonly string[] {
  const values = Array.from({ length: count }, (_, i) => `${prefix}${i}`);
  for (const value of values) put(network, node, `${prefix}${value}`, value);
  return values;
}
