/** A replica and operations for the tests of the budget of an entry. */

import { expect } from 'vitest';
import { BUDGET, type Budget } from '../../src/kv/budget.ts';
import { encodeCommand } from '../../src/kv/command-codec.ts';
import {
  type DeleteRange,
  type Operation,
  type OperationResult,
  type RangeQuery,
  type TxnStep,
  createPut,
  createRangeQuery,
  createTxn,
} from '../../src/kv/operation.ts';
import { StateMachine } from '../../src/kv/state-machine.ts';
import { type KeyRange, createPrefixRange } from '../../src/lib/key-range.ts';
import { LsmStore } from '../../src/storage/lsm/lsm-store.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';
import type { Version, VersionEngine } from '../../src/storage/version-engine.ts';
import { DIRECTORY, newDisk } from '../support/checkpoints.ts';

export const ENGINES = ['memory', 'lsm'] as const;
export const K_PREFIX = createPrefixRange('k');

/** Wraps a state machine, and counts the tombstones and old versions that its engine skips during scans. */
export class Replica {
  readonly machine: StateMachine;
  skippedVersionCount = 0;
  skippedValueBytes = 0;
  readonly #lsm: LsmStore | undefined;
  readonly engine: VersionEngine;

  constructor(kind: (typeof ENGINES)[number]) {
    this.#lsm = kind === 'lsm' ? new LsmStore({ fs: newDisk(), directory: DIRECTORY }) : undefined;
    const engine: VersionEngine = this.#lsm?.engine ?? new MemoryEngine();
    const scan = engine.scan.bind(engine);
    engine.scan = (range, revision, onSkip) =>
      scan(range, revision, (version: Version) => {
        this.skippedVersionCount += 1;
        this.skippedValueBytes += version.value.length;
        return onSkip?.(version) === true;
      });
    this.engine = engine;
    this.machine = new StateMachine(engine);
  }

  /** Without `limits`, the entry carries no budget and is unlimited. With `{}`, it carries the default budget. */
  apply(operation: Operation, limits?: Partial<Budget>): OperationResult {
    const budget = limits && { budget: { ...BUDGET, ...limits } };
    const bytes = encodeCommand({ kind: 'operation', operation, session: undefined, ...budget });
    const response = this.machine.apply(this.machine.appliedIndex + 1, bytes);
    return response.kind === 'done' ? response.result : expect.fail(response.kind);
  }

  putKeys(count: number, value = '0123456789', lease = 0n): this {
    for (let i = 0; i < count; i++) this.apply(createPut(formatKey(i), value, lease));
    return this;
  }

  /** Flushes the engine, and lets it remove the compacted versions. */
  flushAndCompact(): void {
    const flush = this.#lsm?.beginCheckpoint({ index: this.machine.appliedIndex, term: 1 }, []);
    while (flush?.advance() === false);
    while (this.engine.doBackgroundWork());
  }
}

export function formatKey(i: number): string {
  return `k${String(i).padStart(4, '0')}`;
}

export function deleteRange(range: KeyRange): DeleteRange {
  return { kind: 'deleteRange', range, prevKv: false };
}

export function readRange(options: Partial<RangeQuery> = {}): RangeQuery {
  return { ...createRangeQuery(K_PREFIX), ...options };
}

export function txn(...success: readonly TxnStep[]): ReturnType<typeof createTxn> {
  return createTxn([], success);
}

export const PUT_X = createPut('x', '');
