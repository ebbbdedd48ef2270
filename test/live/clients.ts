/** Clients that run random operations on shared keys, and record them in a history. */
import type { ClusterClient } from '../../src/client/api.ts';
import { at, unreachable } from '../../src/lib/assert.ts';
import { decodeUtf8 } from '../../src/lib/bytes.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import type { Action, Step } from '../../src/sim/linearizability/history.ts';
import type { Group, Recorder } from './recorder.ts';

/** The longest pause between two operations of a client. Without pauses, the clients would starve the nodes of CPU. */
const THINK_MS_MAX = 8;
/** The pause after an operation that did not succeed. */
const PAUSE_MS = 20;
/** The share of compare-and-set operations that expect an absent key. */
const CAS_ABSENT = 0.2;

/** The percentage of each kind of operation. The rest are scans. */
const MIX: readonly (readonly ['get' | 'set' | 'cas' | 'delete', number])[] = [
  ['get', 35],
  ['set', 25],
  ['cas', 20],
  ['delete', 10],
];

/** Runs one loop for each client, with one operation at a time. */
export class HistoryClients {
  readonly #recorder: Recorder;
  readonly #clients: readonly ClusterClient[];
  readonly #acknowledged: () => void;
  readonly #running: Promise<unknown>;
  #processCount = 0;
  #isStopping = false;

  /**
   * Starts the loops at once, and takes ownership of the clients.
   *
   * @param acknowledged is called after each successful write
   */
  constructor(options: {
    readonly recorder: Recorder;
    readonly clients: readonly ClusterClient[];
    readonly seed: string;
    readonly acknowledged: () => void;
  }) {
    this.#recorder = options.recorder;
    this.#clients = options.clients;
    this.#acknowledged = options.acknowledged;
    this.#running = Promise.all(
      options.clients.map((client, i) => this.#work(client, new Random(`${options.seed}/client ${i}`))),
    );
    // `stop()` reports the error.
    this.#running.catch(() => undefined);
  }

  /** Waits for pending operations and closes the clients. Rejects if a client got an unexpected error. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    await this.#running;
    await Promise.all(this.#clients.map((client) => client.close()));
  }

  async #work(client: ClusterClient, random: Random): Promise<void> {
    let process = this.#newProcess();
    let writeCount = 0;
    while (!this.#isStopping) {
      const group = this.#recorder.choose(random);
      writeCount += 1;
      const requestedAction = generateAction(group, random, `${process}.${writeCount}`);
      const run = (): Promise<Action> => perform(client, group, requestedAction);
      const outcome = await this.#recorder.record(group, {
        process,
        asked: requestedAction,
        run,
        classifyError,
      });
      if (outcome === 'ok' && isWrite(requestedAction)) this.#acknowledged();
      // A process in a history has one operation at a time. This one never finished, so the client continues as a new process.
      if (outcome === 'unknown') process = this.#newProcess();
      await sleep(outcome === 'ok' ? random.int(0, THINK_MS_MAX) : PAUSE_MS);
    }
  }

  #newProcess(): number {
    this.#processCount += 1;
    return this.#processCount;
  }
}

/** Reads all keys of a group at once, as an operation of the history. */
export async function readGroup(
  recorder: Recorder,
  group: Group,
  client: ClusterClient,
  process: number,
): Promise<void> {
  const requestedAction = createScan(group);
  const run = (): Promise<Action> => perform(client, group, requestedAction);
  await recorder.record(group, { process, asked: requestedAction, run, classifyError });
}

/** Generates the next operation of a client. `value` must be unique in the history. */
function generateAction(group: Group, random: Random, value: string): Action {
  const key = at(group.keys, random.int(0, group.keys.length - 1));
  let number = random.int(0, 99);
  for (const [kind, share] of MIX) {
    number -= share;
    if (number >= 0) continue;
    switch (kind) {
      case 'get':
        return { kind, key, value: undefined };
      case 'set':
        return { kind, key, value };
      case 'delete':
        return { kind, key, existed: undefined };
      case 'cas': {
        const expected = random.chance(CAS_ABSENT) ? undefined : group.seen.get(key);
        return { kind, key, expected, value, swapped: undefined };
      }
      default:
        return unreachable(kind);
    }
  }
  return createScan(group);
}

function createScan(group: Group): Action {
  return { kind: 'txn', steps: group.keys.map((key) => ({ kind: 'get', key, value: undefined })) };
}

/** Runs an action, and returns it with its results. */
async function perform(client: ClusterClient, group: Group, requestedAction: Action): Promise<Action> {
  const done = await execute(client, group, requestedAction);
  const steps = done.kind === 'txn' ? done.steps : [done];
  for (const step of steps) {
    if (step.kind === 'delete') group.seen.set(step.key, undefined);
    else if (step.kind !== 'cas' || step.swapped === true) group.seen.set(step.key, step.value);
  }
  return done;
}

async function execute(client: ClusterClient, group: Group, requestedAction: Action): Promise<Action> {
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
      const rows = await client.scan(group.prefix);
      const found = new Map(rows.map((row) => [decodeText(row.key), decodeText(row.value)]));
      // Unexpected keys go to the checker as well.
      const keys = new Set([...group.keys, ...found.keys()]);
      return {
        kind: 'txn',
        steps: [...keys].map((key): Step => ({ kind: 'get', key, value: found.get(key) })),
      };
    }
    default:
      return unreachable(requestedAction);
  }
}

function isWrite(action: Action): boolean {
  return action.kind !== 'get' && action.kind !== 'txn';
}

/** No client writes invalid UTF-8, so the checker will report such a value. */
function decodeText(bytes: Uint8Array): string {
  return decodeUtf8(bytes) ?? `bytes ${Buffer.from(bytes).toString('hex')}`;
}

/** Every error code except `unknown` and `closed` guarantees that the operation had no effect. */
function classifyError(error: unknown): 'unknown' | 'fail' {
  if (!(error instanceof OxideError)) throw error;
  return error.code === 'unknown' || error.code === 'closed' ? 'unknown' : 'fail';
}

function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}
