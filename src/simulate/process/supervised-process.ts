/** A process that the test has spawned. It creates a new `SimProcess` for each restart. */
import type { FaultTarget } from '../target.ts';
import type { SimProcess } from './process.ts';

/** The delay after which a supervisor restarts a process that has exited. */
const RESTART_DELAY_MS = 100;

interface SupervisedProcessOptions {
  readonly name: string;
  readonly restarts: boolean;
  /** Creates the process for one start. Starts are counted from 1. */
  readonly createProcess: (bootId: number) => SimProcess;
  readonly run: (process: SimProcess) => unknown;
}

export class SupervisedProcess implements FaultTarget {
  readonly name: string;
  /**
   * Whether the process is restarted after it exits or is killed. Automatic fault injection kills only such processes.
   */
  readonly restarts: boolean;
  readonly done: Promise<void>;
  readonly #options: SupervisedProcessOptions;
  #resolveDone: () => void = () => undefined;
  #process: SimProcess;
  /** The instance that has exited and is waiting to be restarted. */
  #exitedProcess: SimProcess | undefined;
  /** Counts the starts of the process, from 1. */
  bootId = 1;
  isDone = false;

  constructor(options: SupervisedProcessOptions) {
    this.#options = options;
    this.name = options.name;
    this.restarts = options.restarts;
    this.done = new Promise((resolve) => (this.#resolveDone = resolve));
    this.#process = this.#start();
  }

  /** The running instance, or the last one if the process is dead. */
  get process(): SimProcess {
    return this.#process;
  }

  crash(): void {
    this.#exitedProcess = undefined;
    this.#process.kill();
  }

  /** Must be called when the simulated code has called `process.exit()`. */
  handleExit(): void {
    this.crash();
    if (!this.restarts) return this.#markDone();
    const process = this.#process;
    this.#exitedProcess = process;
    process.firstCluster.setExternalTimer(RESTART_DELAY_MS, () => {
      if (this.#exitedProcess === process) this.restart();
    });
  }

  restart(): void {
    this.crash();
    this.bootId += 1;
    const { stepCount, requestCount, faultPoints } = this.#process;
    this.#process = Object.assign(this.#start(), { stepCount, requestCount, faultPoints });
    this.#process.trace('restarts');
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

  resetClock(): void {
    this.#process.resetClock();
  }

  #start(): SimProcess {
    const process = this.#options.createProcess(this.bootId);
    process.start(async () => {
      await this.#options.run(process);
      this.#markDone();
    });
    return process;
  }

  #markDone(): void {
    this.isDone = true;
    this.#resolveDone();
  }
}
