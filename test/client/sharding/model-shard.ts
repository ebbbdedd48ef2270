/**
 * Models a shard as one Map, which behaves like a replicated cluster without the replicas. Each transaction is one atomic step.
 */
import type {
  Compare,
  DeleteRange,
  KeyValue,
  Put,
  RangeQuery,
  Txn,
  TxnResult,
  TxnStep,
  TxnStepResult,
} from '../../../src/kv/operation.ts';
import { unreachable } from '../../../src/lib/assert.ts';
import { fromLatin1, toLatin1 } from '../../../src/lib/bytes.ts';
import { contains, type KeyRange, getSingleKey } from '../../../src/lib/key-range.ts';

/** A transaction whose branches have been chosen. All its compares see the state from before the transaction. */
interface Path {
  readonly kind: 'path';
  readonly succeeded: boolean;
  readonly steps: readonly (Exclude<TxnStep, Txn> | Path)[];
}

export class ModelShard {
  readonly rows = new Map<string, KeyValue>();
  revision = 1;
  #isChanged = false;

  run(txn: Txn): TxnResult {
    const path = this.#decide(txn);
    this.#isChanged = false;
    const result = this.#execute(path);
    if (this.#isChanged) this.revision += 1;
    return result;
  }

  /** Deletes a key as the expiry of its lease would. */
  expire(key: string): void {
    if (this.rows.delete(key)) this.revision += 1;
  }

  getText(key: string): string | undefined {
    const row = this.rows.get(key);
    return row && toLatin1(row.value);
  }

  #decide({ compares, success, failure }: Txn): Path {
    const succeeded = compares.every((compare) => this.#holds(compare));
    const steps = succeeded ? success : failure;
    return { kind: 'path', succeeded, steps: steps.map((of) => (of.kind === 'txn' ? this.#decide(of) : of)) };
  }

  #holds(compare: Compare): boolean {
    if (compare.kind !== 'version' && compare.kind !== 'modRevision')
      throw new Error(`What is ${compare.kind}?`);
    const rows = this.#in(compare.range);
    const fields = rows.length === 0 ? [0] : rows.map((row) => row[compare.kind]);
    return fields.every((field) =>
      compare.result === 'less' ? field < compare.operand : field === compare.operand,
    );
  }

  #in(range: KeyRange): readonly KeyValue[] {
    const only = getSingleKey(range);
    if (only === undefined) return [...this.rows.values()].filter(({ key }) => contains(range, key));
    const row = this.rows.get(only);
    return row === undefined ? [] : [row];
  }

  #execute({ succeeded, steps }: Path): TxnResult {
    return {
      kind: 'txn',
      succeeded,
      revision: this.revision + 1,
      responses: steps.map((step) => this.#step(step)),
    };
  }

  #step(step: Exclude<TxnStep, Txn> | Path): TxnStepResult {
    switch (step.kind) {
      case 'path':
        return this.#execute(step);
      case 'range':
        return this.#read(step);
      case 'put':
        return this.#put(step);
      case 'deleteRange':
        return this.#delete(step);
      default:
        return unreachable(step);
    }
  }

  #read({ range }: RangeQuery): TxnStepResult {
    const rows = this.#in(range);
    return { kind: 'range', revision: this.revision, rows, more: false, count: rows.length };
  }

  #put({ key, value }: Put): TxnStepResult {
    const revision = this.revision + 1;
    const { createRevision = revision, version = 0 } = this.rows.get(key) ?? {};
    const row = {
      key,
      value: fromLatin1(value),
      createRevision,
      modRevision: revision,
      version: version + 1,
      lease: 0n,
    };
    this.rows.set(key, row);
    this.#isChanged = true;
    return { kind: 'put', revision, previous: undefined };
  }

  #delete({ range }: DeleteRange): TxnStepResult {
    const rows = this.#in(range);
    for (const { key } of rows) this.rows.delete(key);
    this.#isChanged ||= rows.length > 0;
    return { kind: 'deleteRange', revision: this.revision, deleted: rows.length, previous: [] };
  }
}
