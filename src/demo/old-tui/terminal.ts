/** Takes over the terminal, and restores it however the process ends: by key, by signal, by exception. It draws nothing. */
import type { FrameSize } from './frame-sink.ts';
import { ESCAPE_WAIT_MS, KeyDecoder, type Key } from './keys.ts';
import { type TtyOutput, writeTo } from './tty-output.ts';

/* Alternate screen, cursor hidden, no automatic wrap (the last cell must not scroll), bracketed paste. */
const ENTER = '\u001b[?1049h\u001b[?25l\u001b[?7l\u001b[?2004h';
/* ESC \ first: it ends the sequence that a half-written frame may have left open. */
const LEAVE = '\u001b\\\u001b[0m\u001b[?2026l\u001b[?2004l\u001b[?7h\u001b[?25h\u001b[?1049l';

/** Exit code after an exception (EX_SOFTWARE of sysexits.h). */
const EXIT_INTERNAL = 70;
const HANGUP_EXIT = 129;
const SIGNAL_EXITS: readonly (readonly [signal: 'SIGINT' | 'SIGTERM' | 'SIGHUP', code: number])[] = [
  ['SIGINT', 130],
  ['SIGTERM', 143],
  ['SIGHUP', HANGUP_EXIT],
];
/** How long the caller may take to stop the cluster after a signal, before the process ends anyway. */
const SIGNAL_GRACE_MS = 5000;
const RESIZE_SETTLE_MS = 50;
const RESUME_CHECK_MS = 100;

/** Callbacks of the terminal. All optional; each may be replaced at any time. */
export interface TerminalListeners {
  onKeys?: (keys: readonly Key[]) => void;
  onResize?: (size: FrameSize) => void;
  /** A signal has arrived. The terminal is restored already, and the exit code set. */
  onSignal?: () => void;
  /** Called before the terminal is restored, also at a crash. Write nothing after it. */
  onLeave?: () => void;
  /** The process continues after a suspension. */
  onEnter?: () => void;
  /** Stray output of this process, which would have spoilt the screen. */
  onStray?: (text: string) => void;
}

/** The process's own terminal. There is one; {@link Terminal.enter} and {@link Terminal.restore} may alternate. */
export class Terminal {
  readonly listeners: TerminalListeners = {};
  readonly #output: TtyOutput;
  readonly #keys = new KeyDecoder();
  readonly #undo: (() => void)[] = [];
  readonly #captured: (() => void)[] = [];
  #isEntered = false;
  #isStopped = false;
  #escapeTimer: NodeJS.Timeout | undefined;
  #resizeTimer: NodeJS.Timeout | undefined;

  constructor(output: TtyOutput) {
    this.#output = output;
  }

  /** Columns and rows now; 80 by 24 when the terminal does not say. */
  get size(): FrameSize {
    const { columns, rows } = process.stdout;
    return { columns: columns > 0 ? columns : 80, rows: rows > 0 ? rows : 24 };
  }

  /** Registers all handlers, then takes over the terminal. Call once. */
  open(): void {
    const { stdin, stdout } = process;
    this.#on(process, 'exit', () => this.restore());
    this.#on(process, 'uncaughtException', (error: unknown) => this.crash(error));
    this.#on(process, 'unhandledRejection', (error: unknown) => this.crash(error));
    for (const [signal, code] of SIGNAL_EXITS) this.#on(process, signal, () => this.#end(code));
    if (process.platform !== 'win32') {
      this.#on(process, 'SIGTSTP', () => this.#stop());
      this.#on(process, 'SIGCONT', () => this.#resume());
    }
    this.#on(stdin, 'data', (bytes: Uint8Array) => this.#receive(bytes));
    // The terminal is gone. Its signal (SIGHUP) may come later.
    this.#on(stdin, 'error', () => this.#end(HANGUP_EXIT));
    this.#on(stdout, 'resize', () => this.#resized());
    this.#undo.push(() => stdin.pause());
    this.enter();
  }

