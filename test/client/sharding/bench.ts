/** Runs shards and their clients in one thread and in virtual time, in which only requests and pauses take time. */
import { setImmediate as turn } from 'node:timers/promises';
import type { Clock } from '../../../src/client/clock.ts';
import type { TransactionHost } from '../../../src/client/transaction.ts';
import type { Operation, Query } from '../../../src/kv/operation.ts';
import { ModelShard } from './model-shard.ts';

export class VirtualShards {
  readonly #shards: readonly ModelShard[];
  readonly #requestMs: () => number;
  readonly #timers: { readonly dueMs: number; readonly run: () => void }[] = [];
  #nowMs = 0;
  /** The total number of log entries on all shards. */
  entries = 0;

  readonly clock: Clock = {
    nowMs: () => this.#nowMs,
    runSoon: (run) => void setImmediate(run),
    runEvery: (ms, run, keepsProcessAlive = true) => {
      if (keepsProcessAlive) this.#timers.push({ dueMs: this.#nowMs + ms, run });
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
    let writesLeft = writes;
    return this.#shards.map((shard) => {
      const send = (request: Operation | Query): Promise<ReturnType<ModelShard['run']>> =>
        new Promise((resolve) => {
          if (request.kind !== 'txn') throw new Error(`A shard is asked for ${request.kind}`);
          this.clock.runEvery(this.#requestMs(), () => {
            const result = shard.run(request);
            if (writesLeft >= 0) resolve(result);
          });
        });
      return {
        query: send,
        executeOperation: (operation) => {
          writesLeft -= 1;
          if (writesLeft < 0) return new Promise(() => {});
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
      const next = this.#timers.toSorted((a, b) => a.dueMs - b.dueMs)[0];
      if (failure !== undefined) throw failure;
      if (next === undefined) return tookMs;
      this.#timers.splice(this.#timers.indexOf(next), 1);
      this.#nowMs = Math.max(this.#nowMs, next.dueMs);
      next.run();
    }
  }
}
