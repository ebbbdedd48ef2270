/** The process of a live cluster. It connects the monitor to its threads, and to the parent that shows the cluster. */

import { discardPath } from '../../storage/fs.ts';
import type { CodeError } from '../protocol.ts';
import { Monitor } from './monitor.ts';
import type { MonitorConfig, MonitorInput, MonitorOutput } from './protocol.ts';
import { ThreadPool } from './thread-pool.ts';

const TICK_MS = 100;
/** While the parent is suspended, no more outputs than this are queued for it. */
const UNSENT_OUTPUTS_MAX = 64;

export class MonitorProcess {
  readonly #config: MonitorConfig;
  readonly #threads: ThreadPool;
  #monitor: Monitor | undefined;
  #failure: CodeError | undefined;
  #unsentCount = 0;
  #hasPublished = false;

  constructor(config: MonitorConfig) {
    this.#config = config;
    this.#threads = new ThreadPool(config, (error) => this.#fail(error));
  }

  async run(): Promise<void> {
    setInterval(() => this.#tick(), TICK_MS);
    await this.#threads.load((report) => {
      const monitor = new Monitor({ ...this.#config, ...report }, this.#threads, {
        onFailure: (error) => this.#fail(error),
        onNews: () => this.#publishIfReady(),
      });
      this.#monitor = monitor;
      // Node.js has queued the inputs that arrived before this moment.
      process.on('message', (input: MonitorInput) => void monitor.receive(input));
    });
  }

  #fail(error: CodeError): void {
    this.#failure ??= error;
    this.#publish();
  }

  #tick(): void {
    if (!process.connected) {
      // The parent was killed. A thread may still write a file, and `process.exit()` would wait for a thread that
      // hangs.
      discardPath(this.#config.directory);
      process.kill(process.pid, 'SIGKILL');
    }
    this.#threads.watch(TICK_MS);
    this.#publishIfReady();
  }

  #publishIfReady(): void {
    if (this.#unsentCount < UNSENT_OUTPUTS_MAX && this.#monitor?.haveAllStarted === true) this.#publish();
  }

  #publish(): void {
    const textByPath = this.#hasPublished ? undefined : this.#threads.textByPath;
    const output: MonitorOutput = { update: this.#monitor?.takeUpdate(), textByPath, failure: this.#failure };
    this.#hasPublished = true;
    this.#unsentCount += 1;
    // After a failure, the process ends without waiting for the parent, which may be suspended.
    process.send?.(output, undefined, undefined, () => {
      this.#unsentCount -= 1;
      if (output.failure !== undefined) process.kill(process.pid, 'SIGKILL');
    });
  }
}
