/** Tracks real resources that simulated code uses, such as files, sockets and threads, and the lines that open them. */
import { AsyncResource, createHook, executionAsyncId } from 'node:async_hooks';
import { performance } from 'node:perf_hooks';
import { setTimeout } from 'node:timers';
import { CALLER } from './globals.ts';
import { Modules } from './modules.ts';

/** Resources that stay within the process. */
const INNER = /^(?:PROMISE|TickObject|Microtask|AsyncContextFrame|ELDHISTOGRAM|bound-anonymous-fn)/;
/** Work that ends soon, with the same result each time: virtual time waits for it. */
const WORK = /REQ|JOB|^ZLIB|^FILEHANDLE|^Immediate/;
const NAMES: readonly (readonly [type: RegExp, what: string])[] = [
  [/^(?:FS|FILE|DIR|STAT)/, 'a file'],
  [/^(?:TCP|TLS|UDP|PIPE|HTTP|GETADDR|GETNAME|QUERY)/, 'a socket'],
  [/^PROCESS/, 'a child process'],
  [/^(?:WORKER|MESSAGEPORT)/, 'a thread'],
  [/^Timeout/, 'a real timer from a function that was saved before the simulation began'],
];
const PLACES_MAX = 5;
/** Stack frames that are searched for a line of the user. */
const FRAMES_MAX = 30;
/** How long, in real time, virtual time waits for a resource. */
const WAIT_MS_MAX = 1000;

/** The state of simulated code. */
interface Code {
  /** It waits neither for time nor for an answer. */
  readonly isIdle: boolean;
  /** A process has started, and has not done anything yet. Perhaps it loads a module, which cannot be detected. */
  readonly isLoading: boolean;
  /** The run is over. */
  readonly isStopped: boolean;
}

/** Tracks them until it is closed. That makes simulated code slow. */
export class RealResources {
  readonly modules: Modules = new Modules();
  /** The first lines that opened a resource, in words. */
  readonly places: Set<string> = new Set();
  /** Whether there was any resource. */
  hasSeen = false;
  /** Whether it has waited in vain for a process to load. */
  #isInVain = false;
  /** Work in progress, and open resources. */
  readonly #work: Set<number> = new Set();
  readonly #others: Map<number, object> = new Map();
  /** By resource: the line of the user's code that opened it. */
  readonly #lines: Map<number, string> = new Map();
  readonly #hook: ReturnType<typeof createHook> = createHook({
    init: (id, type, _, resource) => {
      if (type === 'PROMISE' || CALLER.getStore() === undefined) return;
      // Libraries create these for their own tasks, such as the requests that they handle.
      if (resource instanceof AsyncResource) return;
      // Node.js uses such timers itself.
      if (type === 'Timeout' && !holdsProcess(resource)) return;
      // Work that Node.js does later for a call has no line of its own.
      const line = callingLine() ?? this.#lines.get(executionAsyncId());
      if (line !== undefined) this.#lines.set(id, line);
      if (INNER.test(type)) return;
      this.hasSeen = true;
      if (WORK.test(type)) this.#work.add(id);
      else this.#others.set(id, resource);
      const [, what] = NAMES.find(([of]) => of.test(type)) ?? [];
      // Unnamed work, such as a hash, always has the same result.
      if (what === undefined || this.places.size >= PLACES_MAX) return;
      if (line !== undefined) this.places.add(`${what} ${line}`);
      else if (this.places.size === 0) this.places.add(what);
    },
    after: (id) => this.#ended(id),
    destroy: (id) => this.#ended(id),
  });

  constructor() {
    this.#hook.enable();
  }

  /** Whether virtual time has to wait: for work, and for open resources if simulated code waits for nothing else. */
  isAwaited(code: Code): boolean {
    if (this.#work.size > 0 || (!this.#isInVain && code.isLoading)) return true;
    return this.#others.size > 0 && code.isIdle && [...this.#others.values()].some(holdsProcess);
  }

  async rest(code: Code): Promise<void> {
    const untilMs = performance.now() + WAIT_MS_MAX;
    while (!code.isStopped && this.isAwaited(code)) {
      this.hasSeen = true;
      if (performance.now() > untilMs && !this.modules.areLoading) {
        this.#isInVain = code.isLoading;
        return this.#forget();
      }
      await new Promise((resolve) => void setTimeout(resolve, 1));
    }
  }

  /** Forgets all places. @returns whether there was any resource */
  startOver(): boolean {
    const { hasSeen } = this;
    this.hasSeen = false;
    this.places.clear();
    return hasSeen;
  }

  close(): void {
    this.#hook.disable();
    // Node.js keeps tracking the end of each promise until another hook is enabled.
    createHook({ init: () => undefined })
      .enable()
      .disable();
    this.#forget();
  }

  #ended(id: number): void {
    this.#work.delete(id);
    this.#others.delete(id);
    this.#lines.delete(id);
  }

  #forget(): void {
    this.#work.clear();
    this.#others.clear();
  }
}

/** Whether it keeps the process running: not after `unref()`. */
function holdsProcess(resource: object): boolean {
  const hasRef: unknown = Reflect.get(resource, 'hasRef');
  return typeof hasRef !== 'function' || Reflect.apply(hasRef, resource, []) !== false;
}

/** The user's line that is running, as "at …". */
function callingLine(): string | undefined {
  const { stackTraceLimit } = Error;
  Error.stackTraceLimit = FRAMES_MAX;
  const lines = (new Error('place').stack ?? '').split('\n').slice(1);
  Error.stackTraceLimit = stackTraceLimit;
  return lines.find(isOfUser)?.trim();
}

/** The folder of this package. */
const OWN = new URL('../..', import.meta.url).pathname;

/** Whether a line of a stack trace is user code. */
export function isOfUser(line: string): boolean {
  return (
    /^\s+at .*:\d+:\d+\)?$/.test(line) && !/node:|node_modules/.test(line) && !line.includes(`${OWN}src/`)
  );
}
