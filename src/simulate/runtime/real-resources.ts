/** Tracks real resources that simulated code uses, such as files, sockets and threads, and the lines that open them. */
import { AsyncResource, createHook, executionAsyncId } from 'node:async_hooks';
import { performance } from 'node:perf_hooks';
import { setTimeout } from 'node:timers';
import { getValueAtPath } from '../../lib/validate.ts';
import { CURRENT_ENV } from './globals.ts';
import { ModuleLoadDetector } from './modules.ts';
import { captureStack, isUserFrame } from '../stacks.ts';

/** Types of async resources that involve no I/O, and are ignored. */
const INTERNAL_TYPES = /^(?:PROMISE|TickObject|Microtask|AsyncContextFrame|ELDHISTOGRAM|bound-anonymous-fn)/;
/**
 * Types of async work that finishes by itself, with the same result each time. Native addons such as bcrypt give their
 * work a name that ends in `Worker`.
 */
const FINITE_WORK_TYPES = /REQ|JOB|^FILEHANDLE|^Immediate|Worker$/;
/** Resources that may compute for a long time before they respond. */
const SLOW_TYPES = /^(?:FSREQ|PROCESS|WORKER)|Worker$/;
const RESOURCE_NAMES: readonly (readonly [type: RegExp, description: string])[] = [
  [/^(?:FS|FILE|DIR|STAT)/, 'a file'],
  [/^(?:TCP|TLS|UDP|PIPE|HTTP|GETADDR|GETNAME|QUERY)/, 'a socket'],
  [/^PROCESS/, 'a child process'],
  [/^(?:WORKER|MESSAGEPORT)/, 'a thread'],
  [/^Timeout/, 'a real timer from a function that was saved before the simulation began'],
];
const LOCATIONS_MAX = 5;
/**
 * The longest real time for which virtual time is held back while a resource has not responded. The second limit
 * applies to {@link SLOW_TYPES}.
 */
const WAIT_MS_MAX = 1000;
const SLOW_WAIT_MS_MAX = 60_000;

interface Resource {
  readonly type: string;
  /** The reference is weak, because some resources are destroyed only when they are garbage collected. */
  readonly handle: WeakRef<object>;
  /** Whether this is a job of WebCrypto that settles a promise itself, as such jobs do in Node.js 26. */
  readonly isPromiseJob: boolean;
}

/** The state of the simulated code, which determines whether virtual time is held back for a resource. */
interface CodeState {
  /** Whether the code has no active timer and no pending request, so that only a real resource can resume it. */
  readonly isIdle: boolean;
  /**
   * Whether a process has started and has not done anything yet. Such a process may be loading a module, which cannot
   * be detected reliably.
   */
  readonly isLoading: boolean;
  readonly isAborted: boolean;
}

/**
 * Tracks the real resources that simulated code opens, until `close()` is called. Tracking makes simulated code slow.
 */
