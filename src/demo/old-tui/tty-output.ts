/** Writes frames to the terminal without blocking, and the final control sequences synchronously. */
import { constants, openSync, writeSync } from 'node:fs';
import type { FrameOutput } from './frame-sink.ts';

const STDOUT = 1;
const RETRY_MS = 10;
/** Retries of the final write, RETRY_MS apart, while the terminal accepts nothing (Ctrl-S). */
const FINAL_ATTEMPTS_MAX = 50;

/**
 * The terminal on standard output. Node writes to terminals synchronously, so that a stopped or slow one (Ctrl-S, ssh) would block
 * the main thread of the cluster. This opens the terminal a second time, non-blocking, and retries the rest later. On Windows it
 * uses Node's own stream, which does not block and translates for the console.
 */
export class TtyOutput implements FrameOutput {
  readonly #fd: number;
  readonly #direct: ((text: string, done: () => void) => void) | undefined;
  #rest: Uint8Array = new Uint8Array(0);
  #done: (() => void) | undefined;
  #timer: NodeJS.Timeout | undefined;

  /** Create it before `process.stdout.write` is replaced. */
  constructor() {
    const isWindows = process.platform === 'win32';
    const write = process.stdout.write.bind(process.stdout);
    this.#fd = isWindows ? STDOUT : openTerminal();
    this.#direct = isWindows ? (text, done) => void write(text, () => done()) : undefined;
  }

  write(text: string, done: () => void): void {
    if (this.#direct !== undefined) {
      this.#direct(text, done);
      return;
    }
    this.#rest = Buffer.from(text);
    this.#done = done;
    this.#push();
  }

  /** Drops the rest of the pending write, which counts as done. */
  abandon(): void {
    clearTimeout(this.#timer);
    this.#rest = new Uint8Array(0);
    this.#finish();
  }

  /** Drops the pending write and writes `text` synchronously, also while the process exits. Gives up after half a second. */
  writeNow(text: string): void {
    this.abandon();
    let bytes: Uint8Array = Buffer.from(text);
    for (let attempt = 0; attempt < FINAL_ATTEMPTS_MAX && bytes.length > 0; attempt++) {
      const written = writeSome(this.#fd, bytes);
      if (written === undefined) return;
      bytes = bytes.subarray(written);
      if (bytes.length > 0) sleep(RETRY_MS);
    }
  }

  #push(): void {
    const written = writeSome(this.#fd, this.#rest);
    // If the terminal is gone, SIGHUP will end the process.
    this.#rest = written === undefined ? new Uint8Array(0) : this.#rest.subarray(written);
    if (this.#rest.length === 0) this.#finish();
    else this.#timer = setTimeout(() => this.#push(), RETRY_MS);
  }

  #finish(): void {
    const done = this.#done;
    this.#done = undefined;
    done?.();
  }
}

/** A `write` like that of Node's streams that passes the text to `take`. */
export function writeTo(
  take: (text: string) => void,
): (chunk: string | Uint8Array, encoding?: unknown, done?: unknown) => boolean {
  return (chunk, encoding, done) => {
    take(typeof chunk === 'string' ? chunk : new TextDecoder().decode(chunk));
    const callback = typeof encoding === 'function' ? encoding : done;
    if (typeof callback === 'function') process.nextTick(callback);
    return true;
  };
}

/** Opens a descriptor of its own: O_NONBLOCK on a shared one would affect other programs on this terminal. */
function openTerminal(): number {
  try {
    return openSync('/dev/tty', constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    // No controlling terminal (a container's console): standard output itself, blocking.
    return STDOUT;
  }
}

/** @returns the number of bytes taken; undefined when the terminal is gone */
function writeSome(fd: number, bytes: Uint8Array): number | undefined {
  try {
    return writeSync(fd, bytes);
  } catch (error) {
    return error instanceof Error && 'code' in error && error.code === 'EAGAIN' ? 0 : undefined;
  }
}

function sleep(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
