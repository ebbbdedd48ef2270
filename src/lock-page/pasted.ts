/** Compiles pasted programs, for a page without modules. Each server compiles the text for itself. */
import { type RemoteClient, connect } from '../client/connect.ts';
import { isObject, valueAt } from '../lib/validate.ts';
import { CALLER } from '../sim/harness/globals.ts';
import { NotSimulated } from './not-simulated.ts';
import { WatchError, redisOn } from './redis.ts';
import { CHANCE } from '../sim/harness/fakes.ts';

/** The names that a text can use on a server. */
export interface ServerScope {
  readonly name: string;
  readonly client: RemoteClient;
  /** Reports a side effect that must happen only once, such as charging a card. */
  readonly once: (what: string) => Promise<void>;
  /** Reports a use of something that is not simulated, even if the text catches the error. */
  readonly refuse: (error: NotSimulated) => void;
}

/** Globals that are not simulated. Using one is an error that names it. */
const REAL =
  'fetch XMLHttpRequest WebSocket EventSource Request Response Worker BroadcastChannel MessageChannel importScripts postMessage indexedDB caches localStorage sessionStorage navigator location document window CompressionStream DecompressionStream';
/** Typical of code for the package `redis`, as opposed to `ioredis`. */
const NODE_REDIS =
  /\bcreateClient\b|\bWatchError\b|\b(?:EX|PX|NX|XX|GET|condition|expiration|keys|arguments)\s*:/;

/** Whether a text is written for the package `redis`. */
export function isForNodeRedis(text: string): boolean {
  return NODE_REDIS.test(text);
}

/** Compiles a text for a server. @returns a function that runs it, and returns its exports @throws SyntaxError */
export function compiled(text: string, server: ServerScope): () => Promise<unknown> {
  const scope = scopeOf(text, { ...server, client: delayed(server.client) });
  const newProgram = (async (): Promise<void> => undefined).constructor;
  // In a block, the text may redeclare these names.
  const body = `"use strict"; {\n${withoutModules(text)}\n}`;
  const program: unknown = newProgram(...Object.keys(scope), body);
  return async () => {
    if (typeof program !== 'function') return undefined;
    const exported: unknown = await Reflect.apply(program, undefined, Object.values(scope));
    return { ...asObject(exported), ...asObject(scope.module.exports) };
  };
}

/** The function that a text exports to be called: the default export, or the only one without arguments. */
export function mainOf(exported: unknown): (() => unknown) | undefined {
  const calls = Object.entries(asObject(exported)).flatMap(([name, call]: [string, unknown]) =>
    typeof call !== 'function' || call.length > 0 || /^class\b/.test(String(call))
      ? []
      : [{ isDefault: name === 'default', call: () => Reflect.apply(call, undefined, []) as unknown }],
  );
  const found = calls.find(({ isDefault }) => isDefault) ?? (calls.length === 1 ? calls[0] : undefined);
  return found?.call;
}

function asObject(value: unknown): object {
  if (typeof value === 'function') return { default: value };
  return typeof value === 'object' && value !== null ? value : {};
}

/** Calls of a client that write. */
const WRITES: ReadonlySet<unknown> = new Set(['set', 'cas', 'delete', 'operate', 'clear']);

/**
 * The same client, whose writes are sent a moment after the call. So a server can be paused between its last check of a clock or a signal
 * and its write, as in production.
 */
function delayed<T extends object>(client: T): T {
  let leaving: Promise<unknown> | undefined;
  return new Proxy(client, {
    get: (_, name): unknown => {
      const call: unknown = Reflect.get(client, name, client);
      if (typeof call !== 'function') return call;
      return (...args: readonly unknown[]): unknown => {
        const goOn = (): unknown => Reflect.apply(call, client, args);
        if (WRITES.has(name)) leaving = Promise.all([leaving, sleep(0)]);
        else if (name !== 'getText' && name !== 'get' && name !== 'query') return goOn();
        return leaving === undefined ? goOn() : leaving.then(goOn);
      };
    },
  });
}

/** Waits in the time of the calling process. */
export function sleep(ms: number, value?: unknown): Promise<unknown> {
  return new Promise((resolve) => void setTimeout(resolve, ms, value));
}

function scopeOf(text: string, { name, once, client, refuse }: ServerScope) {
  const notHere = (what: string): never => {
    const error = new NotSimulated(
      `${what} is not simulated: servers have the store, timers, Date, Math and crypto`,
    );
    refuse(error);
    throw error;
  };
  const addresses: string[] = [];
  const newRedis: NewRedis = (isNodeRedis, args) => {
    const address = addressIn(args);
    if (!addresses.includes(address)) addresses.push(address);
    const space = addresses[0] === address ? '' : `${address}/`;
    return redisOn(client, { isNodeRedis, refuse, space });
  };
  const redis = redisOn(client, { isNodeRedis: isForNodeRedis(text), refuse, space: '' });
  const modules = modulesOn(name, newRedis);
  const load = (from: string): unknown =>
    modules.get(from.replace('node:', '')) ?? notHere(`module "${from}"`);
  const real = REAL.split(' ').map((each) => [each, notSimulated(() => notHere(each))] as const);
  const process = { pid: name.charCodeAt(0), env: {}, argv: [], on: () => process, once: () => process };
  const module = { exports: {} };
  const own = { name, client, redis, once, sleep, process, crypto: modules.get('crypto'), Buffer, load };
  const scope = { ...Object.fromEntries(real), ...own, require: load, module, exports: module.exports };
  // Each server has global state of its own.
  const global = new Proxy<object>(scope, {
    get: (kept, key): unknown =>
      Reflect.has(kept, key) ? Reflect.get(kept, key) : Reflect.get(globalThis, key),
  });
  return { ...scope, globalThis: global, global, self: global };
}