  /** Takes over the terminal. Idempotent. */
  enter(): void {
    if (this.#isEntered) return;
    this.#isEntered = true;
    this.#output.writeNow(ENTER);
    if (process.stdin.isTTY) process.stdin.setRawMode(true);
    process.stdin.resume();
    this.#captureOutput();
  }

  /** Restores the terminal, synchronously. Idempotent. */
  restore(): void {
    if (!this.#isEntered) return;
    this.#isEntered = false;
    this.listeners.onLeave?.();
    this.#releaseOutput();
    this.#output.writeNow(LEAVE);
    try {
      if (process.stdin.isTTY) process.stdin.setRawMode(false);
    } catch {
      return; // the terminal is gone, and its mode with it
    }
  }

  /** Restores the terminal for good, and removes all handlers. */
  close(): void {
    this.restore();
    clearTimeout(this.#escapeTimer);
    clearTimeout(this.#resizeTimer);
    for (const undo of this.#undo.splice(0)) undo();
  }

  /** Ends the process after a bug: restores the terminal, then prints the error. */
  crash(error: unknown): void {
    this.restore();
    const text = error instanceof Error ? (error.stack ?? error.message) : String(error);
    process.exitCode = EXIT_INTERNAL;
    process.stderr.write(`${text}\n`);
    process.exit(EXIT_INTERNAL);
  }

  /** Ctrl-Z: stops this process and the others of its job (npx, npm), as the terminal itself would have. */
  suspend(): void {
    if (process.platform !== 'win32') process.kill(0, 'SIGTSTP');
  }

  #end(code: number): void {
    this.restore();
    process.exitCode = code;
    setTimeout(() => process.exit(code), SIGNAL_GRACE_MS).unref();
    if (this.listeners.onSignal === undefined) process.exit(code);
    else this.listeners.onSignal();
  }

  /* Without our handler, the signal stops the process as usual. The kernel ignores it if nothing could continue the process (an
   * orphaned job): then the timer takes over the terminal again. */
  #stop(): void {
    this.restore();
    this.#isStopped = true;
    process.removeAllListeners('SIGTSTP');
    process.kill(process.pid, 'SIGTSTP');
    setTimeout(() => {
      if (this.#isStopped) this.#resume();
    }, RESUME_CHECK_MS);
  }

  #resume(): void {
    this.#isStopped = false;
    if (process.listenerCount('SIGTSTP') === 0) this.#on(process, 'SIGTSTP', () => this.#stop());
    // After SIGSTOP, which has no handler, the shell has changed the terminal's modes.
    if (this.#isEntered) this.restore();
    this.enter();
    this.listeners.onEnter?.();
  }

  #receive(bytes: Uint8Array): void {
    clearTimeout(this.#escapeTimer);
    this.#deliver(this.#keys.push(bytes));
    if (this.#keys.isPending) {
      this.#escapeTimer = setTimeout(() => this.#deliver(this.#keys.flush()), ESCAPE_WAIT_MS);
    }
  }

  #deliver(keys: readonly Key[]): void {
    if (keys.length > 0) this.listeners.onKeys?.(keys);
  }

  /* A window dragged by the mouse reports dozens of sizes. */
  #resized(): void {
    clearTimeout(this.#resizeTimer);
    this.#resizeTimer = setTimeout(() => this.listeners.onResize?.(this.size), RESIZE_SETTLE_MS);
  }

  #on(emitter: NodeJS.EventEmitter, event: string, run: Parameters<typeof emitter.on>[1]): void {
    emitter.on(event, run);
    this.#undo.push(() => emitter.off(event, run));
  }

  /* Other output of this process (a warning, a stray console.log) would land in the middle of a frame. */
  #captureOutput(): void {
    for (const stream of [process.stdout, process.stderr]) {
      // oxlint-disable-next-line typescript/unbound-method -- it is put back as it is, and called as the stream's own method
      const original = stream.write;
      stream.write = writeTo((text) => this.listeners.onStray?.(text));
      this.#captured.push(() => {
        stream.write = original;
      });
    }
  }

  #releaseOutput(): void {
    for (const undo of this.#captured.splice(0)) undo();
  }
}
