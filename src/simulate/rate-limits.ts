/**
 * Fakes `debounce()` and `throttle()` of `node:util`, which Node.js 26 has. The real ones use internal references to
 * the timers and the clock, which cannot be replaced.
 */
import { getValueAtPath, isAbortSignal } from '../lib/validate.ts';
import type { Fake, Fakes } from './fakes.ts';
import { createAbortError } from './timers.ts';

interface Call {
  readonly args: readonly unknown[];
  readonly promise: Promise<unknown>;
  readonly resolve: (result: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/** What both functions share: the calls that wait, the timer that they wait for, and their cancellation. */
class CallQueue {
  readonly calls: Call[] = [];
  /** Stops the timer. It is undefined while no timer is set. */
  stopTimer: (() => void) | undefined;
  readonly #signal: unknown;

  constructor(signal: unknown) {
    this.#signal = signal;
    if (isAbortSignal(signal)) signal.addEventListener('abort', () => this.cancel(signal.reason));
  }

  clearTimer(): void {
    this.stopTimer?.();
    this.stopTimer = undefined;
  }

  rejectCalls(reason?: unknown): void {
    for (const { reject } of this.calls.splice(0)) reject(createAbortError({ reason }));
  }

  cancel(reason: unknown): void {
    this.clearTimer();
    this.rejectCalls(reason);
  }

  /** Returns the function that the program calls. It passes each call to `onCall`, and has the given methods too. */
  createFunction(onCall: (call: Call) => void, methods: object): object {
    const limited = (...args: readonly unknown[]): Promise<unknown> => {
      if (isAbortSignal(this.#signal) && this.#signal.aborted) return Promise.reject(createAbortError(this.#signal));
      const call = createCall(args);
      onCall(call);
      return call.promise;
    };
    const cancel = (reason: unknown): void => this.cancel(reason);
    Object.assign(limited, { cancel, ref: () => limited, unref: () => limited }, methods);
    return Object.defineProperties(limited, {
      pending: { get: () => this.calls.at(-1)?.promise ?? null },
      pendingCount: { get: () => this.calls.length },
    });
  }
}

function createCall(args: readonly unknown[]): Call {
  let settlers: Pick<Call, 'resolve' | 'reject'> = { resolve: ignore, reject: ignore };
  const promise = new Promise((resolve, reject) => (settlers = { resolve, reject }));
  return { args, promise, ...settlers };
}

function ignore(): void {}

/** Calls the program's function, and turns an exception into a rejection. */
async function invoke(run: unknown, self: object, { args }: Call): Promise<unknown> {
  return typeof run === 'function' ? Reflect.apply(run, self, args) : undefined;
}

const debounce: Fake = (env, args, real) => {
  // The real function validates the arguments.
  real(...args);
  const [run, waitMs, options] = args;
  const queue = new CallQueue(getValueAtPath(options, 'signal'));

  const runPendingCalls = (): void => {
    queue.clearTimer();
    const calls = queue.calls.splice(0);
    const lastCall = calls.at(-1);
    const result = lastCall && invoke(run, debounced, lastCall);
    for (const { resolve } of calls) resolve(result);
  };
  const onCall = (call: Call): void => {
    const isLeading = getValueAtPath(options, 'leading') === true && queue.stopTimer === undefined;
    // The program need not handle the rejection of a call that a later one has superseded.
    queue.calls.at(-1)?.promise.catch(ignore);
    if (getValueAtPath(options, 'rejectOnCancel') === true) queue.rejectCalls();

    queue.clearTimer();
    queue.stopTimer = env.setTimer(Math.max(1, Number(waitMs)), runPendingCalls, false);
    if (isLeading) call.resolve(invoke(run, debounced, call));
    else queue.calls.push(call);
  };
  const flush = (): void => {
    if (queue.calls.length > 0) runPendingCalls();
  };

  const debounced = queue.createFunction(onCall, { flush });
  return debounced;
};

const throttle: Fake = (env, args, real) => {
  // The real function validates the arguments.
  real(...args);
  const [run, limit, intervalMs, options] = args;
  const concurrency = Number(getValueAtPath(options, 'concurrency') ?? Infinity);
  const isDropping = getValueAtPath(options, 'overflow') === 'drop';
  const pendingMax = isDropping ? 0 : Number(getValueAtPath(options, 'maxPending') ?? Infinity);
  const isStrict = getValueAtPath(options, 'strict') === true;
  const queue = new CallQueue(getValueAtPath(options, 'signal'));
  let activeCount = 0;
  /** The times until which the started calls count against the limit, earliest first. */
  let expiriesMs: number[] = [];

  const canStart = (): boolean => {
    const nowMs = env.nowMs();
    expiriesMs = expiriesMs.filter((ms) => ms > nowMs);
    return activeCount < concurrency && expiriesMs.length < Number(limit);
  };
  const start = (call: Call): void => {
    // Unless the window slides, all calls of a window expire with its first one.
    const windowEndMs = isStrict ? undefined : expiriesMs[0];
    expiriesMs.push(windowEndMs ?? env.nowMs() + Number(intervalMs));
    activeCount += 1;
    const result = invoke(run, throttled, call).finally(() => {
      activeCount -= 1;
      startPendingCalls();
    });
    call.resolve(result);
  };
  const startPendingCalls = (): void => {
    while (queue.calls.length > 0 && canStart()) for (const call of queue.calls.splice(0, 1)) start(call);

    queue.clearTimer();
    const [expiryMs] = expiriesMs;
    if (queue.calls.length === 0 || activeCount >= concurrency || expiryMs === undefined) return;
    queue.stopTimer = env.setTimer(Math.max(1, expiryMs - env.nowMs()), startPendingCalls, false);
  };
  const hasImmediateCapacity = (): boolean => queue.calls.length === 0 && canStart();
  const onCall = (call: Call): void => {
    if (hasImmediateCapacity()) return start(call);
    if (queue.calls.length >= pendingMax) {
      call.promise.catch(ignore);
      return call.reject(Object.assign(new Error('The call was throttled'), { code: 'ERR_THROTTLED' }));
    }
    queue.calls.push(call);
    if (queue.stopTimer === undefined) startPendingCalls();
  };
  const cancel = (reason: unknown): void => {
    expiriesMs = [];
    queue.cancel(reason);
  };

  const throttled = queue.createFunction(onCall, { cancel, hasImmediateCapacity });
  return Object.defineProperty(throttled, 'activeCount', { get: () => activeCount });
};

export const RATE_LIMIT_FAKES: Fakes = { debounce, throttle };
