/** Runs the built `oxide-kv` as a child process, as a shell would. No child outlives this process. */
import { spawn } from 'node:child_process';
import type { ChildProcessWithoutNullStreams } from 'node:child_process';
import { fileURLToPath } from 'node:url';

/** The path of the built command. It resolves both from the compiled tools and from the sources. */
export const BIN: string = fileURLToPath(
  new URL('dist/bin/oxide-kv.js', import.meta.resolve('oxide-kv/package.json')),
);
const LINES_MAX = 200;

const runningChildren = new Set<ChildProcessWithoutNullStreams>();
process.on('exit', () => {
  for (const child of runningChildren) child.kill('SIGKILL');
});

export interface ProcessResult {
  /** The exit code, or the name of the signal. */
  readonly end: number | string;
  readonly out: string;
  readonly err: string;
}

/** A child process and what it has printed so far. */
export class Cli {
  readonly child: ChildProcessWithoutNullStreams;
  readonly finished: Promise<ProcessResult>;
  readonly #out: Buffer[] = [];
  readonly #err: Buffer[] = [];
  #isOver = false;
  #isExitUnexpected = true;
  #hasTimedOut = false;
  #wake: () => void = () => {};

  /**
   * @param options.program a program to run instead of `oxide-kv`
   * @param options.filesMax how many files and connections the process may have open; needs a POSIX shell
   * @param options.died called with the reason if the process ends without {@link Cli.stop}
   */
  constructor(
    args: readonly string[],
    options: {
      readonly cwd?: string;
      readonly env?: Record<string, string>;
      readonly program?: string;
      readonly filesMax?: number;
      readonly died?: (reason: string) => void;
    } = {},
  ) {
    const { OXIDE_KV_ENDPOINT: _, npm_command: __, ...inherited } = process.env;
    const { filesMax } = options;
    const command = [
      ...(options.program === undefined ? [process.execPath, BIN] : [options.program]),
      ...args,
    ];
    const [program = '', ...rest] =
      filesMax === undefined ? command : ['sh', '-c', `ulimit -n ${filesMax}; exec "$@"`, 'sh', ...command];
    this.child = spawn(program, rest, {
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
      env: { ...inherited, ...options.env },
      // The child is detached from Ctrl-C, so that the caller decides when it ends.
      detached: true,
    });
    runningChildren.add(this.child);
    this.child.stdout.on('data', (chunk: Buffer) => this.#take(this.#out, chunk));
    this.child.stderr.on('data', (chunk: Buffer) => this.#take(this.#err, chunk));
    this.child.stdin.on('error', () => undefined); // The child may exit before reading everything.
    this.finished = new Promise((resolve) => {
      this.child.on('close', (code, signal) => {
        runningChildren.delete(this.child);
        this.#isOver = true;
        this.#wake();
        const end = code ?? signal ?? 'unknown';
        if (this.#isExitUnexpected) options.died?.(`ended by itself with ${end}: ${this.err.trim()}`);
        resolve({ end, out: this.out, err: this.err });
      });
    });
  }

  get out(): string {
    return Buffer.concat(this.#out).toString('utf8');
  }

  get err(): string {
    return Buffer.concat(this.#err).toString('utf8');
  }

  /** The last lines of its standard output. */
  get lines(): readonly string[] {
    return this.out.split('\n').slice(0, -1).slice(-LINES_MAX);
  }

  /** Waits until standard output matches `pattern`. Rejects if the process ends first, or after `withinMs`. */
  async waitForOutput(pattern: RegExp, withinMs: number = 40_000): Promise<RegExpExecArray> {
    const timer = setTimeout(() => {
      this.#hasTimedOut = true;
      this.#wake();
    }, withinMs);
    try {
      for (;;) {
        const match = pattern.exec(this.out);
        if (match !== null) return match;
        const state = this.#isOver ? 'Ended' : this.#hasTimedOut ? `${withinMs} ms` : undefined;
        if (state !== undefined)
          throw new Error(`${state} without ${pattern}\nout: ${this.out}\nerr: ${this.err}`);
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
      }
    } finally {
      clearTimeout(timer);
    }
  }

  /** Ends the process, even if it is suspended. */
  async stop(signal: NodeJS.Signals = 'SIGTERM'): Promise<ProcessResult> {
    this.#isExitUnexpected = false;
    this.child.kill(signal);
    this.child.kill('SIGCONT');
    return await this.finished;
  }

  #take(parts: Buffer[], chunk: Buffer): void {
    parts.push(chunk);
    this.#wake();
  }
}

/** Runs one command to its end. */
export async function cli(
  args: readonly string[],
  options: { readonly stdin?: string | Uint8Array; readonly env?: Record<string, string> } = {},
): Promise<ProcessResult> {
  const process = new Cli(args, options);
  process.child.stdin.end(options.stdin ?? '');
  return await process.finished;
}
