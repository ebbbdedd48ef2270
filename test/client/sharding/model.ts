/**
 * A model of a few clients and shards in one thread. The test chooses every step: whose request takes effect next, whose response
 * is lost, who dies, what arrives late, and which key expires. The clients run the real code of src/client/sharding/two-phase.ts.
 */
import type { Clock } from '../../../src/client/clock.ts';
import type { TransactionHost } from '../../../src/client/transaction.ts';
import { TwoPhaseCommit } from '../../../src/client/sharding/two-phase.ts';
import type { Txn } from '../../../src/kv/operation.ts';
import { at, defined } from '../../../src/lib/assert.ts';
import { type ErrorCode, OxideError } from '../../../src/lib/errors.ts';
import { ModelShard } from './model-shard.ts';
import { type ObservedTransaction, isSerializable } from './serializable.ts';
import { hash, identifyKeyValue, identifyResponse, formatJson, formatTxn } from './format.ts';

/** With two shards, the keys at even indexes are on the first. */
export const KEYS = ['a', 'b', 'c', 'd'];
const STEPS_MAX = 2000;

/**
 * A client runs either a transaction or a sweep. Writing undefined deletes a key, and values that start with `ttl` may expire.
 */
export type Action =
  | {
      readonly reads: readonly string[];
      readonly writes: readonly (readonly [key: string, value: string | undefined])[];
    }
  | 'sweep';

/** The protocol did something wrong. */
export class ProtocolViolation extends Error {}

interface Client {
  readonly name: string;
  isOver: boolean;
  ms: number;
  coordinators: number;
  /**
   * The sum of the hashes of all responses that the client has received. It identifies the client's state, whatever the order in
   * which concurrent responses arrived.
   */
  responseHash: number;
  current: ObservedTransaction | undefined;
  bug: unknown;
}

type Waiting =
  | { readonly kind: 'timer'; readonly client: Client; readonly resolve: () => void }
  | {
      readonly kind: 'read' | 'write';
      readonly client: Client;
      readonly shard: number;
      readonly txn: Txn;
      readonly resolve: (result: ReturnType<ModelShard['run']>) => void;
      readonly reject: (error: OxideError) => void;
    };
type Sent = Extract<Waiting, { readonly kind: 'read' | 'write' }>;
type Late = Pick<Sent, 'shard' | 'txn'>;

/** Something that could happen next. `isLate` means that the request is still in transit when its client gives up. */
export type Move =
  | { readonly kind: 'goes on'; readonly of: Waiting }
  | { readonly kind: 'hears nothing' | 'dies'; readonly of: Sent; readonly isLate: boolean }
  | { readonly kind: 'arrives'; readonly late: Late }
  | { readonly kind: 'expires'; readonly key: string };

export interface ModelOptions {
  readonly shards?: number;
  /** The maximum number of lost responses and client deaths. */
  readonly faults?: number;
  readonly expiries?: number;
  /**
   * Limits the attempts of a transaction. If it is set, a client aborts an undecided transaction at its first check instead of
   * its third.
   */
  readonly attemptsMax?: number;
  /** The protocol under test. */
  readonly Protocol?: typeof TwoPhaseCommit;
  /** Called with each state before the next move is picked. */
  readonly visit?: (state: () => number) => void;
}

export class Model {
  readonly shards: readonly ModelShard[];
  readonly history: ObservedTransaction[] = [];
  /** Describes what has happened, one line per step. */
  readonly trace: (() => string)[] = [];
  readonly #options: ModelOptions;
  readonly #pick: (moves: readonly Move[]) => Move;
  readonly #clients: Client[] = [];
  #waiting: Waiting[] = [];
  readonly #late: Late[] = [];
  #faults: number;
  #expiries: number;
  #step = 0;

  /** @param pick chooses one of the possible moves, and so determines the whole run */
  constructor(pick: (moves: readonly Move[]) => Move, options: ModelOptions = {}) {
    const { shards = 2, faults = 0, expiries = 0 } = options;
    this.#pick = pick;
    this.#options = options;
    this.#faults = faults;
    this.#expiries = expiries;
    this.shards = Array.from({ length: shards }, () => new ModelShard());
  }

  /**
   * Runs a program for each client.
   *
   * @param before a program that runs to its end before the clients start
   * @throws ProtocolViolation if the history is not strictly serializable
   */
  async run(programs: readonly (readonly Action[])[], before: readonly Action[] = []): Promise<void> {
    await this.#runWithoutFaults('before', before);
    for (const [i, program] of programs.entries()) this.#start(`c${i + 1}`, program);
    await this.#runSteps(this.#pick);
    await this.#readAllKeys('then');
    if (this.#late.length > 0) {
      for (const { shard, txn } of this.#late.splice(0)) this.#apply('much later', shard, txn);
      await this.#readAllKeys('at last');
    }
    if (!isSerializable(this.history)) throw new ProtocolViolation('Not strictly serializable');
  }

  /** Checks that only user data is left after three sweeps. The first sweep may have to abort a transaction. */
  async checkGarbage(): Promise<void> {
    await this.#runWithoutFaults('sweep', ['sweep', 'sweep', 'sweep']);
    for (const { rows } of this.shards)
      for (const key of rows.keys())
        if (key.startsWith('\0')) throw new ProtocolViolation(`Left over: ${formatJson(key)}`);
  }

  #findShard(key: string): number {
    return KEYS.indexOf(key) % this.shards.length;
  }

