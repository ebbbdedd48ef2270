/** Replaces the `node:` modules in the page: the build imports this file instead. Browsers have nearly all that the store needs. */
import { crc32 as checksumOf } from '../../lib/crc32.ts';

/** These replace the exports of `node:perf_hooks`, `node:util` and `node:timers`. */
export const { performance, TextDecoder, TextEncoder, setTimeout, clearTimeout, setInterval, clearInterval } =
  globalThis;

const channel = new MessageChannel();
const pendingCallbacks: (() => void)[] = [];
/** The number of the present turn of the event loop. */
let turn = 0;
channel.port1.addEventListener('message', () => {
  turn += 1;
  pendingCallbacks.shift()?.();
});
channel.port1.start();

/** Uses a message channel, since browsers delay timers by some milliseconds. */
export function setImmediate(run: () => void): void {
  pendingCallbacks.push(run);
  channel.port2.postMessage(undefined);
}

/** Replaces `crc32` of `node:zlib`. */
export function crc32(bytes: Uint8Array, seed = 0): number {
  return checksumOf(bytes, 0, bytes.length, seed);
}

/**
 * Replaces the class of `node:async_hooks`. Processes in virtual time run one after the other, each until its promises have
 * settled, so a stored value only has to last for one turn of the event loop.
 */
export class AsyncLocalStorage<T> {
  #store: T | undefined;
  #turn = -1;

  /** Returns the function unchanged, because a stored value does not outlive its turn of the event loop. */
  static bind<F>(run: F): F {
    return run;
  }

  getStore(): T | undefined {
    return this.#turn === turn ? this.#store : undefined;
  }

  run<R>(store: T, run: () => R): R {
    this.#store = store;
    this.#turn = turn;
    return run();
  }
}

/** The page uses neither sockets nor certificates. */
export const [connect, isIP, types] = [undefined, undefined, undefined];
export const [createSecureContext, createPrivateKey, X509Certificate] = [undefined, undefined, undefined];

/** A page has no process, so every property that the store looks up is absent. */
export const process = {};
