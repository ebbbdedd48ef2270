/** Clients that run random operations on shared keys, and record them in a history. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { ClusterClient } from '../../src/client/api.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { decodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Action, Step } from '../../src/sim/linearizability/history.ts';
import type { KeyGroup, Recorder } from './recorder.ts';

/** The longest pause between two operations of a client. Without pauses, the clients would starve the nodes of CPU. */
const THINK_TIME_MS_MAX = 8;
/** The pause after an operation that did not succeed. */
const ERROR_BACKOFF_MS = 20;
/** The probability that a compare-and-set expects the key to be absent. */
const CAS_ABSENT_PROBABILITY = 0.2;

/** The percentage of each kind of operation. The rest are scans. */
const OPERATION_MIX: readonly (readonly ['get' | 'set' | 'cas' | 'delete', number])[] = [
  ['get', 35],
  ['set', 25],
  ['cas', 20],
  ['delete', 10],
];

/** Runs one loop for each client, with one operation at a time. */
export class HistoryClients {
  readonly #recorder: Recorder;
  readonly #clients: readonly ClusterClient[];
  readonly #onAcknowledged: () => void;
  readonly #clientLoops: Promise<unknown>;
  #lastProcessId = 0;
  #isStopping = false;

  /**
   * Starts the loops at once, and takes ownership of the clients. `onAcknowledged` is called after each successful
   * write.
   */
  constructor(options: {
    readonly recorder: Recorder;
    readonly clients: readonly ClusterClient[];
    readonly seed: string;
    readonly onAcknowledged: () => void;
  }) {
    this.#recorder = options.recorder;
    this.#clients = options.clients;
    this.#onAcknowledged = options.onAcknowledged;
    this.#clientLoops = Promise.all(
      options.clients.map((client, i) => this.#runClientLoop(client, new Random(`${options.seed}/client ${i}`))),
    );
    // `stop()` reports the error.
    this.#clientLoops.catch(() => undefined);
  }

  /** Waits for pending operations and closes the clients. Rejects if a client got an unexpected error. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#clientLoops;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #runClientLoop(client: ClusterClient, random: Random): Promise<void> {
    // As in Jepsen, a "process" is a logical client in the history, not an operating system process.
    let process = this.#allocateProcessId();
    let writeCount = 0;
    while (!this.#isStopping) {
      const group = this.#recorder.chooseGroup(random);
      writeCount += 1;
      const requestedAction = generateAction(group, random, `${process}.${writeCount}`);
      const run = (): Promise<Action> => executeAndTrack(client, group, requestedAction);
      const outcome = await this.#recorder.record(group, {
        process,
        requestedAction,
        run,
        classifyError,
      });
      if (outcome === 'ok' && isWrite(requestedAction)) this.#onAcknowledged();
      // A process in a history has only one operation in flight. An operation with an unknown outcome never finishes,
      // so the client continues as a new process.
      if (outcome === 'unknown') process = this.#allocateProcessId();
      await sleep(outcome === 'ok' ? random.int(0, THINK_TIME_MS_MAX) : ERROR_BACKOFF_MS);
    }
  }

  #allocateProcessId(): number {
    this.#lastProcessId += 1;
    return this.#lastProcessId;
  }
}

/** Reads all keys of a group in one scan, and records the scan in the history. */
export async function readGroup(
  recorder: Recorder,
  group: KeyGroup,
  client: ClusterClient,
  process: number,
): Promise<void> {
  const requestedAction = createScan(group);
  const run = (): Promise<Action> => executeAndTrack(client, group, requestedAction);
  await recorder.record(group, { process, requestedAction, run, classifyError });
}

/** Generates the next operation of a client. `value` must be unique in the history. */
function generateAction(group: KeyGroup, random: Random, value: string): Action {
  const key = at(group.keys, random.int(0, group.keys.length - 1));
  let roll = random.int(0, 99);
  for (const [kind, percent] of OPERATION_MIX) {
    roll -= percent;
    if (roll >= 0) continue;
    switch (kind) {
      case 'get':
        return { kind, key, value: undefined };
      case 'set':
        return { kind, key, value };
      case 'delete':
        return { kind, key, existed: undefined };
      case 'cas': {
        const expected = random.chance(CAS_ABSENT_PROBABILITY) ? undefined : group.lastValues.get(key);
        return { kind, key, expected, value, swapped: undefined };
      }
      default:
        return unreachable(kind);
    }
  }
  return createScan(group);
}

function createScan(group: KeyGroup): Action {
  return { kind: 'txn', steps: group.keys.map((key) => ({ kind: 'get', key, value: undefined })) };
}

/**
 * Runs an action, updates `group.lastValues` with the values that it read or wrote, and returns the action with its
 * results.
 */
async function executeAndTrack(client: ClusterClient, group: KeyGroup, requestedAction: Action): Promise<Action> {
  const completedAction = await execute(client, group, requestedAction);
  const steps = completedAction.kind === 'txn' ? completedAction.steps : [completedAction];
  for (const step of steps) {
    if (step.kind === 'delete') group.lastValues.set(step.key, undefined);
    else if (step.kind !== 'cas' || step.swapped === true) group.lastValues.set(step.key, step.value);
  }
  return completedAction;
}

async function execute(client: ClusterClient, group: KeyGroup, requestedAction: Action): Promise<Action> {
  switch (requestedAction.kind) {
    case 'get': {
      const bytes = await client.get(requestedAction.key);
      return { ...requestedAction, value: bytes === undefined ? undefined : decodeText(bytes) };
    }
    case 'set':
      await client.set(requestedAction.key, requestedAction.value);
      return requestedAction;
    case 'delete':
      return { ...requestedAction, existed: await client.delete(requestedAction.key) };
    case 'cas':
      return {
        ...requestedAction,
        swapped: await client.cas(requestedAction.key, requestedAction.expected, requestedAction.value),
      };
    case 'txn': {
      const keyValues = await client.scan(group.prefix);
      const valuesByKey = new Map(keyValues.map((keyValue) => [decodeText(keyValue.key), decodeText(keyValue.value)]));
      // Keys that do not belong to the group are included, so that the checker reports them.
      const keys = new Set([...group.keys, ...valuesByKey.keys()]);
      return {
        kind: 'txn',
        steps: [...keys].map((key): Step => ({ kind: 'get', key, value: valuesByKey.get(key) })),
      };
    }
    default:
      return unreachable(requestedAction);
  }
}

function isWrite(action: Action): boolean {
  return action.kind !== 'get' && action.kind !== 'txn';
}

/** Decodes UTF-8. Invalid bytes become a text that no client has written, so that the checker reports them. */
function decodeText(bytes: Uint8Array): string {
  return decodeUtf8(bytes) ?? `bytes ${Buffer.from(bytes).toString('hex')}`;
}

/** Every error code except `unknown` and `closed` guarantees that the operation had no effect. */
function classifyError(error: unknown): 'unknown' | 'fail' {
  if (!(error instanceof OxideError)) throw error;
  return error.code === 'unknown' || error.code === 'closed' ? 'unknown' : 'fail';
}
