/**
 * Replaces the clocks, timers and random numbers of Node.js, its console and its `process`. Each replacement checks its caller: code of a
 * simulated process gets virtual time, and all other code, such as the test runner, the original function.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import nodeCrypto from 'node:crypto';
import { syncBuiltinESMExports } from 'node:module';
import timers from 'node:timers';
import timersPromises from 'node:timers/promises';
import { types } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import {
  RANDOM_FAKES,
  CONSOLE,
  type ProcessEnvironment,
  type Fake,
  type Fakes,
  TEMPORAL_NOW,
  hrtime,
  uptime,
} from './fakes.ts';
import { PERFORMANCE } from './timeline.ts';
import { PROMISES, SCHEDULER, TIMERS, abortAfter, findTimer } from './timers.ts';

/** The environment of the running code, or undefined if that code is not simulated. */
export const CALLER: AsyncLocalStorage<ProcessEnvironment> = new AsyncLocalStorage<ProcessEnvironment>();

const UNCAUGHT_EVENTS: ReadonlySet<unknown> = new Set(['unhandledRejection', 'uncaughtException']);
const LISTENER_METHODS = ['on', 'once', 'addListener', 'prependListener', 'prependOnceListener'];

interface Replacement {
  readonly owner: object;
  readonly name: string;
  readonly was: PropertyDescriptor | undefined;
}

/** The replacements that are installed, oldest first. `userCount` counts the simulations that need them. */
const replacements: Replacement[] = [];
const installedFakes: WeakSet<object> = new WeakSet();
let userCount = 0;

function put(owner: object, name: string, descriptor: PropertyDescriptor): void {
  const original = Object.getOwnPropertyDescriptor(owner, name);
  replacements.push({ owner, name, was: original });
  const { enumerable = true } = original ?? {};
  Object.defineProperty(owner, name, { enumerable, configurable: true, ...descriptor });
}

function replaceValue(owner: object, name: string, value: object): void {
  put(owner, name, { value, writable: true });
}

/** Replaces `owner[name]` for simulated callers. All others still get the real function. */
function replace(owner: object, name: string, simulated: Fake): void {
  const real: unknown = Reflect.get(owner, name);
  if (typeof real !== 'function' || installedFakes.has(real)) return;
  // A property that cannot be replaced is skipped. Node.js implements it by calling another function, which is replaced.
  if (Object.getOwnPropertyDescriptor(owner, name)?.configurable === false) return;
  const fake = function (this: unknown, ...args: unknown[]): unknown {
    const env = CALLER.getStore();
    const callReal = (...given: readonly unknown[]): unknown => Reflect.apply(real, this, given);
    return env === undefined ? callReal(...args) : simulated(env, args, callReal, this);
  };
  // The properties of the function are copied, because `promisify` needs them.
  Object.defineProperties(fake, Object.getOwnPropertyDescriptors(real));
  installedFakes.add(fake);
  replaceValue(owner, name, fake);
}

function replaceAll(owner: unknown, fakes: Fakes): void {
  // Not every realm has all of these objects.
  if (typeof owner !== 'object' && typeof owner !== 'function') return;
  for (const [name, simulated] of Object.entries(fakes)) replace(owner ?? {}, name, simulated);
}

function replaceClearFunctions(owner: object): void {
  for (const name of ['clearTimeout', 'clearInterval', 'clearImmediate']) {
    const real: unknown = Reflect.get(owner, name);
    if (typeof real !== 'function' || installedFakes.has(real)) continue;
    const clear = (given: unknown): void =>
      void (findTimer(given, CALLER.getStore())?.close() ?? Reflect.apply(real, undefined, [given]));
    installedFakes.add(clear);
    replaceValue(owner, name, clear);
  }
}

/** Returns the arguments for the real `Date`. A simulated caller that passes none gets the time of its own wall clock. */
function resolveDateArguments(args: readonly unknown[]): readonly unknown[] {
  const env = args.length === 0 ? CALLER.getStore() : undefined;
  return env === undefined ? args : [env.wallMs()];
}

function replaceDate(realm: object): void {
  const real: unknown = Reflect.get(realm, 'Date');
  if (typeof real !== 'function' || installedFakes.has(real)) return;
  replaceAll(real, { now: (env) => env.wallMs() });
  const date = new Proxy(real, {
    construct: (target, args, newTarget): object =>
      Reflect.construct(target, resolveDateArguments(args), newTarget),
    apply: (target) => String(Reflect.construct(target, resolveDateArguments([]))),
  });
  installedFakes.add(date);
  replaceValue(realm, 'Date', date);
  replaceValue(Reflect.get(real, 'prototype'), 'constructor', date);
}

/** Replaces a property for simulated readers. */
function replaceProperty(
  owner: object,
  name: string,
  simulated: (env: ProcessEnvironment, real: () => unknown) => unknown,
): void {
  const original = Object.getOwnPropertyDescriptor(owner, name);
  if (original === undefined) return;
  const get: unknown = Reflect.get(original, 'get');
  if (typeof get === 'function' && installedFakes.has(get)) return;
  const fake = function (this: unknown): unknown {
    const env = CALLER.getStore();
    const real = (): unknown => (typeof get === 'function' ? Reflect.apply(get, this, []) : original.value);
    return env === undefined ? real() : simulated(env, real);
  };
  installedFakes.add(fake);
  put(owner, name, { get: fake });
}

