/**
 * Replaces the clocks, timers, random numbers, console and `process` functions of Node.js. Each replacement checks who
 * is calling: code of a simulated process gets the fake, and all other code, such as the test runner, gets the original
 * function.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import nodeCrypto from 'node:crypto';
import EventEmitter from 'node:events';
// Deno lacks the named export `syncBuiltinESMExports`, and would fail to load this file before simulate() could refuse.
import Module from 'node:module';
import timers, * as timerImports from 'node:timers';
import timersPromises, * as promiseTimerImports from 'node:timers/promises';
import { types } from 'node:util';
import { getErrorMessage } from '../../lib/errors.ts';
import { isObject, getValueAtPath } from '../../lib/validate.ts';
import {
  RANDOM_FAKES,
  CONSOLE_FAKES,
  type ProcessEnvironment,
  type Fake,
  type Fakes,
  TEMPORAL_NOW_FAKES,
  hrtime,
  uptime,
} from './fakes.ts';
import { PERFORMANCE_FAKES } from './performance.ts';
import { PROMISE_TIMER_FAKES, SCHEDULER_FAKES, TIMER_FAKES, UTIL_FAKES, abortAfter, findTimer } from './timers.ts';
import { WEB_LOCK_FAKES } from './web-locks.ts';

/** The environment of the running code, or undefined if that code is not simulated. */
export const CURRENT_ENV: AsyncLocalStorage<ProcessEnvironment> = new AsyncLocalStorage<ProcessEnvironment>();

const UNCAUGHT_EVENTS: ReadonlySet<unknown> = new Set(['unhandledRejection', 'uncaughtException']);
const LISTENER_METHODS = ['on', 'once', 'addListener', 'prependListener', 'prependOnceListener'];

/** The functions that undo the installed replacements, oldest first. */
const undoSteps: (() => unknown)[] = [];
const installedFakes: WeakSet<object> = new WeakSet();
let simulationCount = 0;

function overrideProperty(owner: object, name: string, descriptor: PropertyDescriptor): void {
  const original = Object.getOwnPropertyDescriptor(owner, name);
  undoSteps.push(() => (original ? Object.defineProperty(owner, name, original) : Reflect.deleteProperty(owner, name)));
  const { enumerable = true } = original ?? {};
  Object.defineProperty(owner, name, { enumerable, configurable: true, ...descriptor });
}

function replaceValue(owner: object, name: string, value: object): void {
  overrideProperty(owner, name, { value, writable: true });
}

/** Replaces `owner[name]` for simulated callers. All others still get the real function. */
function replaceFunction(owner: object, name: string, implementation: Fake): void {
  const real: unknown = Reflect.get(owner, name);
  if (typeof real !== 'function' || installedFakes.has(real)) return;
  // A non-configurable function cannot be replaced. That does no harm, because Node.js implements such a function by
  // calling another one that is replaced.
  if (Object.getOwnPropertyDescriptor(owner, name)?.configurable === false) return;
  const fake = function (this: unknown, ...args: unknown[]): unknown {
    const env = CURRENT_ENV.getStore();
    const callReal = (...realArgs: readonly unknown[]): unknown => Reflect.apply(real, this, realArgs);
    return env === undefined ? callReal(...args) : implementation(env, args, callReal, this);
  };
  // The properties of the function are copied, because `promisify` needs them.
  Object.defineProperties(fake, Object.getOwnPropertyDescriptors(real));
  installedFakes.add(fake);
  replaceValue(owner, name, fake);
}

function replaceAll(owner: unknown, fakes: Fakes): void {
  // Not every JavaScript realm has all of the globals, so `owner` may be undefined.
  if (typeof owner !== 'object' && typeof owner !== 'function') return;
  for (const [name, implementation] of Object.entries(fakes)) replaceFunction(owner ?? {}, name, implementation);
}

function replaceClearFunctions(owner: object): void {
  for (const name of ['clearTimeout', 'clearInterval', 'clearImmediate']) {
    const real: unknown = Reflect.get(owner, name);
    if (typeof real !== 'function' || installedFakes.has(real)) continue;
    const clear = (timer: unknown): void =>
      void (findTimer(timer, CURRENT_ENV.getStore())?.close() ?? Reflect.apply(real, undefined, [timer]));
    installedFakes.add(clear);
    replaceValue(owner, name, clear);
  }
}

