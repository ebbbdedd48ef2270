/** Clients of Redis with the interfaces of `ioredis` and `redis`, on this store: `redis.set('lock', me, 'PX', 10_000, 'NX')`. */
import type { RemoteClient } from '../client/connect.ts';
import { StoreClient } from '../client/store-client.ts';
import { type Attempt, type View, snapshotOf, transact } from '../client/transaction.ts';
import { Turns } from '../client/key-queue.ts';
import { ALL_ROWS, leaseFor, putOf } from '../kv/operation.ts';
import { assert } from '../lib/assert.ts';
import { displayText, isBytes, latin1OfText } from '../lib/bytes.ts';
import { keyOnly } from '../lib/key-range.ts';
import { isObject, valueAt } from '../lib/validate.ts';
import { type LuaValue, isStatus, luaProgram, textOfLua } from './lua.ts';
import { NotSimulated } from './not-simulated.ts';
import { COMMANDS, type Reply, integerOf, renamed, setWordsOf } from './redis-commands.ts';

/** The name of a script in Redis. */
const HASH = /^[\da-f]{40}$/i;

type Method = (...args: readonly unknown[]) => unknown;

/** A watched key has changed. The package `redis` throws this, where `ioredis` returns null. */
export class WatchError extends Error {
  constructor() {
    super('One (or more) of the watched keys has been changed');
  }
}

export interface RedisOptions {
  /** Whether to behave like the package `redis` instead of `ioredis`. */
  readonly isNodeRedis: boolean;
  /** A prefix for its keys: each instance of Redis has its own. */
  readonly space: string;
  /** Reports an unsupported command, even if the text catches the error. */
  readonly refuse: (error: NotSimulated) => void;
}

/** A connection, with watched keys and scripts of its own. An unsupported command is an error that names it. */
export function redisOn(client: RemoteClient, options: RedisOptions): object {
  assert(client instanceof StoreClient, 'Redis is simulated on one cluster');
  const connection = new Connection(client, options);
  const another = (): object => redisOn(client, options);
  const onAnother = (run: unknown): unknown =>
    typeof run === 'function' ? Reflect.apply(run, undefined, [another()]) : undefined;
  const itself = (): object => redis;
  const around = { on: itself, once: itself, off: itself, connect: async () => redis, duplicate: another };
  const isolated = { executeisolated: onAnother, execute: onAnother };
  const methods = new Map<string, unknown>(Object.entries({ ...connection.methods, ...around, ...isolated }));
  const redis: object = new Proxy(methods, {
    get: (_, name): unknown => {
      if (typeof name === 'symbol' || name === 'then') return undefined;
      const own = methods.get(name.toLowerCase()) ?? connection.scripted.get(name);
      return (
        own ?? ((...args: readonly unknown[]) => connection.answer(args, () => connection.run(name, args)))
      );
    },
  });
  return redis;
}

class Connection {
  /** Commands that the text has defined by a script. */
  readonly scripted: Map<string, Method> = new Map();
  readonly #store: StoreClient;
  readonly #options: RedisOptions;
  readonly #turns: Turns = new Turns();
  /** The revision that had written each watched key; 0 for none. */
  #watched: ReadonlyMap<string, number> = new Map();

  constructor(store: StoreClient, options: RedisOptions) {
    this.#store = store;
    this.#options = options;
  }

