/** A handle to one thread of a node. Calls reject when the thread exits, whereas comlink would leave them pending. */
import * as comlink from 'comlink';
import { clearTimeout, setTimeout } from 'node:timers';
import { MessageChannel, type MessagePort, Worker, receiveMessageOnPort } from 'node:worker_threads';
import { OxideError, getErrorMessage } from '../lib/errors.ts';
import type { Control, NodeAddresses, StartMessage, WorkerConfig } from './control.ts';
import type { Report } from './driver.ts';
import { resolvePackageFile } from './package-files.ts';
import { StartError } from './start-error.ts';

/** The timeout of control calls, after which the thread counts as stuck. */
const CALL_TIMEOUT_MS = 10_000;
/** This many characters from the end of a thread's standard error are kept to explain its exit. */
const STDERR_CHARACTERS_MAX = 4000;

/** The configuration of a thread, without the parts that the handle adds. */
export type WorkerPlan = Omit<WorkerConfig, 'freeze' | 'hardware' | 'control' | 'reports'>;

interface WorkerListener {
  /** See {@link StartMessage}. */
  readonly opening: () => void;
  readonly reported: (report: Report) => void;
}

/** A running thread. It is never started twice. */
export class WorkerHandle {
  readonly #worker: Worker;
  readonly #freeze: Int32Array<SharedArrayBuffer> = new Int32Array(new SharedArrayBuffer(4));
  readonly #control: comlink.Remote<Control>;
  readonly #ports: readonly MessagePort[];
  /** These functions reject the pending calls. A race with {@link exited} would retain every result until the thread ends. */
  readonly #pendingCalls = new Set<(error: OxideError) => void>();
  #exitReason = '';
  #hasExited = false;
  #isTerminated = false;
  /** Handles the messages on the reports port. */
  #onMessage: (message: StartMessage | Report) => void = () => undefined;
  /** The id of the thread, which is unique in this process. */
  readonly threadId: number;
  /** Resolves with a description of the reason once the thread and its compaction thread have ended. */
  readonly exited: Promise<string>;
  /** Resolves with the addresses of the node, or rejects with a {@link StartError}. */
  readonly started: Promise<NodeAddresses>;