/** Makes `Intl.DateTimeFormat` use the simulated time when it is given no date. */
function replaceFormats({ prototype }: typeof Intl.DateTimeFormat): void {
  replaceAll(prototype, { formatToParts: (env, [date], real) => real(date ?? env.wallMs()) });
  replaceProperty(prototype, 'format', (env, real) => {
    const format = real();
    return (date: unknown = env.wallMs()): unknown =>
      typeof format === 'function' ? Reflect.apply(format, undefined, [date]) : undefined;
  });
}

/** Gives responses a `Date` header in virtual time. Node.js would take it from a clock of its own. */
const writeHead: Fake = (env, args, real, response) => {
  if (response instanceof Object && Reflect.get(response, 'sendDate') === true) {
    const call = (method: string, ...of: readonly string[]): unknown =>
      Reflect.apply(Reflect.get(response, method), response, of);
    if (call('hasHeader', 'date') === false) call('setHeader', 'Date', new Date(env.wallMs()).toUTCString());
  }
  return real(...args);
};

/** Vitest keeps timers of its own for functions such as `vi.waitFor()`. */
function findVitestTimers(): unknown {
  const symbol = Object.getOwnPropertySymbols(globalThis).find(
    ({ description }) => description === 'vitest:SAFE_TIMERS',
  );
  return symbol && Reflect.get(globalThis, symbol);
}

function replaceEverything(realm: object): void {
  const kept = findVitestTimers();
  for (const owner of [globalThis, realm, timers, ...(isObject(kept) ? [kept] : [])]) {
    replaceAll(owner, TIMERS);
    replaceClearFunctions(owner);
  }
  for (const owner of [globalThis, realm]) {
    const of = (name: string): unknown => Reflect.get(owner, name);
    replaceAll(of('AbortSignal'), { timeout: abortAfter });
    replaceAll(of('Math'), { random: (env) => env.random.ratio() });
    replaceAll(of('performance'), PERFORMANCE);
    replaceAll(of('crypto'), RANDOM_FAKES);
    replaceAll(of('console'), CONSOLE);
    replaceAll(getValueAtPath(of('Temporal'), 'Now'), TEMPORAL_NOW);
    replaceDate(owner);
  }
  replaceAll(timersPromises, PROMISES);
  replaceAll(timersPromises.scheduler, SCHEDULER);
  replaceAll(nodeCrypto, RANDOM_FAKES);
  const clock = Reflect.getPrototypeOf(performance);
  if (clock !== null) replaceProperty(clock, 'timeOrigin', (env) => env.wallMs() - env.nowMs());
  replaceFormats(Intl.DateTimeFormat);
  replaceAll(process.getBuiltinModule('node:os'), { uptime });
  replaceAll(process.getBuiltinModule('node:http').ServerResponse.prototype, { writeHead });
  replaceProperty(process, 'pid', ({ pid }) => pid);
  const warnings = new Set<string>();
  replaceAll(process, {
    // Each warning is emitted once, because every run would repeat the warnings of the one before.
    emitWarning: (_, args, real) => {
      const text = getErrorMessage(args[0]);
      // Node.js prints a warning with the console, which would be the simulated one.
      if (!warnings.has(text)) CALLER.exit(() => real(...args));
      warnings.add(text);
    },
    hrtime,
    uptime,
    exit: (env, [code]) => env.exit(Number(code ?? process.exitCode ?? 0)),
    abort: (env) => env.exit(134),
    // Listeners are ignored, because they would outlive the simulation, and a simulated process gets no signals.
    ...Object.fromEntries(LISTENER_METHODS.map((name) => [name, () => process])),
  });
  replaceAll(process.hrtime, { bigint: (env) => BigInt(Math.round(env.nowMs() * 1e6)) });
  replace(process, 'emit', (env, args, real) => {
    const [event, error, promise] = args;
    if (!UNCAUGHT_EVENTS.has(event)) return real(...args);
    // Promise libraries only warn about an unhandled rejection, whereas a native promise ends the process.
    if (event === 'unhandledRejection' && !types.isPromise(promise))
      env.print(`Unhandled: ${getErrorMessage(error)}`);
    else env.fail(error);
    return true;
  });
  // This updates the named imports of modules that are already loaded.
  syncBuiltinESMExports();
}

/**
 * Installs all replacements. Returns a function that releases them: the last caller's release restores the originals.
 *
 * @param realm the global object of the user's code: some test runners create one for each file
 */
export function simulateGlobals(realm: object): () => void {
  userCount += 1;
  replaceEverything(realm);
  return () => {
    userCount -= 1;
    if (userCount > 0) return;
    for (const { owner, name, was } of replacements.splice(0).toReversed()) {
      if (was === undefined) Reflect.deleteProperty(owner, name);
      else Object.defineProperty(owner, name, was);
    }
    syncBuiltinESMExports();
  };
}