/**
 * Returns the arguments for the real `Date`. A simulated caller that passes none gets the time of its own wall clock.
 */
function resolveDateArguments(args: readonly unknown[]): readonly unknown[] {
  const env = args.length === 0 ? CURRENT_ENV.getStore() : undefined;
  return env === undefined ? args : [env.wallMs()];
}

function replaceDate(realm: object): void {
  const real: unknown = Reflect.get(realm, 'Date');
  if (typeof real !== 'function' || installedFakes.has(real)) return;
  replaceAll(real, { now: (env) => env.wallMs() });
  const fakeDate = new Proxy(real, {
    construct: (target, args, newTarget): object => Reflect.construct(target, resolveDateArguments(args), newTarget),
    apply: (target) => String(Reflect.construct(target, resolveDateArguments([]))),
  });
  installedFakes.add(fakeDate);
  replaceValue(realm, 'Date', fakeDate);
  replaceValue(Reflect.get(real, 'prototype'), 'constructor', fakeDate);
}

/** Replaces the value of `owner[name]` when simulated code reads it. All other code still gets the real value. */
function replaceProperty(
  owner: object,
  name: string,
  readFake: (env: ProcessEnvironment, real: () => unknown) => unknown,
): void {
  const original = Object.getOwnPropertyDescriptor(owner, name);
  if (original === undefined) return;
  const realGetter: unknown = Reflect.get(original, 'get');
  if (typeof realGetter === 'function' && installedFakes.has(realGetter)) return;
  const fake = function (this: unknown): unknown {
    const env = CURRENT_ENV.getStore();
    const real = (): unknown =>
      typeof realGetter === 'function' ? Reflect.apply(realGetter, this, []) : original.value;
    return env === undefined ? real() : readFake(env, real);
  };
  installedFakes.add(fake);
  overrideProperty(owner, name, { get: fake });
}

/** Makes `Intl.DateTimeFormat` use the simulated time when it is given no date. */
function replaceDateTimeFormat({ prototype }: typeof Intl.DateTimeFormat): void {
  replaceAll(prototype, { formatToParts: (env, [date], real) => real(date ?? env.wallMs()) });
  replaceProperty(prototype, 'format', (env, real) => {
    const format = real();
    return (date: unknown = env.wallMs()): unknown =>
      typeof format === 'function' ? Reflect.apply(format, undefined, [date]) : undefined;
  });
}

/**
 * Gives HTTP responses a `Date` header in virtual time. Node.js would otherwise use an internal clock that cannot be
 * replaced.
 */
const writeHead: Fake = (env, args, real, response) => {
  if (response instanceof Object && Reflect.get(response, 'sendDate') === true) {
    const call = (method: string, ...methodArgs: readonly string[]): unknown =>
      Reflect.apply(Reflect.get(response, method), response, methodArgs);
    if (call('hasHeader', 'date') === false) call('setHeader', 'Date', new Date(env.wallMs()).toUTCString());
  }
  return real(...args);
};

/** Returns the copies of the timer functions that Vitest saves for helpers such as `vi.waitFor()`. */
function findVitestTimers(): unknown {
  const symbol = Object.getOwnPropertySymbols(globalThis).find(
    ({ description }) => description === 'vitest:SAFE_TIMERS',
  );
  return symbol && Reflect.get(globalThis, symbol);
}

