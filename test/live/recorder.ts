/**
 * Records the history of a torture run, split into independent groups of keys. A group's operations stay in memory
 * until they are checked, and are also written to a file for external checkers. The checker's work grows with the
 * number of operations on one key, so after a few hundred operations a group is retired: clients stop using it, and a
 * new group takes its place.
 */

import { once } from 'node:events';
import { type WriteStream, createWriteStream } from 'node:fs';
import { assert, at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import { type Action, type Operation, type Outcome, formatOperation } from '../../src/sim/linearizability/history.ts';

export const HISTORY_PREFIX = 'history/';
/** The number of groups that clients work on at any time. */
const ACTIVE_GROUP_COUNT = 10;
const KEYS_PER_GROUP = 3;
/** The number of operations after which a group is retired. Operations in flight are still recorded. */
const OPERATIONS_PER_GROUP = 400;

/** A few keys with a common prefix, which one scan reads together. */
export interface KeyGroup {
  /** The prefix of all keys of this group, and of no other group. */
  readonly prefix: string;
  readonly keys: readonly string[];
  /** The last value seen or written for each key, which the next compare-and-set expects. */
  readonly lastValues: Map<string, string | undefined>;
  readonly operations: Operation[];
  /** The number of operations started, including those in flight. */
  startedCount: number;
  /** The `performance.now()` at which the group was retired, or undefined while it is in use. */
  retiredAtMs: number | undefined;
}

export interface OperationCounts {
  readonly ok: number;
  readonly failed: number;
  readonly unknown: number;
}

/** Hands out groups and records their operations. */
export class Recorder {
  readonly #file: WriteStream;
  readonly #activeGroups: KeyGroup[] = [];
  #retiredGroups: KeyGroup[] = [];
  readonly #counts: Record<Outcome, number> = { ok: 0, fail: 0, unknown: 0 };
  #groupCount = 0;
  #fileError: Error | undefined;

  /** @param path the history file, which is overwritten */
  constructor(path: string) {
    this.#file = createWriteStream(path);
    this.#file.on('error', (error) => {
      this.#fileError = error;
    });
    for (let i = 0; i < ACTIVE_GROUP_COUNT; i++) this.#activeGroups.push(this.#createGroup());
  }

  get counts(): OperationCounts {
    return { ok: this.#counts.ok, failed: this.#counts.fail, unknown: this.#counts.unknown };
  }

  /** Chooses a group to work on. The caller must begin an operation on it at once. */
  chooseGroup(random: Random): KeyGroup {
    const index = random.int(0, this.#activeGroups.length - 1);
    const group = at(this.#activeGroups, index);
    if (group.startedCount < OPERATIONS_PER_GROUP) return group;
    group.retiredAtMs = performance.now();
    this.#retiredGroups.push(group);
    const replacement = this.#createGroup();
    this.#activeGroups[index] = replacement;
    return replacement;
  }

  /**
   * Runs an operation and records its outcome. If `run` resolves, the action that it returns is recorded, including its
   * results. If `run` rejects, `requestedAction` is recorded with the outcome that `classifyError` returns.
   */
  async record(
    group: KeyGroup,
    operation: {
      readonly process: number;
      readonly requestedAction: Action;
      readonly run: () => Promise<Action>;
      readonly classifyError: (error: unknown) => 'fail' | 'unknown';
    },
  ): Promise<Outcome> {
    const { process: processId, requestedAction, run, classifyError } = operation;
    group.startedCount += 1;
    const start = process.hrtime.bigint();
    let action = requestedAction;
    let outcome: Outcome = 'ok';
    try {
      action = await run();
    } catch (error) {
      outcome = classifyError(error);
    }
    const end = outcome === 'unknown' ? undefined : process.hrtime.bigint();
    const recordedOperation: Operation = { process: processId, action, start, end, outcome };
    group.operations.push(recordedOperation);
    this.#counts[outcome] += 1;
    this.#file.write(`${formatOperation(recordedOperation)}\n`);
    return outcome;
  }

  /** Removes and returns the groups that were retired before `untilMs` and have no operation in flight. */
  takeCompleteGroups(untilMs: number): readonly KeyGroup[] {
    const isComplete = (group: KeyGroup): boolean =>
      group.operations.length === group.startedCount && group.retiredAtMs !== undefined && group.retiredAtMs < untilMs;
    const complete = this.#retiredGroups.filter(isComplete);
    this.#retiredGroups = this.#retiredGroups.filter((group) => !isComplete(group));
    return complete;
  }

  /** Removes and returns all groups. No operation may be in flight. */
  takeAllGroups(): readonly KeyGroup[] {
    const groups = [...this.#retiredGroups.splice(0), ...this.#activeGroups.splice(0)];
    for (const group of groups) assert(group.operations.length === group.startedCount, 'An operation has not ended');
    return groups;
  }

  /** Closes the file. Rejects if it could not be written. */
  async close(): Promise<void> {
    this.#file.end();
    if (this.#fileError === undefined && !this.#file.closed) await once(this.#file, 'close');
    if (this.#fileError !== undefined) throw this.#fileError;
  }

  #createGroup(): KeyGroup {
    this.#groupCount += 1;
    const prefix = `${HISTORY_PREFIX}${this.#groupCount}/`;
    return {
      prefix,
      keys: Array.from({ length: KEYS_PER_GROUP }, (_, i) => `${prefix}${i}`),
      lastValues: new Map(),
      operations: [],
      startedCount: 0,
      retiredAtMs: undefined,
    };
  }
}
