/**
 * Shares the time of the node's thread among its clients. One read from a socket can hold thousands of requests, and
 * while they are served the node sends no heartbeat. So input reaches the protocols in small slices, and the
 * connections are served round-robin. A turn is one iteration of the event loop, and all connections together get a
 * limited time in each turn.
 */

import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { Deque } from '../lib/deque.ts';

/** The time for all clients in one turn of the event loop. It is far below the election timeout. */
const TURN_MS = 10;
/** The input that a connection may process before the next connection is served. */
const SLICE_BYTES = 4096;
/** A throttled scheduler rests once its tasks have taken this long, for a multiple of their time. */
const BURST_MS = 1;
const REST_FACTOR = 4;
/** A task can seem long because the process was paused. A liveness probe must not fail for that reason. */
const REST_MS_MAX = 100;
/** The buffers of the system, at both ends of a connection, hold less input than this. */
const QUEUED_BYTES_MAX = 16 * 1024 * 1024;
/** A protocol holds fewer requests than this that it has read and not yet begun. */
const PARSED_REQUESTS_MAX = 1024;
/** Input that has reached the system is read, and its requests are submitted, within this many turns. */
export const QUIET_TURNS = 4;
const EMPTY_BUFFER = Buffer.alloc(0);

type Task = () => void;
type WriteCallback = (error?: Error | null) => void;

interface Scheduler {
  run(task: Task): void;
}

/** Runs the tasks of all connections of a server in the order of their arrival, for a limited time in each turn. */
export class TurnScheduler implements Scheduler {
  readonly #nowMs: () => number;
  /** Holds at most one task for each connection. */
  readonly #waitingTasks: Deque<Task> = new Deque(Infinity);
  /** The end of the current turn, or undefined until its first task runs. */
  #turnEndsAtMs: number | undefined;

  constructor(nowMs: () => number = () => performance.now()) {
    this.#nowMs = nowMs;
  }