export class RealResources {
  readonly moduleLoadDetector: ModuleLoadDetector = new ModuleLoadDetector();
  /** Describes the first few resources, and the lines that opened them. */
  readonly locations: Set<string> = new Set();
  hasUsedResources = false;
  /**
   * Whether waiting for a process to load its modules has already timed out once. If so, virtual time is no longer held
   * back while modules load.
   */
  #hasLoadTimedOut = false;
  /** The work in progress and the open resources, by async id. */
  readonly #openResources: Map<number, Resource> = new Map();
  /** The line of user code that opened each resource, by async id. */
  readonly #sourceLines: Map<number, string> = new Map();
  readonly #hook: ReturnType<typeof createHook> = createHook({
    init: (id, type, _, resource) => {
      if (type === 'PROMISE' || CURRENT_ENV.getStore() === undefined) return;
      // Libraries create `AsyncResource` objects to track their own tasks, such as requests. They are not real
      // resources.
      if (resource instanceof AsyncResource) return;
      // Node.js uses unreferenced timers internally.
      if (type === 'Timeout' && !keepsProcessAlive(resource)) return;

      // Work that Node.js starts later on behalf of a call has no user code on its stack, so it inherits the line of
      // that call.
      const stack = captureStack();
      const line = stack.split('\n').find(isUserFrame)?.trim() ?? this.#sourceLines.get(executionAsyncId());
      if (line !== undefined) this.#sourceLines.set(id, line);
      if (INTERNAL_TYPES.test(type)) return;

      this.hasUsedResources = true;
      const isPromiseJob = stack.includes('jobPromise (node:internal/crypto/');
      this.#openResources.set(id, { type, handle: new WeakRef(resource), isPromiseJob });

      const description = describeResource(type, stack);
      // Work that is not in `RESOURCE_NAMES`, such as hashing, is deterministic and need not be reported.
      if (description === undefined || this.locations.size >= LOCATIONS_MAX) return;
      if (line !== undefined) this.locations.add(`${description} ${line}`);
      else if (this.locations.size === 0) this.locations.add(description);
    },
    after: (id) => {
      // A zlib handle calls back once for each chunk, so it is still open after a callback.
      if (this.#openResources.get(id)?.type !== 'ZLIB') this.#forget(id);
    },
    destroy: (id) => this.#forget(id),
  });

  constructor() {
    this.#hook.enable();
  }

  /**
   * Returns whether virtual time must be held back. It is always held back for work that finishes by itself. For other
   * resources, such as open sockets, it is held back only if the code is otherwise idle.
   */
  shouldWait(code: CodeState): boolean {
    return this.#getWaitLimitMs(code) > 0;
  }

  /** Waits in real time until `shouldWait()` is false. The wait times out only for resources that may never respond. */
  async waitForWork(code: CodeState): Promise<void> {
    let waitLimitMs = 0;
    let waitStartMs = 0;
    while (!code.isAborted) {
      const currentLimitMs = this.#getWaitLimitMs(code);
      if (currentLimitMs === 0) return;
      // Restart the wait when the limit changes, so that time spent on slow work does not count toward the next
      // resource's shorter limit.
      if (currentLimitMs !== waitLimitMs) {
        waitLimitMs = currentLimitMs;
        waitStartMs = performance.now();
      }
      this.hasUsedResources = true;
      if (performance.now() - waitStartMs > waitLimitMs && !this.moduleLoadDetector.isLoading) {
        this.#hasLoadTimedOut = code.isLoading;
        for (const [id, { type }] of this.#openResources) if (type !== 'ZLIB') this.#openResources.delete(id);
        return;
      }
      await new Promise((resolve) => void setTimeout(resolve, 1));
    }
  }

  #getWaitLimitMs(code: CodeState): number {
    let ms = !this.#hasLoadTimedOut && code.isLoading ? WAIT_MS_MAX : 0;
    for (const resource of this.#openResources.values()) ms = Math.max(ms, getWaitLimitMs(resource, code));
    return ms;
  }

  /** Clears the record of used resources, and returns whether any resource was used. */
  reset(): boolean {
    const { hasUsedResources } = this;
    this.hasUsedResources = false;
    this.locations.clear();
    return hasUsedResources;
  }

  close(): void {
    this.#hook.disable();
    // Node.js keeps its costly promise destroy tracking turned on until another hook is enabled, so enable a dummy hook
    // briefly.
    createHook({ init: () => undefined })
      .enable()
      .disable();
    this.#openResources.clear();
  }

  #forget(id: number): void {
    this.#openResources.delete(id);
    this.#sourceLines.delete(id);
  }
}

function describeResource(type: string, stack: string): string | undefined {
  // A function that was debounced or throttled before the simulation began shows only by the timer that it sets.
  const utilName = type === 'Timeout' ? /node:internal\/util\/(debounce|throttle):/.exec(stack)?.[1] : undefined;
  if (utilName !== undefined) return `a real timer of util.${utilName}(), which is not simulated,`;
  return RESOURCE_NAMES.find(([pattern]) => pattern.test(type))?.[1];
}

/**
 * Returns for how many real milliseconds virtual time may be held back for a resource. Returns 0 if there is no need to
 * wait for the resource while the code is in this state.
 */
function getWaitLimitMs({ type, handle, isPromiseJob }: Resource, code: CodeState): number {
  const resource = handle.deref();
  if (resource === undefined) return 0;
  if (type === 'ZLIB') return isCompressing(resource) ? Infinity : 0;
  // An asynchronous job of node:crypto always settles its promise or calls its `ondone` callback, so the wait needs no
  // limit. Synchronous jobs have neither.
  if (isPromiseJob || typeof Reflect.get(resource, 'ondone') === 'function') return Infinity;
  if (!FINITE_WORK_TYPES.test(type) && !(code.isIdle && keepsProcessAlive(resource))) return 0;
  return SLOW_TYPES.test(type) ? SLOW_WAIT_MS_MAX : WAIT_MS_MAX;
}

/**
 * Returns whether a zlib handle has a chunk in the thread pool. After an error the handle keeps its chunk, but its
 * stream is destroyed.
 */
function isCompressing(handle: object): boolean {
  const owner = Object.getOwnPropertySymbols(handle).find(({ description }) => description === 'owner_symbol');
  if (owner === undefined || getValueAtPath(Reflect.get(handle, owner), 'destroyed') !== false) return false;
  return ArrayBuffer.isView(Reflect.get(handle, 'buffer'));
}

/** Returns whether a resource keeps the process alive, which it does not after `unref()`. */
function keepsProcessAlive(resource: object): boolean {
  const hasRef: unknown = Reflect.get(resource, 'hasRef');
  return typeof hasRef !== 'function' || Reflect.apply(hasRef, resource, []) !== false;
}