  #start(name: string, program: readonly Action[]): void {
    const client: Client = {
      name,
      isOver: false,
      ms: 0,
      coordinators: 0,
      responseHash: 0,
      current: undefined,
      bug: undefined,
    };
    const { Protocol = TwoPhaseCommit, attemptsMax } = this.#options;
    const clock: Clock = {
      nowMs: () => (client.ms += attemptsMax === undefined ? 1200 : 3000),
      runSoon: (run) => void setImmediate(run),
      runEvery: (_ms, resolve, holds = true) => {
        if (holds) this.#waiting.push({ kind: 'timer', client, resolve });
        return () => undefined;
      },
    };
    const store = new Protocol(
      new Map(this.shards.map((_, shard) => [shard, this.#createHost(client, shard)])),
      {
        findShard: ({ start }) => this.#findShard(start),
        generateName: () => `${name}.${++client.coordinators}`,
        clock,
        ...(attemptsMax && { attemptsMax }),
      },
    );
    this.#clients.push(client);
    void this.#runProgram(client, store, program)
      .catch((error: unknown) => (client.bug = error))
      .finally(() => (client.isOver = true));
  }

  async #runProgram(client: Client, store: TwoPhaseCommit, program: readonly Action[]): Promise<void> {
    for (const [i, action] of program.entries()) {
      if (action === 'sweep') {
        await store.sweep().catch(ignoreCodes('unavailable', 'unknown'));
        continue;
      }
      const seen: ObservedTransaction = {
        name: `${client.name}:${i + 1}`,
        begun: Infinity,
        ended: Infinity,
        reads: [],
        writes: [],
        isCertain: false,
      };
      this.history.push(seen);
      client.current = seen;
      try {
        await store.transact(async (tx) => {
          const reads: [string, string | undefined][] = [];
          Object.assign(seen, { reads, writes: action.writes });
          for (const key of action.reads) reads.push([key, await tx.getText(key)]);
          for (const [key, value] of action.writes) {
            if (value === undefined) tx.delete(key);
            else tx.set(key, value);
          }
        });
        this.#step += 1;
        Object.assign(seen, { isCertain: true, begun: Math.min(seen.begun, this.#step), ended: this.#step });
      } catch (error) {
        ignoreCodes('unavailable', 'unknown', 'overloaded')(error);
        const hasNotHappened = error instanceof OxideError && error.code !== 'unknown';
        if (hasNotHappened) Object.assign(seen, { reads: [], writes: [] });
      }
      const words = (): string =>
        `${seen.name} ${seen.isCertain ? 'done' : 'failed'}: read ${formatJson(seen.reads)} wrote ${formatJson(seen.writes)}`;
      this.trace.push(words);
    }
  }

  #createHost(client: Client, shard: number): TransactionHost {
    const send = (
      kind: 'read' | 'write',
      txn: { readonly kind: string },
    ): Promise<ReturnType<ModelShard['run']>> => {
      if (!isTxn(txn)) throw new Error(`A shard is asked for ${txn.kind}`);
      return new Promise((resolve, reject) =>
        this.#waiting.push({ kind, client, shard, txn, resolve, reject }),
      );
    };
    return { executeOperation: (txn) => send('write', txn), query: (txn) => send('read', txn) };
  }

  async #runSteps(pick: (moves: readonly Move[]) => Move): Promise<void> {
    for (let step = 0; ; step++) {
      await new Promise((resolve) => void setImmediate(resolve));
      const broken = this.#clients.find(({ bug }) => bug !== undefined);
      if (broken !== undefined) throw broken.bug;
      if (this.#waiting.length === 0) return;
      if (step > STEPS_MAX) throw new ProtocolViolation('Does not end');
      if (pick === this.#pick) this.#options.visit?.(() => this.#hashState());
      this.#move(pick(this.#listMoves()));
    }
  }

  /** Lists everything that could happen next. */
  #listMoves(): readonly Move[] {
    const moves: Move[] = this.#waiting.map((of) => ({ kind: 'goes on', of }));
    if (this.#faults > 0)
      for (const of of this.#waiting) {
        if (of.kind === 'timer') continue;
        for (const kind of ['hears nothing', 'dies'] as const) {
          moves.push({ kind, of, isLate: false });
          if (of.kind === 'write') moves.push({ kind, of, isLate: true });
        }
      }
    for (const late of this.#late) moves.push({ kind: 'arrives', late });
    if (this.#expiries > 0)
      for (const key of KEYS)
        if (at(this.shards, this.#findShard(key)).getText(key)?.startsWith('ttl') === true)
          moves.push({ kind: 'expires', key });
    return moves;
  }

  #move(move: Move): void {
    if (move.kind === 'expires') return this.#expire(move.key);
    if (move.kind === 'arrives') {
      this.#late.splice(this.#late.indexOf(move.late), 1);
      return void this.#apply('late', move.late.shard, move.late.txn);
    }
    const { of } = move;
    const { client } = of;
    this.#waiting.splice(this.#waiting.indexOf(of), 1);
    if (of.kind === 'timer') {
      this.#recordResponse(client, () => 'time');
      return of.resolve();
    }
    if (client.current?.begun === Infinity) client.current.begun = ++this.#step;
    if (move.kind === 'goes on') {
      const result = this.#apply(client.name, of.shard, of.txn);
      this.#recordResponse(client, () => `${of.shard}${of.kind}${identifyResponse(result)}`);
      return of.resolve(result);
    }
    this.#faults -= 1;
    if (move.isLate) this.#late.push(of);
    else this.#apply(`${client.name} ${move.kind}`, of.shard, of.txn);
    if (move.isLate)
      this.trace.push(() => `${client.name} ${move.kind}, and this is on its way: ${formatTxn(of.txn)}`);
    this.#recordResponse(client, () => `${of.shard}${of.kind}${move.kind}`);
    if (move.kind === 'dies') this.#kill(client);
    else of.reject(new OxideError(of.kind === 'write' ? 'unknown' : 'unavailable', 'No answer'));
  }

  #recordResponse(client: Client, what: () => string): void {
    if (this.#options.visit !== undefined)
      client.responseHash = (client.responseHash + (hash(0, what()) % 2 ** 52)) % 2 ** 52;
  }

  /** Kills a client. The writes that it has sent may still arrive. */
  #kill(client: Client): void {
    client.isOver = true;
    for (const other of this.#waiting)
      if (other.client === client && other.kind === 'write') this.#late.push(other);
    this.#waiting = this.#waiting.filter((other) => other.client !== client);
  }

  #apply(who: string, shard: number, txn: Txn): ReturnType<ModelShard['run']> {
    this.#step += 1;
    const result = at(this.shards, shard).run(txn);
    this.trace.push(() => `${who}, shard ${shard} ${result.succeeded ? 'yes' : 'NO'}: ${formatTxn(txn)}`);
    return result;
  }

  /** Expires a key. In the history, the expiry may take effect at any time from now until a client observes it. */
  #expire(key: string): void {
    const shard = at(this.shards, this.#findShard(key));
    this.#expiries -= 1;
    this.#step += 1;
    const expires = [key, defined(shard.getText(key), 'An expiring key')] as const;
    const writes = [[key, undefined]] as const;
    this.history.push({
      name: `${key} expires`,
      begun: this.#step,
      ended: Infinity,
      reads: [],
      writes,
      expires,
      isCertain: false,
    });
    shard.expire(key);
    this.trace.push(() => `${key} expires`);
  }

  /** Lets a new client read all keys. */
  #readAllKeys(when: string): Promise<void> {
    return this.#runWithoutFaults(when, [{ reads: KEYS, writes: [] }]);
  }

  async #runWithoutFaults(name: string, program: readonly Action[]): Promise<void> {
    this.#start(name, program);
    await this.#runSteps((moves) => at(moves, 0));
  }

  /**
   * Hashes the state, so that two runs with the same hash continue in the same ways. A client's state is determined by the
   * responses that it has received, and only the order of past transactions matters.
   */
  #hashState(): number {
    const order = this.history.flatMap(({ name, ended }) =>
      this.history.flatMap((other) =>
        ended < other.begun && other.begun < Infinity ? [`${name}<${other.name}`] : [],
      ),
    );
    return hash(
      0,
      formatJson([
        this.shards.map(({ rows, revision }) => [
          revision,
          [...rows.values()].map(identifyKeyValue).toSorted(),
        ]),
        this.#clients.map(({ responseHash, isOver }) => [responseHash, isOver]),
        this.#late.map(({ shard, txn }) => [shard, txn]),
        this.#faults,
        this.#expiries,
        order.toSorted(),
      ]),
    );
  }
}

function isTxn(asked: { readonly kind: string }): asked is Txn {
  return asked.kind === 'txn';
}

function ignoreCodes(...codes: readonly ErrorCode[]): (error: unknown) => void {
  return (error) => {
    if (!(error instanceof OxideError) || !codes.includes(error.code)) throw error;
  };
}