  /** All methods that are no plain commands, by their names in lower case. */
  get methods(): Readonly<Record<string, unknown>> {
    const method =
      (run: (args: readonly unknown[]) => Promise<unknown>): Method =>
      (...args) =>
        this.answer(args, () => run(args));
    return {
      isopen: true,
      isready: true,
      status: 'ready',
      quit: done,
      disconnect: done,
      close: done,
      destroy: done,
      ping: done,
      call: method(([name, ...args]) => this.run(String(name), args)),
      sendcommand: method(([words]) => {
        const [name, ...args] = Array.isArray(words) ? words : [];
        return this.run(String(name), args);
      }),
      watch: method((names) => this.#watch(this.#argsOf('watch', names))),
      unwatch: method(async () => this.#unwatch()),
      multi: (commands: unknown) => this.#queue(true, commands),
      pipeline: (commands: unknown) => this.#queue(false, commands),
      eval: method(([script, ...args]) => this.#evaluate(String(script), args)),
      // SCRIPT LOAD returns the text instead of a hash, so every connection knows the script.
      evalsha: method(async ([sha, ...args]) => {
        if (HASH.test(String(sha))) throw new Error('NOSCRIPT No matching script. Please use EVAL.');
        return this.#evaluate(String(sha), args);
      }),
      script: method(async ([word, text]) => {
        if (/^load$/i.test(String(word))) return String(text);
        throw new NotSimulated(`SCRIPT ${String(word)} of Redis is not simulated`);
      }),
      scriptload: method(async ([text]) => String(text)),
      definecommand: (name: unknown, how: unknown) => {
        const count = valueAt(how, 'numberOfKeys');
        const script = String(valueAt(how, 'lua'));
        const run = method((args) => this.#evaluate(script, count === undefined ? args : [count, ...args]));
        this.scripted.set(String(name), run);
      },
    };
  }

  /** Passes the answer to the callback in the last argument. Without one, returns a promise. */
  answer(args: readonly unknown[], ask: () => Promise<unknown>): unknown {
    const answer = ask().catch((error: unknown) => {
      if (error instanceof NotSimulated) this.#options.refuse(error);
      throw error;
    });
    const last = args.at(-1);
    if (typeof last !== 'function') return answer;
    const settle = (...results: readonly unknown[]): void => void Reflect.apply(last, undefined, results);
    answer.then(
      (reply) => settle(null, reply),
      (error: unknown) => settle(error),
    );
    return undefined;
  }

  /** Carries out one command, in a single request if the store has an equivalent. */
  async run(name: string, given: readonly unknown[]): Promise<Reply> {
    const command = name.toLowerCase();
    const args = this.#argsOf(command, given);
    const [key = '', value = '', ...words] = args;
    if (command === 'get') return (await this.#store.getText(key)) ?? null;
    if (command === 'mget') return Promise.all(wordsOf(given).map((each) => this.run('get', [each])));
    if (command === 'setnx') return (await this.run('set', [...given.slice(0, 2), 'NX'])) === null ? 0 : 1;
    if (command === 'pttl') return this.#ttlMs(key);
    if (command === 'ttl') {
      const ms = await this.#ttlMs(key);
      return ms < 0 ? ms : Math.ceil(ms / 1000);
    }
    if (command === 'del' && args.length === 1) return Number(await this.#store.delete(key));
    if (command === 'expire' && words.length === 0) return this.#expire(key, 1000 * integerOf(value));
    if (command === 'pexpire' && words.length === 0) return this.#expire(key, integerOf(value));
    if (command === 'set') {
      const { ttlMs, condition, ...others } = setWordsOf(words);
      const options = ttlMs === undefined ? {} : { ttlMs };
      if (Object.keys(others).length === 0 && condition !== 'XX') {
        if (condition === undefined) await this.#store.set(key, value, options);
        else if (!(await this.#store.cas(key, undefined, value, options))) return null;
        return 'OK';
      }
    }
    const run = commandOf(command);
    return this.#atomically((keys) => run(keys, args));
  }

  #argsOf(command: string, given: readonly unknown[]): readonly string[] {
    return renamed(command, wordsOf(given), (key) => `${this.#options.space}${key}`);
  }

  /** The remaining time; -1 for a key that does not expire, -2 for no key. */
  async #ttlMs(key: string): Promise<number> {
    const found = await this.#store.query({ kind: 'row', key: latin1OfText(key) });
    const id = found.kind === 'row' ? found.row?.lease : undefined;
    if (id === undefined || id === 0n) return id === undefined ? -2 : -1;
    const left = await this.#store.query({ kind: 'leaseTimeToLive', id, keys: false });
    return left.kind === 'leaseTimeToLive' ? Math.round(left.lease?.remainingMs ?? 0) : 0;
  }

  async #expire(key: string, ms: number): Promise<Reply> {
    if (ms <= 0) return Number(await this.#store.delete(key));
    const put = { ...putOf(latin1OfText(key), '', leaseFor(ms)), ignoreValue: true };
    return (await this.#store.operate(put)).kind === 'put' ? 1 : 0;
  }

  async #atomically<T>(run: (keys: Attempt) => Promise<T>, view?: (attempt: number) => View): Promise<T> {
    const options = { clock: this.#store.clock, turns: this.#turns };
    return (await transact(view ?? (() => this.#snapshot()), run, options)).value;
  }

  /** Reads each key once, so that a script gets the same value each time. */
  #snapshot(): View {
    const view = snapshotOf({
      operate: (operation) => this.#store.operate(operation),
      // The limit marks reads of scripts, as opposed to reads of the program.
      query: (query) => this.#store.query(query.kind === 'range' ? { ...query, limit: 1 } : query),
    });
    const known = new Map<string, ReturnType<View['read']>>();
    const read: View['read'] = (range) => {
      const rows = known.get(range.start) ?? view.read(range);
      known.set(range.start, rows);
      return rows;
    };
    return { ...view, read };
  }

  async #watch(names: readonly string[]): Promise<Reply> {
    const watched = new Map(this.#watched);
    for (const name of names) {
      const key = latin1OfText(name);
      const result = await this.#store.query({ ...ALL_ROWS, range: keyOnly(key), keysOnly: true });
      if (result.kind === 'range') watched.set(key, result.rows[0]?.modRevision ?? 0);
    }
    this.#watched = watched;
    return 'OK';
  }

  #unwatch(): Reply {
    this.#watched = new Map();
    return 'OK';
  }

  /** Queues commands until `exec()`. @param first a list of commands, as `ioredis` accepts it */
  #queue(isAtomicByDefault: boolean, first: unknown): object {
    const queued: (readonly [name: string, args: readonly unknown[]])[] = [];
    for (const command of Array.isArray(first) ? first : []) {
      const [name, ...args] = Array.isArray(command) ? command : [command];
      queued.push([String(name), args]);
    }
    const exec = async (isAtomic: boolean): Promise<unknown> => {
      const replies = isAtomic ? await this.#execute(queued) : await this.#inTurn(queued);
      if (this.#options.isNodeRedis && replies === null) throw new WatchError();
      return this.#options.isNodeRedis ? replies : (replies?.map((reply) => [null, reply]) ?? null);
    };
    const chain: object = new Proxy(queued, {
      get: (_, name): unknown => {
        if (typeof name === 'symbol' || name === 'then') return undefined;
        const isPipeline = /^execaspipeline/i.test(name);
        if (isPipeline || /^exec(?:typed)?$/i.test(name))
          return (...args: readonly unknown[]) =>
            this.answer(args, () => exec(isAtomicByDefault && !isPipeline));
        if (name === 'discard') return () => this.#unwatch();
        return (...args: readonly unknown[]) => {
          queued.push([name, args]);
          return chain;
        };
      },
    });
    return chain;
  }

  async #inTurn(queued: readonly (readonly [string, readonly unknown[]])[]): Promise<readonly Reply[]> {
    const replies: Reply[] = [];
    for (const [name, args] of queued) replies.push(await this.run(name, args));
    return replies;
  }

  /** @returns null if a watched key has changed */
  async #execute(
    queued: readonly (readonly [string, readonly unknown[]])[],
  ): Promise<readonly Reply[] | null> {
    const watched = this.#watched;
    this.#unwatch();
    const commands = queued.map(([name, args]) => {
      const command = name.toLowerCase();
      return [commandOf(command), this.#argsOf(command, args)] as const;
    });
    const hasChanged = async (keys: Attempt): Promise<boolean> => {
      const revisions = await Promise.all(Array.from(watched.keys(), (key) => keys.revisionOf(key)));
      return Array.from(watched.values()).some((revision, i) => revision !== revisions[i]);
    };
    let isAgain = false;
    const view = (attempt: number): View => {
      isAgain = attempt > 1;
      const store = this.#snapshot();
      return {
        ...store,
        commit: (footprint) =>
          store.commit({ ...footprint, reads: new Map([...footprint.reads, ...watched]) }),
      };
    };
    return this.#atomically(async (keys) => {
      // After a conflict, which may concern a watched key.
      if (isAgain && (await hasChanged(keys))) return null;
      const replies: Reply[] = [];
      for (const [run, args] of commands) replies.push(await run(keys, args));
      return replies;
    }, view);
  }

  /** @param given `{ keys, arguments }`, or the number of keys and then all of both */
  async #evaluate(script: string, given: readonly unknown[]): Promise<Reply> {
    const [first, ...others] = given;
    const all = wordsOf(others);
    const count = Number(first);
    const named = isObject(first);
    const keyNames = (named ? wordsOf([valueAt(first, 'keys')]) : all.slice(0, count)).map(
      (key) => `${this.#options.space}${key}`,
    );
    const args = named ? wordsOf([valueAt(first, 'arguments')]) : all.slice(count);
    const program = luaProgram(script);
    return this.#atomically(async (keys) => {
      const call = async (name: LuaValue, ...words: readonly LuaValue[]): Promise<LuaValue> =>
        luaOf(await commandOf(textOfLua(name).toLowerCase())(keys, words.map(textOfLua)));
      const globals = {
        KEYS: keyNames,
        ARGV: args,
        'redis.call': call,
        'redis.pcall': call,
        'redis.error_reply': fail,
        'redis.status_reply': (ok: LuaValue) => ({ ok: textOfLua(ok) }),
      };
      return replyOf(await program(new Map<string, LuaValue>(Object.entries(globals))));
    });
  }
}

async function done(): Promise<string> {
  return 'OK';
}

/** Scripts return errors, and clients throw them. */
function fail(message: LuaValue): never {
  throw new Error(textOfLua(message));
}

function commandOf(name: string): (typeof COMMANDS)[string] {
  const command = Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined;
  if (command !== undefined) return command;
  throw new NotSimulated(`The command ${name.toUpperCase()} of Redis is not simulated`);
}

/** Null is false in scripts, and "OK" a table. */
function luaOf(reply: Reply): LuaValue {
  if (reply === null) return false;
  if (reply === 'OK') return { ok: reply };
  return typeof reply === 'object' ? reply.map(luaOf) : reply;
}

function replyOf(value: LuaValue): Reply {
  if (value === undefined || value === false || typeof value === 'function') return null;
  if (value === true) return 1;
  if (typeof value === 'number') return Math.trunc(value);
  if (typeof value === 'string') return value;
  return isStatus(value) ? value.ok : value.map(replyOf);
}

/** An argument as it is sent to Redis. */
function wordOf(value: unknown): string {
  if (isBytes(value)) return displayText(value);
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'bigint' || typeof value === 'boolean') return `${value}`;
  throw new TypeError(`Redis takes text and numbers, not a value of type ${typeof value}`);
}

/** All arguments as words: options such as `{ NX: true, PX: 10000 }` become `NX PX 10000`. */
function wordsOf(args: readonly unknown[]): readonly string[] {
  return args.flatMap((each): readonly string[] => {
    if (Array.isArray(each)) return wordsOf(each);
    if (each === undefined || each === null || typeof each === 'function') return [];
    if (!isObject(each) || isBytes(each)) return [wordOf(each)];
    return Object.entries(each).flatMap(([name, given]) => {
      if (given === undefined || given === null || given === false) return [];
      if (given === true) return [name];
      // The options of the package `redis` since version 5.
      if (name === 'condition' || (name === 'expiration' && typeof given === 'string'))
        return [wordOf(given)];
      if (name === 'expiration') return wordsOf([valueAt(given, 'type'), valueAt(given, 'value')]);
      return [name, wordOf(given)];
    });
  });
}
