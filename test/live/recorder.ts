/**
 * Records the history of a torture run by groups of keys. A group stays in memory until it is checked, and is also written to a
 * file for external checkers. Each group is retired after a few hundred operations, because the checker's work grows with the
 * number of operations on one key.
 */
import { type WriteStream, createWriteStream } from 'node:fs';
import { once } from 'node:events';
import { assert, at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import {
  type Action,
  type Operation,
  type Outcome,
  formatOperation,
} from '../../src/sim/linearizability/history.ts';

export const HISTORY_PREFIX = 'history/';
/** The number of groups that clients work on at any time. */
const GROUPS_ACTIVE = 10;
const KEYS_PER_GROUP = 3;
/** The number of operations after which a group is retired. Operations in flight are still recorded. */
const OPERATIONS_PER_GROUP = 400;

/** A few keys with a common prefix, which one scan reads together. */
export interface Group {
  /** The prefix of all keys of this group, and of no other group. */
  readonly prefix: string;
  readonly keys: readonly string[];
  /** The last value seen or written for each key, which the next compare-and-set expects. */
  readonly seen: Map<string, string | undefined>;
  readonly operations: Operation[];
  /** The number of operations started, including those in flight. */
  begun: number;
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
  readonly #active: Group[] = [];
  #retired: Group[] = [];
  readonly #counts: Record<Outcome, number> = { ok: 0, fail: 0, unknown: 0 };
  #groupCount = 0;
  #fileError: Error | undefined;

  /** @param path the history file, which is overwritten */
  constructor(path: string) {
    this.#file = createWriteStream(path);
    this.#file.on('error', (error) => {
      this.#fileError = error;
    });
    for (let i = 0; i < GROUPS_ACTIVE; i++) this.#active.push(this.#newGroup());
  }

  get counts(): OperationCounts {
    return { ok: this.#counts.ok, failed: this.#counts.fail, unknown: this.#counts.unknown };
  }

  /** Chooses a group to work on. The caller must begin an operation on it at once. */
  choose(random: Random): Group {
    const index = random.int(0, this.#active.length - 1);
    const group = at(this.#active, index);
    if (group.begun < OPERATIONS_PER_GROUP) return group;
    group.retiredAtMs = performance.now();
    this.#retired.push(group);
    const fresh = this.#newGroup();
    this.#active[index] = fresh;
    return fresh;
  }

  /**
   * Runs an operation and records its outcome.
   *
   * @param asked the action to record if no response arrives
   * @param run resolves with the action and its results, or rejects with an error that `classifyError` can classify
   */
  async record(
    group: Group,
    operation: {
      readonly process: number;
      readonly asked: Action;
      readonly run: () => Promise<Action>;
      readonly classifyError: (error: unknown) => 'fail' | 'unknown';
    },
  ): Promise<Outcome> {
    const { process: client, asked, run, classifyError: outcomeOf } = operation;
    group.begun += 1;
    const start = process.hrtime.bigint();
    let action = asked;
    let outcome: Outcome = 'ok';
    try {
      action = await run();
    } catch (error) {
      outcome = outcomeOf(error);
    }
    const end = outcome === 'unknown' ? undefined : process.hrtime.bigint();
    const done: Operation = { process: client, action, start, end, outcome };
    group.operations.push(done);
    this.#counts[outcome] += 1;
    this.#file.write(`${formatOperation(done)}\n`);
    return outcome;
  }

  /** Removes and returns the groups that were retired before `untilMs` and have no operation in flight. */
  takeComplete(untilMs: number): readonly Group[] {
    const isComplete = (group: Group): boolean =>
      group.operations.length === group.begun &&
      group.retiredAtMs !== undefined &&
      group.retiredAtMs < untilMs;
    const complete = this.#retired.filter(isComplete);
    this.#retired = this.#retired.filter((group) => !isComplete(group));
    return complete;
  }

  /** Removes and returns all groups. No operation may be in flight. */
  takeAll(): readonly Group[] {
    const all = [...this.#retired.splice(0), ...this.#active.splice(0)];
    for (const group of all) assert(group.operations.length === group.begun, 'An operation has not ended');
    return all;
  }

  /** Closes the file. Rejects if it could not be written. */
  async close(): Promise<void> {
    this.#file.end();
    if (this.#fileError === undefined && !this.#file.closed) await once(this.#file, 'close');
    if (this.#fileError !== undefined) throw this.#fileError;
  }

  #newGroup(): Group {
    this.#groupCount += 1;
    const prefix = `${HISTORY_PREFIX}${this.#groupCount}/`;
    return {
      prefix,
      keys: Array.from({ length: KEYS_PER_GROUP }, (_, i) => `${prefix}${i}`),
      seen: new Map(),
      operations: [],
      begun: 0,
      retiredAtMs: undefined,
    };
  }
}
