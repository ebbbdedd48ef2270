/** Models a shard as a single Map, without replication. Each transaction is one atomic step. */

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
interface ResolvedTxn {
  readonly kind: 'resolvedTxn';
  readonly succeeded: boolean;
  readonly steps: readonly (Exclude<TxnStep, Txn> | ResolvedTxn)[];
}

export class ModelShard {
  readonly keyValues = new Map<string, KeyValue>();
  revision = 1;
  #hasChanged = false;

  run(txn: Txn): TxnResult {
    const resolvedTxn = this.#resolveBranches(txn);
    this.#hasChanged = false;
    const result = this.#execute(resolvedTxn);
    if (this.#hasChanged) this.revision += 1;
    return { ...result, revision: this.revision };
  }

  /** Deletes a key as the expiry of its lease would. */
  expire(key: string): void {
    if (this.keyValues.delete(key)) this.revision += 1;
  }

  getText(key: string): string | undefined {
    const keyValue = this.keyValues.get(key);
    return keyValue && toLatin1(keyValue.value);
  }

  #resolveBranches({ compares, success, failure }: Txn): ResolvedTxn {
    const succeeded = compares.every((compare) => this.#isCompareTrue(compare));
    const steps = succeeded ? success : failure;
    return {
      kind: 'resolvedTxn',
      succeeded,
      steps: steps.map((step) => (step.kind === 'txn' ? this.#resolveBranches(step) : step)),
    };
  }

  #isCompareTrue(compare: Compare): boolean {
    if (compare.kind !== 'version' && compare.kind !== 'modRevision') {
      throw new Error(`Unsupported compare: ${compare.kind}`);
    }
    const keyValues = this.#listRange(compare.range);
    const fields = keyValues.length === 0 ? [0] : keyValues.map((keyValue) => keyValue[compare.kind]);
    return fields.every((field) => (compare.result === 'less' ? field < compare.operand : field === compare.operand));
  }

  #listRange(range: KeyRange): readonly KeyValue[] {
    const singleKey = getSingleKey(range);
    if (singleKey === undefined) return [...this.keyValues.values()].filter(({ key }) => contains(range, key));
    const keyValue = this.keyValues.get(singleKey);
    return keyValue === undefined ? [] : [keyValue];
  }

  #execute({ succeeded, steps }: ResolvedTxn): TxnResult {
    return {
      kind: 'txn',
      succeeded,
      revision: this.revision + 1,
      responses: steps.map((step) => this.#executeStep(step)),
    };
  }

  #executeStep(step: Exclude<TxnStep, Txn> | ResolvedTxn): TxnStepResult {
    switch (step.kind) {
      case 'resolvedTxn':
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
    const keyValues = this.#listRange(range);
    return { kind: 'range', revision: this.revision, keyValues, more: false, count: keyValues.length };
  }

  #put({ key, value }: Put): TxnStepResult {
    const revision = this.revision + 1;
    const { createRevision = revision, version = 0 } = this.keyValues.get(key) ?? {};
    const keyValue = {
      key,
      value: fromLatin1(value),
      createRevision,
      modRevision: revision,
      version: version + 1,
      lease: 0n,
    };
    this.keyValues.set(key, keyValue);
    this.#hasChanged = true;
    return { kind: 'put', revision, previous: undefined };
  }

  #delete({ range }: DeleteRange): TxnStepResult {
    const keyValues = this.#listRange(range);
    for (const { key } of keyValues) this.keyValues.delete(key);
    this.#hasChanged ||= keyValues.length > 0;
    return { kind: 'deleteRange', revision: this.revision, deleted: keyValues.length, previous: [] };
  }
}
