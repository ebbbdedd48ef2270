/** The timers of Node.js for simulated processes. */
import { AsyncLocalStorage } from 'node:async_hooks';
import { isAbortSignal, getValueAtPath } from '../../lib/validate.ts';
import type { ProcessEnvironment, Fake, Fakes } from './fakes.ts';

/** As in Node.js, a timer with a longer delay fires at once. */
const TIMEOUT_MS_MAX = 2 ** 31 - 1;
/** The ids of simulated timers start above those of real timers. */
const TIMER_ID_BASE = 2 ** 31;

/** For each process, the timers that have been converted to a numeric id. */
const timersWithIds: WeakMap<ProcessEnvironment, Timer[]> = new WeakMap();

/** The result of `setTimeout` and similar functions. */
class Timer {
  readonly #env: ProcessEnvironment;
  readonly #startTimer: () => () => void;
  #stopTimer: () => void;
  #isClosed = false;
  #hasRef = true;
  #numericId: number | undefined;

  /** @param ms the delay, which is 0 only for `setImmediate` */
  constructor(env: ProcessEnvironment, ms: number, handler: (this: Timer) => void, isRepeating = false) {
    this.#env = env;
    // As in Node.js, the callback has the asynchronous context of the code that set the timer.
    const callback = AsyncLocalStorage.bind(() => handler.call(this));
    this.#startTimer = () => env.setTimer(ms, callback, isRepeating);
    this.#stopTimer = this.#startTimer();
  }

  close(): this {
    this.#isClosed = true;
    this.#stopTimer();
    return this;
  }

