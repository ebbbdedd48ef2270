/**
 * A model of a few clients and shards in one thread. The test chooses every step: which request takes effect next,
 * which response is lost, which client dies, which request arrives late, and which key expires. The clients run the
 * real code of src/client/sharding/two-phase.ts.
 */

import type { Clock } from '../../../src/client/clock.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import type { StoreConnection } from '../../../src/client/transaction.ts';
import type { Txn } from '../../../src/kv/operation.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { type ErrorCode, OxideError } from '../../../src/lib/errors.ts';
import { hash, identifyKeyValue, identifyResponse, formatJson, formatTxn } from './format.ts';
import { ModelShard } from './model-shard.ts';
import { type ObservedTransaction, isSerializable } from './serializable.ts';

/** The keys are assigned to the shards round-robin: with two shards, a and c are on shard 0. */
export const KEYS = ['a', 'b', 'c', 'd'];
const STEPS_MAX = 2000;

/**
 * An action is either a transaction or a sweep. A sweep garbage-collects the locks and coordinator records of dead
 * clients. In a transaction, writing undefined deletes the key, and a key whose value starts with `ttl` may expire.
 */
export type Action =
  | {
      readonly reads: readonly string[];
      readonly writes: readonly (readonly [key: string, value: string | undefined])[];
    }
  | 'sweep';

export class ProtocolViolation extends Error {}

interface Client {
  readonly name: string;
  isFinished: boolean;
  clockMs: number;
  coordinatorCount: number;
  /**
   * The sum of the hashes of all responses that the client has received. It identifies the client's state, whatever the
   * order in which concurrent responses arrived.
   */
  responseHash: number;
  currentTransaction: ObservedTransaction | undefined;
  unexpectedError: unknown;
}

/** A timer or a request that a client is waiting for. */
type PendingEvent =
  | { readonly kind: 'timer'; readonly client: Client; readonly resolve: () => void }
  | {
      readonly kind: 'read' | 'write';
      readonly client: Client;
      readonly shard: number;
      readonly txn: Txn;
      readonly resolve: (result: ReturnType<ModelShard['run']>) => void;
      readonly reject: (error: OxideError) => void;
    };
type PendingRequest = Extract<PendingEvent, { readonly kind: 'read' | 'write' }>;
type LateRequest = Pick<PendingRequest, 'shard' | 'txn'>;

/**
 * A possible next step of the model. `complete` fires a timer, or applies a request and delivers its response. `isLate`
 * means that the request is still in transit when its client times out or dies. `deliverLate` applies such a request.
 */
export type Transition =
  | { readonly kind: 'complete'; readonly pending: PendingEvent }
  | { readonly kind: 'times out' | 'dies'; readonly pending: PendingRequest; readonly isLate: boolean }
  | { readonly kind: 'deliverLate'; readonly lateRequest: LateRequest }
  | { readonly kind: 'expires'; readonly key: string };

export interface ModelOptions {
  readonly shardCount?: number;
  /** The maximum number of lost responses and client deaths. */
  readonly faultsMax?: number;
  readonly expiriesMax?: number;
  /**
   * The maximum number of attempts per transaction. If it is set, the clients' clocks also run faster, which keeps runs
   * short: a blocked client then aborts the blocking transaction after checking its state once, instead of three times.
   */
  readonly attemptsMax?: number;
  /** The protocol under test. */
  readonly Protocol?: typeof TwoPhaseCommit;
  /** Called before each transition is picked, with a function that hashes the current state. */
  readonly onState?: (hashState: () => number) => void;
}

export class Model {
  readonly shards: readonly ModelShard[];
  readonly history: ObservedTransaction[] = [];
  /** One function per step, which formats a description of that step. */
  readonly trace: (() => string)[] = [];
  readonly #options: ModelOptions;
  readonly #pick: (transitions: readonly Transition[]) => Transition;
  readonly #clients: Client[] = [];
  #pending: PendingEvent[] = [];
  readonly #lateRequests: LateRequest[] = [];
  #faultsLeft: number;
  #expiriesLeft: number;
  #step = 0;