/** Connects to the instance of Redis that the arguments name. */
type NewRedis = (isNodeRedis: boolean, args: readonly unknown[]) => object;

/** The address among the arguments of a client of Redis. */
function addressIn(args: readonly unknown[]): string {
  const parts = args.flatMap((arg): readonly unknown[] => {
    if (!isObject(arg)) return [arg];
    const socket = valueAt(arg, 'socket');
    return [arg['url'], arg['host'], arg['port'], valueAt(socket, 'host'), valueAt(socket, 'port')];
  });
  const texts = parts.filter((part) => typeof part === 'string');
  const port =
    parts.find((part) => typeof part === 'number') ?? /:(\d+)(?:\/|$)/.exec(texts.join())?.[1] ?? 6379;
  const host = /^(?:\w+:\/\/)?(?:[^@]*@)?([^:/]*)/.exec(texts.join())?.[1] ?? '';
  return `${host === '' || host === '127.0.0.1' ? 'localhost' : host}:${port}`;
}

function modulesOn(name: string, newRedis: NewRedis): ReadonlyMap<string, unknown> {
  // Browsers have no randomUUID() on pages without https.
  const chance = Object.entries(CHANCE).map(([each, draw]) => {
    const drawn = (...args: readonly unknown[]): unknown => {
      const env = CALLER.getStore();
      return env && draw(env, args, () => undefined, undefined);
    };
    return [each, drawn] as const;
  });
  const crypto = Object.fromEntries(chance);
  const Redis = Object.assign(
    function Redis(...args: readonly unknown[]) {
      return newRedis(false, args);
    },
    { WatchError },
  );
  Object.assign(Redis, { Redis, default: Redis });
  const createClient = (...args: readonly unknown[]): object => newRedis(true, args);
  const client = {
    connect: async (...args: Parameters<typeof connect>) => delayed(await connect(...args)),
  };
  const uuid = { v1: crypto['randomUUID'], v4: crypto['randomUUID'], v7: crypto['randomUUID'] };
  return new Map<string, unknown>([
    ['oxide-kv', client],
    ['oxide-kv/client', client],
    ['crypto', { ...crypto, webcrypto: crypto }],
    ['timers/promises', { setTimeout: sleep }],
    ['redis', { createClient, createClientPool: createClient, WatchError }],
    ['ioredis', Redis],
    ['uuid', uuid],
    ['nanoid', { nanoid: crypto['randomUUID'] }],
    ['os', { hostname: () => name }],
    ['util', { promisify }],
  ]);
}

function promisify(call: unknown): unknown {
  return function (this: unknown, ...args: readonly unknown[]): Promise<unknown> {
    return new Promise((resolve, reject) => {
      const callback = (error: unknown, value: unknown): void =>
        error === null || error === undefined ? resolve(value) : reject(error);
      if (typeof call === 'function') Reflect.apply(call, this, [...args, callback]);
    });
  };
}

/** Throws when it is used. `typeof` is allowed. */
function notSimulated(fail: () => never): object {
  return new Proxy(fail, { get: fail, construct: fail });
}

/** Replaces imports and exports of production code by declarations. */
function withoutModules(text: string): string {
  const exported: string[] = [];
  const plain = text
    .replaceAll(
      /(?<=^|;)[ \t]*import\s+(?:(?:\*\s+as\s+)?([\w$]+))?(?:\s*,\s*)?(?:\{([^}]*)\})?\s*from\s+(['"][^'"\n]+['"]);?/gm,
      (_, whole: string | undefined, parts: string | undefined, from: string) =>
        [whole, parts && `{${parts.replaceAll(/\s+as\s+/g, ': ')}}`]
          .filter((each) => each !== undefined)
          .map((names) => `const ${names} = load(${from});`)
          .join(' '),
    )
    .replaceAll(/(?<=^|;)[ \t]*import\s+(['"][^'"\n]+['"])/gm, 'load($1)')
    .replaceAll(/\bimport\s*\(/g, 'load(')
    .replaceAll(/^[ \t]*export\s*\{([^}]*)\};?/gm, (_, names: string) => {
      exported.push(...names.split(',').map((each) => each.trim().split(/\s+as\s+/)[0] ?? ''));
      return '';
    })
    .replaceAll(
      /^[ \t]*export\s+(default\s+)?((?:async\s+)?(?:function\*?|class|const|let|var)\s+)([\w$]+)/gm,
      (_, isDefault: string | undefined, kind: string, name: string) => {
        exported.push(isDefault === undefined ? name : `default: ${name}`);
        return `${kind}${name}`;
      },
    )
    .replaceAll(/^[ \t]*export\s+default\s/gm, () => {
      exported.push('default: exportedDefault');
      return 'const exportedDefault = ';
    });
  return exported.length === 0 ? plain : `${plain}\nreturn { ${exported.filter(Boolean).join(', ')} };`;
}