  /** Restarts the timer, even if it has already fired. */
  refresh(): this {
    if (this.#isClosed) return this;
    this.#stopTimer();
    this.#stopTimer = this.#startTimer();
    return this;
  }

  ref(): this {
    this.#hasRef = true;
    return this;
  }

  unref(): this {
    this.#hasRef = false;
    return this;
  }

  hasRef(): boolean {
    return this.#hasRef;
  }

  [Symbol.dispose](): void {
    this.close();
  }

  /** Returns a numeric id, which `clearTimeout` accepts too. */
  [Symbol.toPrimitive](): number {
    const timers = timersWithIds.get(this.#env) ?? [];
    timersWithIds.set(this.#env, timers);
    this.#numericId ??= TIMER_ID_BASE + timers.push(this);
    return this.#numericId;
  }
}

/**
 * Finds a simulated timer by its object or numeric id.
 *
 * @param env the caller's environment, if the caller is simulated
 */
export function findTimer(timerOrId: unknown, env: ProcessEnvironment | undefined): Timer | undefined {
  // A timer object can be cleared by any code, even outside its process.
  if (timerOrId instanceof Timer) return timerOrId;
  if (env === undefined || (typeof timerOrId !== 'number' && typeof timerOrId !== 'string')) return undefined;
  return timersWithIds.get(env)?.[Number(timerOrId) - TIMER_ID_BASE - 1];
}

function normalizeDelay(ms: unknown): number {
  const requestedMs = Number(ms);
  return requestedMs >= 1 && requestedMs <= TIMEOUT_MS_MAX ? Math.trunc(requestedMs) : 1;
}

/** Wraps a callback so that it is called as in Node.js, with the timer as `this`. */
function wrapCallback(callback: unknown, args: readonly unknown[]): (this: unknown) => void {
  if (typeof callback !== 'function') {
    throw Object.assign(new TypeError('The "callback" argument must be of type function'), {
      code: 'ERR_INVALID_ARG_TYPE',
    });
  }
  return function () {
    Reflect.apply(callback, this, args);
  };
}

function createAbortError(signal: unknown): Error {
  const error = new Error('The operation was aborted', { cause: getValueAtPath(signal, 'reason') });
  return Object.assign(error, { name: 'AbortError', code: 'ABORT_ERR' });
}

/** Resolves with `value` after `ms`. Rejects if `options.signal` is aborted first. */
function sleep(env: ProcessEnvironment, ms: number, value: unknown, options: unknown): Promise<unknown> {
  const signal = getValueAtPath(options, 'signal');
  return new Promise((resolve, reject) => {
    const timer = new Timer(env, ms, () => {
      if (isAbortSignal(signal)) signal.removeEventListener('abort', onAbort);
      resolve(value);
    });
    const onAbort = (): void => {
      timer.close();
      reject(createAbortError(signal));
    };
    if (!isAbortSignal(signal)) return;
    if (signal.aborted) onAbort();
    else signal.addEventListener('abort', onAbort, { once: true });
  });
}

function noop(): void {}

/** Fakes the promise version of `setInterval`. As in Node.js, ticks accumulate while the consumer is busy. */
async function* generateTicks(env: ProcessEnvironment, [ms, value, options]: readonly unknown[]): AsyncGenerator {
  const signal = getValueAtPath(options, 'signal');
  let pendingTickCount = 0;
  let wake = noop;
  const onTick = (): void => {
    pendingTickCount += 1;
    wake();
  };
  const interval = new Timer(env, normalizeDelay(ms), onTick, true);

  const isAborted = (): boolean => isAbortSignal(signal) && signal.aborted;
  const onAbort = (): void => wake();
  if (isAbortSignal(signal)) signal.addEventListener('abort', onAbort);

  try {
    for (;;) {
      if (pendingTickCount === 0 && !isAborted()) await new Promise<void>((resolve) => (wake = resolve));
      if (isAborted()) throw createAbortError(signal);
      for (; pendingTickCount > 0; pendingTickCount--) yield value;
    }
  } finally {
    interval.close();
    if (isAbortSignal(signal)) signal.removeEventListener('abort', onAbort);
  }
}

/** Fakes `AbortSignal.timeout()`. */
export function abortAfter(env: ProcessEnvironment, [ms]: readonly unknown[]): AbortSignal {
  const controller = new AbortController();
  const reason = new DOMException('The operation was aborted due to timeout', 'TimeoutError');
  void new Timer(env, normalizeDelay(ms), () => controller.abort(reason));
  return controller.signal;
}

/** Fakes for the timer functions of `node:timers` and the global object. */
export const TIMER_FAKES: Fakes = {
  setTimeout: (env, [run, ms, ...args]) => new Timer(env, normalizeDelay(ms), wrapCallback(run, args)),
  setInterval: (env, [run, ms, ...args]) => new Timer(env, normalizeDelay(ms), wrapCallback(run, args), true),
  setImmediate: (env, [run, ...args]) => new Timer(env, 0, wrapCallback(run, args)),
};
/** Fakes for `node:timers/promises`. */
export const PROMISE_TIMER_FAKES: Fakes = {
  setTimeout: (env, [ms, value, options]) => sleep(env, normalizeDelay(ms), value, options),
  setInterval: generateTicks,
  setImmediate: (env, [value, options]) => sleep(env, 0, value, options),
};
/** Fakes for the `scheduler` of `node:timers/promises`. */
export const SCHEDULER_FAKES: Fakes = {
  wait: (env, [ms, options]) => sleep(env, normalizeDelay(ms), undefined, options),
  yield: (env) => sleep(env, 0, undefined, undefined),
};

/** Fails the run instead of throwing, because a program that caught the error would pass without having done its work. */
function createRefusal(name: string): Fake {
  return (env) => {
    env.fail(new Error(`${name} is not simulated: it waits in real time. Use a function that calls setTimeout()`));
    return () => new Promise(() => undefined);
  };
}

/** These functions of Node.js 26 use internal references to the timers and the clock, which cannot be replaced. */
export const UTIL_FAKES: Fakes = {
  debounce: createRefusal('util.debounce()'),
  throttle: createRefusal('util.throttle()'),
};