  /**
   * Runs a task at once if the turn has time left and no other task is waiting. Otherwise the task is queued behind the
   * waiting tasks.
   */
  run(task: Task): void {
    if (this.#waitingTasks.length === 0 && this.#hasTime()) task();
    else this.#waitingTasks.push(task);
  }

  #hasTime(): boolean {
    const nowMs = this.#nowMs();
    if (this.#turnEndsAtMs !== undefined) return nowMs < this.#turnEndsAtMs;
    this.#turnEndsAtMs = nowMs + TURN_MS;
    setImmediate(this.#beginTurn);
    return true;
  }

  readonly #beginTurn = (): void => {
    this.#turnEndsAtMs = undefined;
    this.#runNext();
  };

  readonly #runNext = (): void => {
    if (this.#waitingTasks.length === 0 || !this.#hasTime()) return;
    this.#waitingTasks.shift()?.();
    // The clock is read again only after the microtasks and ticks of this task, which may do most of its work.
    queueMicrotask(() => process.nextTick(this.#runNext));
  };
}

/** Runs tasks in the order of their arrival, and rests in between, so that they get a fifth of the thread's time. */
export class ThrottledScheduler implements Scheduler {
  readonly #waitingTasks: Deque<Task> = new Deque(Infinity);
  #isIdle = true;
  /** The time that tasks have taken since the last rest. */
  #busyMs = 0;

  run(task: Task): void {
    this.#waitingTasks.push(task);
    if (this.#isIdle) this.#runNext();
  }

  readonly #runNext = (): void => {
    const task = this.#waitingTasks.shift();
    this.#isIdle = task === undefined;
    if (task === undefined) return;

    const startMs = performance.now();
    task();
    // The microtasks and ticks of a task count as its time.
    queueMicrotask(() => process.nextTick(() => this.#finishTask(performance.now() - startMs)));
  };

  #finishTask(durationMs: number): void {
    this.#busyMs += durationMs;
    if (this.#busyMs < BURST_MS) return this.#runNext();
    setTimeout(this.#runNext, Math.min(REST_FACTOR * this.#busyMs, REST_MS_MAX));
    this.#busyMs = 0;
  }
}

/** A client's socket, whose input arrives one slice at a time, when the scheduler allows it. Output passes through. */
export class FairSocket extends Duplex {
  /** The bytes that were handed to the protocol. */
  bytesRead = 0;
  readonly #socket: Socket;
  readonly #scheduler: Scheduler;
  /**
   * Deferred work on input that the protocol has already received. The protocol gets no further input until this work
   * is done.
   */
  readonly #tasks: Deque<Task> = new Deque(Infinity);
  /** The unprocessed rest of the last read. The socket is paused until this buffer is empty. */
  #input: Buffer = EMPTY_BUFFER;
  #hasInputEnded = false;
  #wantsInput = false;
  readonly #inputHolders: Set<object> = new Set();
  #isScheduled = false;
  /** The total time for which the input has been blocked or has waited for the scheduler. */
  #waitedMs = 0;
  /** The server's time at the last call of {@link getDeadlineClockMs}. */
  #clockReadAtMs: number | undefined;

  constructor(socket: Socket, scheduler: Scheduler) {
    // Without a read buffer, slices cannot pile up while the protocol is paused and then arrive all at once.
    super({ readableHighWaterMark: 0, decodeStrings: false });
    this.#socket = socket;
    this.#scheduler = scheduler;
    socket.on('data', (chunk: Buffer) => {
      this.#input = chunk;
      this.#schedule();
      if (this.#input.length > 0) socket.pause();
    });
    socket.on('end', () => {
      this.#hasInputEnded = true;
      this.#schedule();
    });
    socket.on('close', () => this.destroy());
    // A client may reset its connection. The 'close' event follows every error.
    for (const stream of [socket, this]) stream.on('error', () => undefined);
  }

  /** As for a socket, this includes the bytes that still wait to be sent. */
  get bytesWritten(): number {
    return this.#socket.bytesWritten - this.#socket.writableLength + this.writableLength;
  }

  /** Whether input has arrived that the protocol has not seen yet. */
  get hasWaitingInput(): boolean {
    return this.#input.length > 0;
  }

  /** Whether the server has stopped reading, so that missing input is not the client's fault. */
  get isBlocked(): boolean {
    return this.#inputHolders.size > 0 || this.isPaused();
  }

  /**
   * Returns the time for read deadlines: the server's time `nowMs`, minus all the time for which the input was blocked
   * or waited for the scheduler. A client therefore does not time out because the server is busy. Call this method
   * whenever `nowMs` has advanced.
   */
  getDeadlineClockMs(nowMs: number): number {
    if (this.#isScheduled || this.isBlocked) this.#waitedMs += nowMs - (this.#clockReadAtMs ?? nowMs);
    this.#clockReadAtMs = nowMs;
    return nowMs - this.#waitedMs;
  }

  /**
   * Stops or resumes the delivery of input. This is independent of `pause` and `resume`, which the HTTP parser of
   * Node.js calls itself. Input resumes once every `holder` has let go.
   */
  setInputHeld(isHeld: boolean, holder: object = this): void {
    if (isHeld) this.#inputHolders.add(holder);
    else this.#inputHolders.delete(holder);
    this.#schedule();
  }

  /**
   * Runs expensive work when the scheduler next serves this connection. The work is dropped if the connection closes.
   */
  scheduleTask(task: Task): void {
    this.#tasks.push(task);
    this.#schedule();
  }

  /**
   * Ends when the protocol has processed all that the client has sent so far, whether or not the client keeps sending.
   * Resume it once in each turn. It yields {@link bytesRead}.
   */
  *followQueuedInput(): Generator<number, void> {
    // The socket reads all that the system has, unless its own buffer becomes full.
    const endBytesMax = this.bytesRead + QUEUED_BYTES_MAX;
    let endBytes = this.bytesRead;
    for (let mayHaveMore = true; mayHaveMore && endBytes < endBytesMax && !this.destroyed;) {
      const startBytes = this.bytesRead;
      yield startBytes;
      endBytes = this.bytesRead + this.#input.length + this.#socket.readableLength;
      mayHaveMore = endBytes - startBytes >= this.#socket.readableHighWaterMark;
    }

    // The protocol gets later input only when its tasks for the earlier input are done. HTTP/1.1 begins a request when
    // the one before has its response, so output counts as work too. But the output of a watch may never end.
    let responseCount = 0;
    for (let quietCount = 0; quietCount < QUIET_TURNS && this.bytesRead <= endBytes && !this.destroyed;) {
      const { bytesWritten } = this;
      yield this.bytesRead;
      // A protocol that has stopped reading may hold the rest of its last slice.
      const hasUnreadInput = this.bytesRead < endBytes || this.isBlocked;
      const isResponding = !hasUnreadInput && this.bytesWritten > bytesWritten && responseCount < PARSED_REQUESTS_MAX;
      if (isResponding) responseCount += 1;
      quietCount = hasUnreadInput || isResponding || this.#isScheduled ? 0 : quietCount + 1;
    }
  }

  override _read(): void {
    this.#wantsInput = true;
    this.#schedule();
  }

  override _write(chunk: Uint8Array | string, encoding: BufferEncoding, done: WriteCallback): void {
    this.#socket.write(chunk, encoding, done);
  }

  override _writev(parts: { chunk: Uint8Array | string; encoding: BufferEncoding }[], done: WriteCallback): void {
    this.#socket.cork();
    for (const [i, { chunk, encoding }] of parts.entries()) {
      this.#socket.write(chunk, encoding, i === parts.length - 1 ? done : undefined);
    }
    this.#socket.uncork();
  }

  override _final(done: WriteCallback): void {
    this.#socket.end(done);
  }

  override _destroy(error: Error | null, done: WriteCallback): void {
    this.#socket.destroy();
    done(error);
  }

  get #hasWork(): boolean {
    if (this.destroyed) return false;
    if (this.#tasks.length > 0) return true;
    return this.#wantsInput && this.#inputHolders.size === 0 && (this.#input.length > 0 || this.#hasInputEnded);
  }

  #schedule(): void {
    if (this.#isScheduled || !this.#hasWork) return;
    this.#isScheduled = true;
    this.#scheduler.run(this.#step);
  }

  readonly #step = (): void => {
    if (this.#hasWork) (this.#tasks.shift() ?? this.#pushSlice)();
    // The next step waits for the microtasks of this one, so that the scheduler counts their time, too.
    if (this.#hasWork) queueMicrotask(this.#scheduleNext);
    else this.#isScheduled = false;
  };

  readonly #scheduleNext = (): void => this.#scheduler.run(this.#step);

  readonly #pushSlice = (): void => {
    const input = this.#input;
    this.#wantsInput = false;
    if (input.length === 0) {
      this.push(null);
      return;
    }
    const isLast = input.length <= SLICE_BYTES;
    const slice = isLast ? input : input.subarray(0, SLICE_BYTES);
    this.#input = isLast ? EMPTY_BUFFER : input.subarray(SLICE_BYTES);
    this.bytesRead += slice.length;
    this.push(slice);
    if (isLast) this.#socket.resume();
  };
}
