/** The interface through which a torture run starts the store under test, injects faults into it and repairs it. */

import type { ClusterClient } from '../../src/client/api.ts';
import type { Random } from '../../src/lib/random.ts';

/** Counts the faults that were injected so far. */
export interface FaultCounts {
  /** The number of processes or threads that were killed. */
  readonly kills: number;
  /** The number of processes that were shut down gracefully. */
  readonly gracefulShutdowns: number;
  readonly restarts: number;
  /** The number of processes or threads that were suspended and resumed. */
  readonly suspensions: number;
  readonly partitions: number;
  /** The number of times that links were slowed or connections were reset. */
  readonly linkDelaysAndResets: number;
}

export class FaultCounter {
  #counts: FaultCounts = {
    kills: 0,
    gracefulShutdowns: 0,
    restarts: 0,
    suspensions: 0,
    partitions: 0,
    linkDelaysAndResets: 0,
  };

  get counts(): FaultCounts {
    return this.#counts;
  }

  add(kind: keyof FaultCounts, count = 1): void {
    this.#counts = { ...this.#counts, [kind]: this.#counts[kind] + count };
  }
}

/** Waits for `ms`, or less if the run is ending. */
export type InterruptibleSleep = (ms: number) => Promise<void>;

export interface TortureTarget {
  readonly faultCounts: FaultCounts;
  /** The exit reasons of processes that ended unexpectedly. The list must stay empty. */
  readonly unexpectedExits: readonly string[];
  /** Starts the store. Resolves when clients may connect. */
  start(): Promise<void>;
  /** Creates a client that fails over between nodes. `firstNode` is the node that it tries first, numbered from 0. */
  createClient(timeoutMs: number, firstNode?: number): Promise<ClusterClient>;
  /** Injects one fault and repairs it. Resolves with a short description of the fault once everything runs again. */
  injectFault(random: Random, pause: InterruptibleSleep): Promise<string>;
  /** Creates a client that uses only the given node, numbered from 0, even while that node is partitioned. */
  connectToNode(node: number, timeoutMs: number): Promise<ClusterClient>;
  /** Returns the store's recent events, if it reports any. */
  getRecentEvents(): readonly string[];
  stop(): Promise<void>;
}
