/**
 * Replaces the globals that would make a run nondeterministic. A test lists all other globals of Node.js, so that a new
 * one is noticed.
 */

import { inspect } from 'node:util';
import type { CodeError } from '../protocol.ts';

/** The remedy for every kind of asynchronous code. */
export const ASYNC_REMEDY =
  'Handle each event synchronously. Replies arrive in later calls to onMessage, and timers fire in later calls to onTimer.';
export const TIMER_REMEDY =
  'Call io.setTimer(name, ms), and do the work in onTimer(name). io.clearTimer(name) stops a timer.';
const CLOCK_REMEDY =
  'Start a timer with io.setTimer(name, ms) instead of comparing times, or count the ticks of a timer.';

/**
 * What the student's code must not use, after the advice on what to do instead. A name is a global, a member of one,
 * or a member of its instances.
 */
const REFUSALS: readonly (readonly [remedy: string, names: string])[] = [
  [TIMER_REMEDY, 'setTimeout setInterval setImmediate clearTimeout clearInterval AbortSignal.timeout'],
  [
    CLOCK_REMEDY,
    `Date Temporal.Now Intl.DateTimeFormat performance Performance PerformanceMark PerformanceObserver
    Event.prototype.timeStamp CustomEvent.prototype.timeStamp`,
  ],
  [
    ASYNC_REMEDY,
    `Promise queueMicrotask AsyncDisposableStack Atomics.waitAsync
    ReadableStream WritableStream TransformStream TextEncoderStream TextDecoderStream CompressionStream DecompressionStream
    Blob.prototype.arrayBuffer Blob.prototype.bytes Blob.prototype.slice Blob.prototype.stream Blob.prototype.text
    Blob.prototype.textStream WebAssembly.compile WebAssembly.compileStreaming WebAssembly.instantiate
    WebAssembly.instantiateStreaming WebAssembly.promising`,
  ],
  [
    'Call io.send(to, message).',
    'fetch Request Response FormData WebSocket BroadcastChannel MessageChannel MessageEvent CloseEvent ErrorEvent',
  ],
  ['Call io.persist(state). The constructor gets that state after a crash.', 'localStorage sessionStorage File'],
  ['Use io.random() or a counter.', 'crypto URL.createObjectURL'],
  ['Keep an ordinary reference, and delete it when you no longer need it.', 'WeakRef FinalizationRegistry'],
  ['Use io.id and io.peers. A node knows nothing about its machine.', 'navigator Navigator'],
  ['Write the code in your file, where the lab can check it.', 'eval Function'],
  ['Throw an error to stop, and print with console.log.', 'process'],
];

export const REMEDY_BY_REFUSED_NAME: ReadonlyMap<string, string> = new Map(
  REFUSALS.flatMap(([remedy, names]) => names.split(/\s+/).map((name) => [name, remedy] as const)),
);

/** The globals to which people add helpers. */
const EXTENDED_GLOBALS =
  'Object Function Array Map Set WeakMap Iterator String Number BigInt Boolean RegExp Error Uint8Array Buffer Math JSON console';

/** Ends the current event with an error. */
type Reject = (message: string, remedy: string) => never;

/** The members in which a global differs from the real one. */
interface Overrides {
  readonly members: Map<string | symbol, unknown>;
  readonly instanceMembers: PropertyDescriptorMap;
}

/** Creates a replacement for each global that is refused, or that has a refused member. */
export function createGuardedGlobals(reject: Reject): Record<string, unknown> {
  const globals: Record<string, unknown> = {};
  const overridesByGlobal = new Map<string, Overrides>();
  const getOverrides = (name: string): Overrides => {
    const overrides = overridesByGlobal.get(name) ?? { members: new Map(), instanceMembers: {} };
    overridesByGlobal.set(name, overrides);
    return overrides;
  };

  for (const [name, remedy] of REMEDY_BY_REFUSED_NAME) {
    const refuse = (usedName: string): never =>
      reject(`The lab cannot run ${usedName}, because every run must be repeatable.`, remedy);
    const [globalName = name, member, instanceMember] = name.split('.');

    if (member === undefined) {
      globals[name] = createRefusingValue(name, refuse);
    } else if (instanceMember === undefined) {
      getOverrides(globalName).members.set(member, createRefusingValue(name, refuse));
    } else {
      const { instanceMembers } = getOverrides(globalName);
      instanceMembers[instanceMember] = { get: () => refuse(`${globalName}.${instanceMember}`), configurable: true };
      // Node.js would read the refused member when it prints the instance.
      instanceMembers[inspect.custom] = { value: undefined };
    }
  }

  getOverrides('Buffer').members.set('allocUnsafe', allocateZeros).set('allocUnsafeSlow', allocateZeros);

  for (const [name, overrides] of overridesByGlobal) {
    // Some builds of Node.js have no Temporal.
    if (name in globalThis) globals[name] = applyOverrides(Reflect.get(globalThis, name), overrides);
  }
  return globals;
}

/**
 * Explains an exception that arises only because all nodes of a process share the built-in objects, so that each start
 * defines the same property again. Returns undefined for any other exception.
 *
 * @param replacements the values that the student's code has instead of globals
 */
export function explainRedefinition(
  thrown: unknown,
  replacements: Readonly<Record<string, unknown>>,
): CodeError | undefined {
  const key = thrown instanceof TypeError ? /^Cannot redefine property: (.*)/.exec(thrown.message)?.[1] : undefined;
  // The built-in objects have these properties by themselves.
  if (key === undefined || key === 'length' || key === 'prototype') return undefined;

  const builtIns = EXTENDED_GLOBALS.split(' ').flatMap((name) => {
    const value: { prototype?: object } = replacements[name] ?? Reflect.get(globalThis, name);
    return [[name, value] as const, [`${name}.prototype`, value.prototype ?? {}] as const];
  });
  const [name] =
    builtIns.find(([, object]) => Reflect.getOwnPropertyDescriptor(object, key)?.configurable === false) ?? [];
  if (name === undefined) return undefined;
  return {
    kind: 'convention',
    message: `The lab cannot run this definition of ${name}.${key}, because each node would repeat it on the same object.`,
    remedy: 'Write a function of your own instead, or add configurable: true to the definition.',
  };
}

/** A correct node overwrites an uninitialized buffer before it reads it, so zeros are as good as the old content. */
function allocateZeros(size: number): Buffer {
  return Buffer.alloc(size);
}

function createRefusingValue(name: string, refuse: (usedName: string) => never): unknown {
  const callTraps = { apply: () => refuse(name), construct: () => refuse(name) };
  // `instanceof Function` and `Function.prototype` are in ordinary use, and run no code from a string.
  if (name === 'Function') return new Proxy(Function, callTraps);
  return new Proxy(Object, {
    ...callTraps,
    get(_, key) {
      // These two uses are allowed: students check `process.env` before they print debug output, and use
      // `instanceof Date` when they copy values.
      if (name === 'process' && key === 'env') return {};
      return key === Symbol.hasInstance ? () => false : refuse(`${name}.${String(key)}`);
    },
  });
}

/** Leaves the real global unchanged, because the lab runs in the same realm as the student's code. */
function applyOverrides(real: new () => object, { members, instanceMembers }: Overrides): unknown {
  return new Proxy(real, {
    get: (_, key) => members.get(key) ?? Reflect.get(real, key),
    construct: (_, parameters, newTarget) =>
      Object.defineProperties(Reflect.construct(real, parameters, newTarget), instanceMembers),
  });
}
