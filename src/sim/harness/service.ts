/** Wraps a service outside the store, such as a fake database, so that it keeps running when its callers are killed. */
import { types } from 'node:util';
import { CURRENT_ENV } from './globals.ts';
import { SimProcess } from './process.ts';

/**
 * Makes the methods of an object run in `hostProcess`. Their results reach the caller as messages would: they are delayed while
 * the caller is paused, and dropped if the caller is dead.
 */
export function wrapService<T extends object>(hostProcess: SimProcess, object: T): T {
  return new Proxy(object, {
    get: (_, name): unknown => {
      const value: unknown = Reflect.get(object, name, object);
      if (typeof value !== 'function') return value;
      return (...args: readonly unknown[]): unknown => {
        const caller = CURRENT_ENV.getStore();
        const result: unknown = CURRENT_ENV.run(hostProcess, () => Reflect.apply(value, object, args));
        return caller instanceof SimProcess && types.isPromise(result) ? deliverTo(caller, result) : result;
      };
    },
  });
}

function deliverTo(caller: SimProcess, result: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    result.then(
      (value) => caller.setTimer(0, () => resolve(value), false),
      (error: unknown) => caller.setTimer(0, () => reject(error), false),
    );
  });
}
