/** A node of a `RunCluster`, with the methods by which tests and the fault injector control it. */
import type { VirtualAction } from '../../sim/virtual/api.ts';
import { BOOT_MS } from '../../sim/virtual/virtual-node.ts';
import type { SimulatedNode } from '../api.ts';
import type { FaultTarget } from '../target.ts';

/** The part of `RunCluster` that a node needs. */
interface ClusterControls {
  readonly leader: number;
  isUp(node: number): boolean;
  perform(action: VirtualAction): void;
}

export class RunNode implements SimulatedNode, FaultTarget {
  readonly id: number;
  readonly #cluster: ClusterControls;

  constructor(id: number, cluster: ClusterControls) {
    this.id = id;
    this.#cluster = cluster;
  }

  get name(): string {
    return `n${this.id}`;
  }

  get isLeader(): boolean {
    return this.#cluster.leader === this.id;
  }

  crash(): void {
    this.#injectIfUp('crash');
  }

  restart(): void {
    this.#injectIfUp('crash');
    this.#cluster.perform({ kind: 'start', node: this.id, bootMs: BOOT_MS });
  }

  freeze(): void {
    this.#injectIfUp('freeze');
  }

  thaw(): void {
    this.#injectIfUp('thaw');
  }

  isolate(): void {
    this.#cluster.perform({ kind: 'isolate', node: this.id });
  }

  rejoin(): void {
    this.#cluster.perform({ kind: 'rejoin', node: this.id });
  }

  skew(): void {
    this.#cluster.perform({ kind: 'clock', node: this.id, clock: this.id % 2 === 0 ? 'gaining' : 'losing' });
  }

  resetClock(): void {
    this.#cluster.perform({ kind: 'clock', node: this.id, clock: 'normal' });
  }

  /** Injects a fault, unless the node is down. */
  #injectIfUp(kind: 'crash' | 'freeze' | 'thaw'): void {
    if (this.#cluster.isUp(this.id)) this.#cluster.perform({ kind, node: this.id });
  }
}
