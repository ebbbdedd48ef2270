/** A node of the simulated store, as tests and the fault injector see it. */
import type { VirtualAction } from '../time-travel/api.ts';
import type { SimulatedNode } from './api.ts';
import type { FaultTarget } from './target.ts';

const BOOT_MS = 50;

/** The part of the store that a node needs. */
interface Store {
  readonly leader: number;
  isUp(node: number): boolean;
  perform(action: VirtualAction): void;
}

export class StoreNode implements SimulatedNode, FaultTarget {
  readonly id: number;
  readonly #store: Store;

  constructor(id: number, store: Store) {
    this.id = id;
    this.#store = store;
  }

  get name(): string {
    return `n${this.id}`;
  }

  get isLeader(): boolean {
    return this.#store.leader === this.id;
  }

  crash(): void {
    this.#injectIfUp('crash');
  }

  restart(): void {
    this.#injectIfUp('crash');
    this.#store.perform({ kind: 'start', node: this.id, bootMs: BOOT_MS });
  }

  freeze(): void {
    this.#injectIfUp('freeze');
  }

  thaw(): void {
    this.#injectIfUp('thaw');
  }

  isolate(): void {
    this.#store.perform({ kind: 'isolate', node: this.id });
  }

  rejoin(): void {
    this.#store.perform({ kind: 'rejoin', node: this.id });
  }

  skew(): void {
    this.#store.perform({ kind: 'clock', node: this.id, clock: this.id % 2 === 0 ? 'gaining' : 'losing' });
  }

  resetClock(): void {
    this.#store.perform({ kind: 'clock', node: this.id, clock: 'normal' });
  }

  /** Injects a fault, unless the node is down. */
  #injectIfUp(kind: 'crash' | 'freeze' | 'thaw'): void {
    if (this.#store.isUp(this.id)) this.#store.perform({ kind, node: this.id });
  }
}
