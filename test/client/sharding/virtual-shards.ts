/** Runs shards and their clients in one thread and in virtual time. Only requests and sleeps advance the clock. */

import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import type { Clock } from '../../../src/client/clock.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import type { Operation, Query } from '../../../src/kv/operation.ts';
import { ModelShard } from './model-shard.ts';

export class VirtualShards {
  readonly #shards: readonly Pick<ModelShard, 'run'>[];
  readonly #getLatencyMs: () => number;
  readonly #timers: { readonly dueMs: number; readonly run: () => void }[] = [];
  #nowMs = 0;
  /** The total number of log entries on all shards. */
  entryCount = 0;

  readonly clock: Clock = {
    nowMs: () => this.#nowMs,
    runSoon: (run) => void setImmediate(run),
    runEvery: (ms, run, keepsProcessAlive = true) => {
      if (keepsProcessAlive) this.#timers.push({ dueMs: this.#nowMs + ms, run });
      return () => undefined;
    },
  };

  /**
   * @param shards the shards, or the number of model shards to create
   * @param getLatencyMs returns how long the next request takes
   */
  constructor(shards: number | readonly Pick<ModelShard, 'run'>[], getLatencyMs: () => number) {
    this.#shards = typeof shards === 'number' ? Array.from({ length: shards }, () => new ModelShard()) : shards;
    this.#getLatencyMs = getLatencyMs;
  }

  /**
   * Returns the shards as one client sees them.
   *
   * @param writesBeforeDeath the number of writes after which the client dies
   */
  createConnections(writesBeforeDeath = Infinity): readonly StoreConnection[] {
    let writesLeft = writesBeforeDeath;
    return this.#shards.map((shard) => {
      const send = (request: Operation | Query): Promise<ReturnType<ModelShard['run']>> =>
        new Promise((resolve) => {
          if (request.kind !== 'txn') throw new Error(`Expected a transaction, got ${request.kind}`);
          this.clock.runEvery(this.#getLatencyMs(), () => {
            const result = shard.run(request);
            if (writesLeft >= 0) resolve(result);
          });
        });
      return {
        query: send,
        executeOperation: (operation) => {
          writesLeft -= 1;
          if (writesLeft < 0) return new Promise(() => {});
          this.entryCount += 1;
          return send(operation);
        },
      };
    });
  }

  /** Advances time until nothing is left to do. Returns how long `work` took, or Infinity if it never ended. */
  async run(work: () => Promise<unknown>): Promise<number> {
    const startMs = this.#nowMs;
    let elapsedMs = Infinity;
    let failure: unknown;
    work().then(
      () => (elapsedMs = this.#nowMs - startMs),
      (error: unknown) => (failure = error),
    );
    for (;;) {
      await yieldToEventLoop();
      const next = this.#timers.toSorted((a, b) => a.dueMs - b.dueMs)[0];
      if (failure !== undefined) throw failure;
      if (next === undefined) return elapsedMs;
      this.#timers.splice(this.#timers.indexOf(next), 1);
      this.#nowMs = Math.max(this.#nowMs, next.dueMs);
      next.run();
    }
  }
}
