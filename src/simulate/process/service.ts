/**
 * Calls between processes: to services outside the store, such as a fake database, and through event emitters.
 * `ProcessCallbacks` has the rules for the functions that such calls pass along.
 */
import EventEmitter from 'node:events';
import { types } from 'node:util';
import { isObject } from '../../lib/validate.ts';
import { formatCall, formatResult, formatThrown, getClassName } from '../events/call-text.ts';
import { ProcessCallbacks, hasCallbacks } from './callbacks.ts';
import type { Fake, Fakes } from '../runtime/fakes.ts';
import { CURRENT_ENV } from '../runtime/globals.ts';
import { SimProcess } from './process.ts';

const serviceErrors: WeakSet<object> = new WeakSet();

/** Returns whether a service has thrown an error, which is how a fake reports that an invariant is violated. */
export function isServiceError(error: unknown): boolean {
  return isObject(error) && serviceErrors.has(error);
}

/** Remembers the error of a service, and returns its text for a report. */
function recordError(error: unknown): string {
  if (isObject(error)) serviceErrors.add(error);
  return formatThrown(error);
}

/**
 * Makes the methods of an object run in `hostProcess`, so that they go on when their caller is killed. Their results
 * reach the caller as messages would: they are delayed while the caller is paused, and dropped if the caller is dead.
 */
export function wrapService<T extends object>(hostProcess: SimProcess, object: T): T {
  const serviceName = getClassName(object) || 'service';
  return new Proxy(object, {
    get: (_, name): unknown => {
      const value: unknown = Reflect.get(object, name, object);
      if (typeof value !== 'function') return value;

      const call = (args: unknown[]): unknown => CURRENT_ENV.run(hostProcess, () => value.apply(object, args));
      return (...args: unknown[]): unknown => {
        const caller = CURRENT_ENV.getStore();
        if (!(caller instanceof SimProcess)) return call(args);
        return callFrom(caller, formatCall(`${serviceName}.${String(name)}`, args), args, call);
      };
    },
  });
}

/** A report shows the call when it is made, and its outcome when the service has one, even if the caller is stopped. */
function callFrom(
  caller: SimProcess,
  callText: string,
  args: readonly unknown[],
  call: (args: unknown[]) => unknown,
): unknown {
  const place = caller.faultPoints?.recordCall();
  const callbacks = ProcessCallbacks.get(caller);
  const endCall = callbacks.beginServiceCall(args);
  const boundArgs = args.map((arg) => (hasCallbacks(arg) ? callbacks.bindMembers(arg) : callbacks.bind(arg)));

  const traceOutcome = (text: string): void => caller.trace(`${callText} → ${text}`);
  caller.trace(callText);
  let result: unknown;
  try {
    result = call(boundArgs);
  } catch (error) {
    traceOutcome(recordError(error));
    throw error;
  }
  if (!types.isPromise(result)) {
    traceOutcome(formatResult(result));
    endCall();
    return result;
  }

  return new Promise((resolve) => {
    const deliver = (outcomeText: string): void => {
      traceOutcome(outcomeText);
      endCall();
      caller.deliverFromService(() => resolve(result), place);
    };
    Promise.resolve(result).then(
      (value) => deliver(formatResult(value)),
      (error: unknown) => deliver(recordError(error)),
    );
  });
}

function bindListener(env: unknown, listener: unknown): unknown {
  return env instanceof SimProcess ? ProcessCallbacks.get(env).bind(listener) : listener;
}

const on: Fake = (env, [event, listener], real) => real(event, bindListener(env, listener));
const ADDING_FAKES: Fakes = { on, once: on, addListener: on, prependListener: on, prependOnceListener: on };
const off: Fake = (env, [event, listener], real, emitter) => {
  const bound = bindListener(env, listener);
  const isBound = Reflect.apply(Reflect.get(EventEmitter.prototype, 'listenerCount'), emitter, [event, bound]) > 0;
  return real(event, isBound ? bound : listener);
};

/** Fakes for `EventEmitter`, whose listeners run as the process that added them. */
export const EMITTER_FAKES: Fakes = { ...ADDING_FAKES, off, removeListener: off };