  /** @param pick chooses one of the possible transitions at each step, and so determines the whole run */
  constructor(pick: (transitions: readonly Transition[]) => Transition, options: ModelOptions = {}) {
    const { shardCount = 2, faultsMax = 0, expiriesMax = 0 } = options;
    this.#pick = pick;
    this.#options = options;
    this.#faultsLeft = faultsMax;
    this.#expiriesLeft = expiriesMax;
    this.shards = Array.from({ length: shardCount }, () => new ModelShard());
  }

  /**
   * Runs a program for each client.
   *
   * @param setup a program that runs to its end before the clients start
   * @throws ProtocolViolation if the history is not strictly serializable
   */
  async run(programs: readonly (readonly Action[])[], setup: readonly Action[] = []): Promise<void> {
    await this.#runWithoutFaults('setup', setup);
    for (const [i, program] of programs.entries()) this.#startClient(`c${i + 1}`, program);
    await this.#runSteps(this.#pick);
    await this.#readAllKeys('final read');
    if (this.#lateRequests.length > 0) {
      for (const { shard, txn } of this.#lateRequests.splice(0)) {
        this.#apply('late request after the final read', shard, txn);
      }
      await this.#readAllKeys('read after late writes');
    }
    if (!isSerializable(this.history)) throw new ProtocolViolation('Not strictly serializable');
  }

  /** Checks that only user data is left after three sweeps. The first sweep may have to abort a transaction. */
  async checkNoGarbageRemains(): Promise<void> {
    await this.#runWithoutFaults('sweep', ['sweep', 'sweep', 'sweep']);
    for (const { keyValues } of this.shards) {
      for (const key of keyValues.keys()) {
        if (key.startsWith('\0')) {
          throw new ProtocolViolation(`An internal key remains after the sweeps: ${formatJson(key)}`);
        }
      }
    }
  }

