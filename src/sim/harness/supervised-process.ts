/** A user's simulated process across all its restarts. */
import type { Target } from './target.ts';
import type { SimProcess } from './process.ts';

/** The delay after which a supervisor restarts a process that has exited. */
const RESTART_MS = 100;

interface SupervisedProcessOptions {
  readonly name: string;
  readonly restarts: boolean;
  /** Creates the process for one start. Starts are counted from 1. */
  readonly begin: (bootId: number) => SimProcess;
  readonly run: (process: SimProcess) => unknown;
}

export class SupervisedProcess implements Target {
  readonly name: string;
  /** Whether the process is restarted after it ends. The simulation kills only such processes. */
  readonly restarts: boolean;
  readonly done: Promise<void>;
  readonly #options: SupervisedProcessOptions;
  #finish: () => void = () => undefined;
  #process: SimProcess;
  /** The instance that has exited and is waiting to be restarted. */
  #exited: SimProcess | undefined;
  /** Counts the starts of the process, from 1. */
  bootId = 1;
  isDone = false;

  constructor(options: SupervisedProcessOptions) {
    this.#options = options;
    this.name = options.name;
    this.restarts = options.restarts;
    this.done = new Promise((resolve) => (this.#finish = resolve));
    this.#process = this.#start();
  }

  /** The running instance, or the last one if the process is dead. */
  get process(): SimProcess {
    return this.#process;
  }

  crash(): void {
    this.#exited = undefined;
    this.#process.kill();
  }

  /** Must be called when the process has called `process.exit()`. */
  exit(): void {
    this.crash();
    if (!this.restarts) return this.#end();
    const process = this.#process;
    this.#exited = process;
    process.store.alarm(RESTART_MS, () => {
      if (this.#exited === process) this.restart();
    });
  }

  restart(): void {
    this.crash();
    this.bootId += 1;
    this.#process = this.#start();
  }

  freeze(): void {
    this.#process.freeze();
  }

  thaw(): void {
    this.#process.thaw();
  }

  isolate(): void {
    this.#process.isolate();
  }

  rejoin(): void {
    this.#process.rejoin();
  }

  skew(): void {
    this.#process.skew();
  }

  adjust(): void {
    this.#process.adjust();
  }

  #start(): SimProcess {
    const process = this.#options.begin(this.bootId);
    process.start(async () => {
      await this.#options.run(process);
      this.#end();
    });
    return process;
  }

  #end(): void {
    this.isDone = true;
    this.#finish();
  }
}