function replaceEverything(realm: object): void {
  // The mock timers of a test runner are set aside. Otherwise `syncBuiltinESMExports()` would copy them into the named
  // imports, where they would stay after the runner has reset them.
  for (const imports of [timerImports, promiseTimerImports]) {
    for (const [name, value] of Object.entries(imports)) {
      if (typeof value === 'function') replaceValue(Reflect.get(imports, 'default'), name, value);
    }
  }
  undoSteps.push(() => Module.syncBuiltinESMExports());

  const vitestTimers = findVitestTimers();
  for (const owner of [globalThis, realm, timers, ...(isObject(vitestTimers) ? [vitestTimers] : [])]) {
    replaceAll(owner, TIMER_FAKES);
    replaceClearFunctions(owner);
  }

  for (const owner of [globalThis, realm]) {
    const getGlobal = (name: string): unknown => Reflect.get(owner, name);
    replaceAll(getGlobal('AbortSignal'), { timeout: abortAfter });
    replaceAll(getGlobal('Math'), { random: (env) => env.random.fraction() });
    replaceAll(getGlobal('performance'), PERFORMANCE_FAKES);
    replaceAll(getGlobal('crypto'), RANDOM_FAKES);
    replaceAll(getGlobal('console'), CONSOLE_FAKES);
    replaceAll(getValueAtPath(getGlobal('Temporal'), 'Now'), TEMPORAL_NOW_FAKES);
    replaceDate(owner);
  }

  replaceAll(timersPromises, PROMISE_TIMER_FAKES);
  replaceAll(timersPromises.scheduler, SCHEDULER_FAKES);
  replaceAll(nodeCrypto, RANDOM_FAKES);
  const performancePrototype = Reflect.getPrototypeOf(performance);
  if (performancePrototype !== null) {
    replaceProperty(performancePrototype, 'timeOrigin', (env) => env.wallMs() - env.nowMs());
  }
  replaceDateTimeFormat(Intl.DateTimeFormat);
  replaceAll(process.getBuiltinModule('node:perf_hooks'), PERFORMANCE_FAKES);
  replaceAll(process.getBuiltinModule('node:util'), UTIL_FAKES);
  replaceAll(getValueAtPath(globalThis, 'navigator', 'locks'), WEB_LOCK_FAKES);
  replaceAll(process.getBuiltinModule('node:os'), { uptime });
  replaceAll(process.getBuiltinModule('node:http').ServerResponse.prototype, { writeHead });

  const warnings = new Set<string>();
  // Jest gives each test file a copy of `process`.
  for (const owner of [process, Reflect.get(realm, 'process')]) if (isObject(owner)) replaceProcess(owner, warnings);

  // This updates the named imports of modules that are already loaded.
  Module.syncBuiltinESMExports();
}

function replaceProcess(process: object, warnings: Set<string>): void {
  replaceProperty(process, 'pid', ({ pid }) => pid);
  replaceAll(process, {
    // Each warning is emitted once, because every run would repeat the warnings of the one before.
    emitWarning: (_, args, real) => {
      const text = getErrorMessage(args[0]);
      // Node.js prints warnings to the console, so the call must leave the simulated process to reach the real console.
      if (!warnings.has(text)) CURRENT_ENV.exit(() => real(...args));
      warnings.add(text);
    },
    hrtime,
    uptime,
    exit: (env, [code]) => env.exit(Number(code ?? Reflect.get(process, 'exitCode') ?? 0)),
    abort: (env) => env.exit(134),
    // Listeners are ignored, because they would outlive the simulation, and a simulated process gets no signals.
    ...Object.fromEntries(LISTENER_METHODS.map((name) => [name, () => process])),
  });
  replaceAll(Reflect.get(process, 'hrtime'), { bigint: (env) => BigInt(Math.round(env.nowMs() * 1e6)) });

  replaceFunction(process, 'emit', (env, args, real) => {
    const [event, error, promise] = args;
    if (!UNCAUGHT_EVENTS.has(event)) return real(...args);
    // A rejection that a promise library reports is only printed. An unhandled rejection of a native promise fails the
    // run, because it would end a real process.
    if (event === 'unhandledRejection' && !types.isPromise(promise)) env.print(`Unhandled: ${getErrorMessage(error)}`);
    else env.fail(error);
    return true;
  });
}

/**
 * Installs all replacements. Returns a cleanup function, which restores the originals once no other simulation needs
 * the fakes.
 *
 * @param realm the global object of the user's code: some test runners create one for each file
 */
export function simulateGlobals(realm: object, emitterFakes: Fakes = {}): () => void {
  simulationCount += 1;
  replaceEverything(realm);
  replaceAll(EventEmitter.prototype, emitterFakes);
  return () => {
    simulationCount -= 1;
    if (simulationCount === 0) for (const undo of undoSteps.splice(0).toReversed()) undo();
  };
}