  #findShard(key: string): number {
    return KEYS.indexOf(key) % this.shards.length;
  }

  #startClient(name: string, program: readonly Action[]): void {
    const client: Client = {
      name,
      isFinished: false,
      clockMs: 0,
      coordinatorCount: 0,
      responseHash: 0,
      currentTransaction: undefined,
      unexpectedError: undefined,
    };
    const { Protocol = TwoPhaseCommit, attemptsMax } = this.#options;
    const clock: Clock = {
      nowMs: () => (client.clockMs += attemptsMax === undefined ? 1200 : 3000),
      runSoon: (run) => void setImmediate(run),
      runEvery: (_ms, resolve, keepsProcessAlive = true) => {
        if (keepsProcessAlive) this.#pending.push({ kind: 'timer', client, resolve });
        return () => undefined;
      },
    };
    const store = new Protocol(new Map(this.shards.map((_, shard) => [shard, this.#createConnection(client, shard)])), {
      findShard: ({ start }) => this.#findShard(start),
      generateCoordinatorName: () => `${name}.${++client.coordinatorCount}`,
      clock,
      ...(attemptsMax && { attemptsMax }),
    });
    this.#clients.push(client);
    void this.#runProgram(client, store, program)
      .catch((error: unknown) => (client.unexpectedError = error))
      .finally(() => (client.isFinished = true));
  }

  async #runProgram(client: Client, store: TwoPhaseCommit, program: readonly Action[]): Promise<void> {
    for (const [i, action] of program.entries()) {
      if (action === 'sweep') {
        await store.sweep().catch(ignoreCodes('unavailable', 'unknown'));
        continue;
      }
      const observed: ObservedTransaction = {
        name: `${client.name}:${i + 1}`,
        startStep: Infinity,
        endStep: Infinity,
        reads: [],
        writes: [],
        isCommitted: false,
      };
      this.history.push(observed);
      client.currentTransaction = observed;
      try {
        await store.transact(async (tx) => {
          const reads: [string, string | undefined][] = [];
          Object.assign(observed, { reads, writes: action.writes });
          for (const key of action.reads) reads.push([key, await tx.getText(key)]);
          for (const [key, value] of action.writes) {
            if (value === undefined) tx.delete(key);
            else tx.set(key, value);
          }
        });
        this.#step += 1;
        Object.assign(observed, {
          isCommitted: true,
          startStep: Math.min(observed.startStep, this.#step),
          endStep: this.#step,
        });
      } catch (error) {
        ignoreCodes('unavailable', 'unknown', 'overloaded')(error);
        const hadNoEffect = error instanceof OxideError && error.code !== 'unknown';
        if (hadNoEffect) Object.assign(observed, { reads: [], writes: [] });
      }
      const describeOutcome = (): string =>
        `${observed.name} ${observed.isCommitted ? 'committed' : 'failed'}: read ${formatJson(observed.reads)} wrote ${formatJson(observed.writes)}`;
      this.trace.push(describeOutcome);
    }
  }

  #createConnection(client: Client, shard: number): StoreConnection {
    const send = (kind: 'read' | 'write', txn: { readonly kind: string }): Promise<ReturnType<ModelShard['run']>> => {
      if (!isTxn(txn)) throw new Error(`Expected a transaction, got ${txn.kind}`);
      return new Promise((resolve, reject) => this.#pending.push({ kind, client, shard, txn, resolve, reject }));
    };
    return { executeOperation: (txn) => send('write', txn), query: (txn) => send('read', txn) };
  }

  async #runSteps(pick: (transitions: readonly Transition[]) => Transition): Promise<void> {
    for (let step = 0; ; step++) {
      await new Promise((resolve) => void setImmediate(resolve));
      const failedClient = this.#clients.find(({ unexpectedError }) => unexpectedError !== undefined);
      if (failedClient !== undefined) throw failedClient.unexpectedError;
      if (this.#pending.length === 0) return;
      if (step > STEPS_MAX) throw new ProtocolViolation('The run does not terminate');
      if (pick === this.#pick) this.#options.onState?.(() => this.#hashState());
      this.#applyTransition(pick(this.#listTransitions()));
    }
  }

  #listTransitions(): readonly Transition[] {
    const transitions: Transition[] = this.#pending.map((pending) => ({ kind: 'complete', pending }));
    if (this.#faultsLeft > 0) {
      for (const pending of this.#pending) {
        if (pending.kind === 'timer') continue;
        for (const kind of ['times out', 'dies'] as const) {
          transitions.push({ kind, pending, isLate: false });
          if (pending.kind === 'write') transitions.push({ kind, pending, isLate: true });
        }
      }
    }
    for (const lateRequest of this.#lateRequests) transitions.push({ kind: 'deliverLate', lateRequest });
    if (this.#expiriesLeft > 0) {
      for (const key of KEYS) {
        if (at(this.shards, this.#findShard(key)).getText(key)?.startsWith('ttl') === true) {
          transitions.push({ kind: 'expires', key });
        }
      }
    }
    return transitions;
  }

  #applyTransition(transition: Transition): void {
    if (transition.kind === 'expires') return this.#expire(transition.key);
    if (transition.kind === 'deliverLate') {
      this.#lateRequests.splice(this.#lateRequests.indexOf(transition.lateRequest), 1);
      return void this.#apply('late request', transition.lateRequest.shard, transition.lateRequest.txn);
    }
    const { pending } = transition;
    const { client } = pending;
    this.#pending.splice(this.#pending.indexOf(pending), 1);
    if (pending.kind === 'timer') {
      this.#recordResponse(client, () => 'time');
      return pending.resolve();
    }
    if (client.currentTransaction?.startStep === Infinity) client.currentTransaction.startStep = ++this.#step;
    if (transition.kind === 'complete') {
      const result = this.#apply(client.name, pending.shard, pending.txn);
      this.#recordResponse(client, () => `${pending.shard}${pending.kind}${identifyResponse(result)}`);
      return pending.resolve(result);
    }
    this.#faultsLeft -= 1;
    if (transition.isLate) this.#lateRequests.push(pending);
    else this.#apply(`${client.name} ${transition.kind}`, pending.shard, pending.txn);
    if (transition.isLate) {
      this.trace.push(
        () => `${client.name} ${transition.kind}, and its request is still in transit: ${formatTxn(pending.txn)}`,
      );
    }
    this.#recordResponse(client, () => `${pending.shard}${pending.kind}${transition.kind}`);
    if (transition.kind === 'dies') this.#kill(client);
    else pending.reject(new OxideError(pending.kind === 'write' ? 'unknown' : 'unavailable', 'No answer'));
  }

  #recordResponse(client: Client, getResponseId: () => string): void {
    if (this.#options.onState !== undefined) {
      client.responseHash = (client.responseHash + (hash(0, getResponseId()) % 2 ** 52)) % 2 ** 52;
    }
  }

  /** Kills a client. The writes that it has sent may still arrive. */
  #kill(client: Client): void {
    client.isFinished = true;
    for (const other of this.#pending) {
      if (other.client === client && other.kind === 'write') this.#lateRequests.push(other);
    }
    this.#pending = this.#pending.filter((other) => other.client !== client);
  }

  #apply(actor: string, shard: number, txn: Txn): ReturnType<ModelShard['run']> {
    this.#step += 1;
    const result = at(this.shards, shard).run(txn);
    this.trace.push(() => `${actor}, shard ${shard} ${result.succeeded ? 'succeeded' : 'FAILED'}: ${formatTxn(txn)}`);
    return result;
  }

  /** Expires a key. In the history, the expiry may take effect at any time from now until a client observes it. */
  #expire(key: string): void {
    const shard = at(this.shards, this.#findShard(key));
    this.#expiriesLeft -= 1;
    this.#step += 1;
    const expiry = [key, defined(shard.getText(key), 'An expiring key')] as const;
    const writes = [[key, undefined]] as const;
    this.history.push({
      name: `${key} expires`,
      startStep: this.#step,
      endStep: Infinity,
      reads: [],
      writes,
      expiry,
      isCommitted: false,
    });
    shard.expire(key);
    this.trace.push(() => `${key} expires`);
  }

  /** Starts a new client that reads all keys, and runs it to its end. */
  #readAllKeys(clientName: string): Promise<void> {
    return this.#runWithoutFaults(clientName, [{ reads: KEYS, writes: [] }]);
  }

  async #runWithoutFaults(name: string, program: readonly Action[]): Promise<void> {
    this.#startClient(name, program);
    await this.#runSteps((transitions) => at(transitions, 0));
  }

  /**
   * Hashes the state, so that two runs with the same hash have the same possible continuations. A client's state is
   * determined by the responses that it has received. The hash includes the real-time order of the transactions, but
   * not their step numbers.
   */
  #hashState(): number {
    const order = this.history.flatMap(({ name, endStep }) =>
      this.history.flatMap((other) =>
        endStep < other.startStep && other.startStep < Infinity ? [`${name}<${other.name}`] : [],
      ),
    );
    return hash(
      0,
      formatJson([
        this.shards.map(({ keyValues, revision }) => [
          revision,
          [...keyValues.values()].map(identifyKeyValue).toSorted(),
        ]),
        this.#clients.map(({ responseHash, isFinished }) => [responseHash, isFinished]),
        this.#lateRequests.map(({ shard, txn }) => [shard, txn]),
        this.#faultsLeft,
        this.#expiriesLeft,
        order.toSorted(),
      ]),
    );
  }
}

function isTxn(request: { readonly kind: string }): request is Txn {
  return request.kind === 'txn';
}

function ignoreCodes(...codes: readonly ErrorCode[]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof OxideError) || !codes.includes(error.code)) throw error;
  };
}
