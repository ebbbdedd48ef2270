/** The functions that a simulated process hands to services and event emitters, and that other processes then call. */
import EventEmitter from 'node:events';
import { types } from 'node:util';
import { isObject } from '../../lib/validate.ts';
import { formatCall, getFunctionName } from '../events/call-text.ts';
import { CURRENT_ENV } from '../runtime/globals.ts';
import { KilledError, SimProcess } from './process.ts';

/** Matches the source text of a class, including a built-in one such as `Number`. */
const CLASS_SOURCE = /^class\b|^function [A-Z]\w*\(\) \{ \[native code/;

/** One call of a callback. */
interface Invocation {
  readonly callback: object;
  /** The place in the user's code that handed the callback over. */
  readonly place: string;
  readonly args: readonly unknown[];
  /** Calls the callback with the receiver and the arguments of this call. */
  readonly run: () => unknown;
  /** Whether the receiver is an event emitter that has the callback as a listener at present. */
  readonly isListening: () => boolean;
}

/**
 * The callbacks of one process, their owner. A call by the owner, or from outside this run, is an ordinary function
 * call. A call by another process, including the test and its services, behaves like a message to the owner:
 *
 * 1. The callback runs as the owner, with the owner's clock, timers and random numbers.
 * 2. The call is a step of the owner, so a fault may be injected before it.
 * 3. The call waits while the owner is paused, and it never overtakes a call that waits.
 * 4. Removing a listener cancels its waiting calls, because an emitter never calls a listener that was removed.
 * 5. If the owner dies, the call rejects with a `KilledError`, as it would if a connection closed.
 *
 * Rules 2 and 3 have one exception. A service method that is still running may need the result of its synchronous
 * callback at once, as in `update(key, (n) => n + 1)`. Such a call runs immediately, or throws if the owner is dead.
 */
export class ProcessCallbacks {
  static readonly #byOwner = new WeakMap<SimProcess, ProcessCallbacks>();

  readonly #owner: SimProcess;
  /** A service gets the same wrapper for a callback each time, so that it can remove a listener. */
  readonly #wrappers = new WeakMap<object, unknown>();
  /** The arguments of the owner's calls to services that have not ended yet. */
  readonly #openServiceCalls = new Set<readonly unknown[]>();
  /** The functions that start the waiting calls, oldest first. */
  readonly #waitingCalls: (() => void)[] = [];

  private constructor(owner: SimProcess) {
    this.#owner = owner;
  }

  /** Returns the callbacks of a process. A restarted process is a new `SimProcess`, so it begins without any. */
  static get(owner: SimProcess): ProcessCallbacks {
    const callbacks = ProcessCallbacks.#byOwner.get(owner) ?? new ProcessCallbacks(owner);
    ProcessCallbacks.#byOwner.set(owner, callbacks);
    return callbacks;
  }

  /** Records that the owner calls a service with these arguments. Returns the function that records the call's end. */
  beginServiceCall(args: readonly unknown[]): () => void {
    const values = args.flatMap((arg) => (hasCallbacks(arg) ? Object.values(arg) : arg));
    this.#openServiceCalls.add(values);
    return () => this.#openServiceCalls.delete(values);
  }

  /** Binds the own functions of a plain object, such as `{ eachMessage }`. */
  bindMembers(object: object): unknown {
    const get = (_: object, key: string): unknown => {
      const member: unknown = Reflect.get(object, key);
      return Object.hasOwn(object, key) ? this.bind(member) : member;
    };
    if (!this.#wrappers.has(object)) this.#wrappers.set(object, new Proxy(object, { get }));
    return this.#wrappers.get(object);
  }

  /** Wraps a function so that its calls follow the rules. Classes, wrappers and other values are returned unchanged. */
  bind(callback: unknown): unknown {
    if (typeof callback !== 'function') return callback;
    if ('listener' in callback || CLASS_SOURCE.test(Function.prototype.toString.call(callback))) return callback;
    if (this.#wrappers.has(callback)) return this.#wrappers.get(callback);

    const place = this.#owner.faultPoints?.recordCall() ?? '';
    const invoke = this.#invoke.bind(this);
    const wrapper = function (this: unknown, ...args: readonly unknown[]): unknown {
      return invoke({
        callback,
        place,
        args,
        run: () => Reflect.apply(callback, this, args),
        isListening: () => hasListener(this, wrapper),
      });
    };

    Object.defineProperties(wrapper, Object.getOwnPropertyDescriptors(callback));
    // An EventEmitter recognizes a wrapper by its property `listener`.
    Object.assign(wrapper, { listener: callback });
    this.#wrappers.set(callback, wrapper);
    return wrapper;
  }

  #invoke(invocation: Invocation): unknown {
    const caller = CURRENT_ENV.getStore();
    if (!this.#isOtherProcess(caller)) return invocation.run();

    const run = (): unknown => {
      this.#owner.trace(
        `is called: ${formatCall(getFunctionName(invocation.callback) || 'callback', invocation.args)}`,
      );
      return invocation.run();
    };
    const traced = { ...invocation, run };
    const result = this.#isNeededAtOnce(traced) ? this.#runAtOnce(traced) : this.#runAsStep(traced);
    return types.isPromise(result) ? this.#rejectIfKilled(result, caller) : result;
  }

  #isOtherProcess(caller: unknown): caller is SimProcess {
    // A library may keep a listener from an earlier run, which had another cluster.
    return caller instanceof SimProcess && caller !== this.#owner && caller.firstCluster === this.#owner.firstCluster;
  }

  #isNeededAtOnce({ callback }: Invocation): boolean {
    if (Reflect.get(callback, Symbol.toStringTag) === 'AsyncFunction') return false;
    return [...this.#openServiceCalls].some((args) => args.includes(callback));
  }

  #runAtOnce({ run }: Invocation): unknown {
    if (this.#owner.isDead) throw this.#createKilledError();
    return CURRENT_ENV.run(this.#owner, run);
  }

  #runAsStep({ place, run, isListening }: Invocation): unknown {
    // The step begins first, because its fault may pause or kill the owner.
    const owner = this.#owner;
    owner.beginStep(place);
    if (!owner.isStopped && this.#waitingCalls.length === 0) return CURRENT_ENV.run(owner, run);

    const wasListening = isListening();
    const runUnlessRemoved = (): unknown => (wasListening && !isListening() ? undefined : run());
    return CURRENT_ENV.run(owner, () => this.#waitForTurn().then(runUnlessRemoved));
  }

  /** Each delivery starts the oldest call, because a new one can overtake those that a pause has delayed. */
  #waitForTurn(): Promise<void> {
    this.#owner.deliverFromService(() => this.#waitingCalls.shift()?.());
    return new Promise((resolve) => this.#waitingCalls.push(resolve));
  }

  #rejectIfKilled(result: Promise<unknown>, caller: SimProcess): Promise<unknown> {
    return new Promise((resolve, reject) => {
      result.then(resolve, reject);
      void this.#owner.killed.then(() => caller.runSoon(() => reject(this.#createKilledError())));
    });
  }

  #createKilledError(): KilledError {
    return new KilledError(`${this.#owner.name} was killed`);
  }
}

/**
 * Whether an argument is a plain object with functions, such as `{ eachMessage }`. A proxy cannot change a frozen one.
 */
export function hasCallbacks(arg: unknown): arg is object {
  const isPlain = isObject(arg) && arg.constructor?.name === 'Object' && !Object.isFrozen(arg);
  return isPlain && Object.values(arg).some((value) => typeof value === 'function');
}

function hasListener(emitter: unknown, listener: () => unknown): boolean {
  return emitter instanceof EventEmitter && emitter.eventNames().some((name) => emitter.listenerCount(name, listener));
}
