/** Wraps a service outside the store, such as a fake database, so that it survives the death of its callers. */
import { types } from 'node:util';
import { CALLER } from './globals.ts';
import { SimProcess } from './process.ts';

/**
 * Makes the methods of an object run in another process. Their results reach the caller as messages would: they are delayed while
 * the caller is paused, and dropped once it is dead.
 */
export function wrapService<T extends object>(env: SimProcess, object: T): T {
  return new Proxy(object, {
    get: (_, name): unknown => {
      const value: unknown = Reflect.get(object, name, object);
      if (typeof value !== 'function') return value;
      return (...args: readonly unknown[]): unknown => {
        const caller = CALLER.getStore();
        const result: unknown = CALLER.run(env, () => Reflect.apply(value, object, args));
        return caller instanceof SimProcess && types.isPromise(result) ? deliverTo(caller, result) : result;
      };
    },
  });
}

function deliverTo(caller: SimProcess, result: Promise<unknown>): Promise<unknown> {
  return new Promise((resolve, reject) => {
    result.then(
      (value) => caller.timer(0, () => resolve(value), false),
      (error: unknown) => caller.timer(0, () => reject(error), false),
    );
  });
}
