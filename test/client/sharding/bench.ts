/** Runs shards and their clients in one thread and in virtual time, in which only requests and pauses take time. */
import { setImmediate as turn } from 'node:timers/promises';
import type { Clock } from '../../../src/client/clock.ts';
import type { TransactionHost } from '../../../src/client/transaction.ts';
import type { Operation, Query } from '../../../src/kv/operation.ts';
import { ModelShard } from './model-shard.ts';

export class Bench {
  readonly #shards: readonly ModelShard[];
  readonly #requestMs: () => number;
  readonly #late: { readonly dueMs: number; readonly run: () => void }[] = [];
  #nowMs = 0;
  /** The total number of log entries on all shards. */
  entries = 0;

  readonly clock: Clock = {
    nowMs: () => this.#nowMs,
    soon: (run) => void setImmediate(run),
    every: (ms, run, holds = true) => {
      if (holds) this.#late.push({ dueMs: this.#nowMs + ms, run });
      return () => undefined;
    },
  };

  /** @param requestMs returns how long the next request takes */
  constructor(shards: number, requestMs: () => number) {
    this.#shards = Array.from({ length: shards }, () => new ModelShard());
    this.#requestMs = requestMs;
  }

  /** Returns the shards as one client sees them. @param writes the number of writes after which the client dies */
  createHosts(writes = Infinity): readonly TransactionHost[] {
    let left = writes;
    return this.#shards.map((shard) => {
      const send = (asked: Operation | Query): Promise<ReturnType<ModelShard['run']>> =>
        new Promise((resolve) => {
          if (asked.kind !== 'txn') throw new Error(`A shard is asked for ${asked.kind}`);
          this.clock.every(this.#requestMs(), () => {
            const result = shard.run(asked);
            if (left >= 0) resolve(result);
          });
        });
      return {
        query: send,
        operate: (operation) => {
          left -= 1;
          if (left < 0) return new Promise(() => {});
          this.entries += 1;
          return send(operation);
        },
      };
    });
  }

  /** Advances time until nothing is left to do. Returns how long `work` took, or Infinity if it never ended. */
  async run(work: () => Promise<unknown>): Promise<number> {
    const beganMs = this.#nowMs;
    let tookMs = Infinity;
    let failure: unknown;
    work().then(
      () => (tookMs = this.#nowMs - beganMs),
      (error: unknown) => (failure = error),
    );
    for (;;) {
      await turn();
      const next = this.#late.toSorted((a, b) => a.dueMs - b.dueMs)[0];
      if (failure !== undefined) throw failure;
      if (next === undefined) return tookMs;
      this.#late.splice(this.#late.indexOf(next), 1);
      this.#nowMs = Math.max(this.#nowMs, next.dueMs);
      next.run();
    }
  }
}