  constructor(plan: WorkerPlan & Pick<WorkerConfig, 'hardware'>, listener: WorkerListener) {
    const control = new MessageChannel();
    const reports = new MessageChannel();
    const freeze = this.#freeze.buffer;
    const start: WorkerConfig = { ...plan, control: control.port2, reports: reports.port2, freeze };
    const isDebug = process.env['OXIDE_KV_DEBUG'] === '1';
    this.#worker = new Worker(resolvePackageFile('#workers/node'), {
      workerData: start,
      transferList: [control.port2, reports.port2],
      name: `node ${plan.id}`,
      // A thread runs compiled code and needs none of the process's flags. Some, such as `--input-type`, would keep it from
      // starting.
      execArgv: isDebug ? ['--enable-source-maps'] : [],
      // A thread's output must not reach the terminal. It is read only at the end, since reading keeps the process alive.
      stdout: true,
      stderr: true,
    });
    this.threadId = this.#worker.threadId;
    this.#worker.on('error', (error) => {
      const trace = isDebug && error instanceof Error ? error.stack : undefined;
      this.#exitReason = trace?.replaceAll(/\n\s*/g, ' ') ?? getErrorMessage(error);
    });
    this.exited = new Promise<string>((resolve) => {
      this.#worker.once('exit', (code) => {
        this.#hasExited = true;
        // The thread's last message may still be unread, and may contain the reason.
        let last: { readonly message: StartMessage | Report } | undefined;
        while ((last = receiveMessageOnPort(reports.port1)) !== undefined) this.#onMessage(last.message);
        control.port1.close();
        reports.port1.close();
        const stderrTail = String(this.#worker.stderr.read() ?? '').slice(-STDERR_CHARACTERS_MAX);
        const reason =
          this.#exitReason !== '' ? this.#exitReason : `thread ended with code ${code} ${stderrTail}`.trim();
        resolve(reason);
        for (const fail of this.#pendingCalls) fail(new OxideError('closed', `Node has stopped: ${reason}`));
      });
    });
    this.#ports = [control.port1, reports.port1];
    this.#control = comlink.wrap<Control>(control.port1);
    this.started = this.#listen(reports.port1, listener);
    // The caller may await `started` later.
    this.started.catch(() => undefined);
  }

  /** Whether the supervisor ended the thread, as opposed to the thread failing. */
  get isTerminated(): boolean {
    return this.#isTerminated;
  }

  /** Lets the process end while the thread runs, except during calls. */
  unref(): void {
    this.#worker.unref();
    for (const port of this.#ports) port.unref();
  }

  /** Pauses the thread until it is thawed or terminated. */
  freeze(): void {
    Atomics.store(this.#freeze, 0, 1);
    this.poke();
  }

  /** Makes the thread look at the shared memory, even if it is frozen. */
  poke(): void {
    Atomics.notify(this.#freeze, 0);
    this.call((control) => control.poke()).catch(() => undefined);
  }

  thaw(): void {
    Atomics.store(this.#freeze, 0, 0);
    Atomics.notify(this.#freeze, 0);
  }

  /** Calls the thread. Rejects with `closed` if the thread exits first, and with `unavailable` after the timeout. */
  async call<T>(
    run: (control: comlink.Remote<Control>) => Promise<T>,
    timeoutMs: number = CALL_TIMEOUT_MS,
  ): Promise<T> {
    if (this.#hasExited) throw new OxideError('closed', 'Node has stopped');
    return await new Promise<T>((resolve, reject) => {
      const result = run(this.#control);
      const cleanUp = (): void => {
        clearTimeout(timer);
        this.#pendingCalls.delete(fail);
      };
      const fail = (error: OxideError): void => {
        cleanUp();
        reject(error);
      };
      const timer = setTimeout(
        () => fail(new OxideError('unavailable', `Node did not answer for ${timeoutMs} ms`)),
        timeoutMs,
      );
      this.#pendingCalls.add(fail);
      result.finally(cleanUp).then(resolve, reject);
    });
  }

  async transfer(
    port: MessagePort,
    run: (control: comlink.Remote<Control>, port: MessagePort) => Promise<void>,
  ): Promise<void> {
    await this.call((control) => run(control, comlink.transfer(port, [port])));
  }

  /** Terminates the thread. Its memory and connections are lost, but its data on disk stays. */
  async terminate(reason: string): Promise<void> {
    if (this.#hasExited) return void (await this.exited);
    this.#exitReason = reason;
    this.#isTerminated = true;
    await this.#worker.terminate();
    await this.exited;
  }

  /** Stops the thread cleanly, or terminates it after `timeoutMs`. */
  async stop(timeoutMs: number): Promise<void> {
    this.thaw();
    try {
      await this.call((control) => control.stop(), timeoutMs);
    } catch {
      // The thread is blocked in a system call, or already gone. Terminating it does no harm to its log.
    }
    await this.terminate('stopped');
  }

  async #listen(port: MessagePort, listener: WorkerListener): Promise<NodeAddresses> {
    const startResult = new Promise<NodeAddresses>((resolve, reject) => {
      this.#onMessage = (message) => {
        if (message.kind === 'report') return listener.reported(message);
        if (message.kind === 'opening') return listener.opening();
        if (message.kind === 'started') return resolve(message);
        this.#exitReason = message.message;
        reject(new StartError(message.code, message.message));
      };
      port.on('message', this.#onMessage);
    });
    const exitRejection = this.exited.then((reason) => {
      throw new StartError('exit', reason);
    });
    exitRejection.catch(() => undefined);
    return Promise.race([startResult, exitRejection]);
  }
}
