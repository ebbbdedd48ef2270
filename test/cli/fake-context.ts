/** Runs commands in this process, in a context that has in-memory streams and receives no signals. */

import type { Context } from '../../src/cli/command.ts';
import { readAll } from '../../src/cli/io/input-file.ts';
import { CliOutput } from '../../src/cli/io/output.ts';
import type { Sink } from '../../src/cli/io/output.ts';
import { run } from '../../src/cli/main.ts';

/** Collects the output. `breakPipe` makes it fail like a pipe without a reader. */
export class MemorySink implements Sink {
  readonly isTTY: boolean;
  readonly #chunks: Buffer[] = [];
  #onError: (error: Error) => void = () => {};

  constructor(isTTY = false) {
    this.isTTY = isTTY;
  }

  get text(): string {
    return Buffer.concat(this.#chunks).toString('utf8');
  }

  get bytes(): Buffer {
    return Buffer.concat(this.#chunks);
  }

  write(chunk: string | Uint8Array, done?: (error?: Error | null) => void): boolean {
    this.#chunks.push(Buffer.from(chunk));
    done?.();
    return true;
  }

  on(_event: 'error', listener: (error: Error) => void): this {
    this.#onError = listener;
    return this;
  }

  /** An in-memory sink needs no back-pressure. */
  once(): this {
    return this;
  }

  breakPipe(): void {
    this.#onError(Object.assign(new Error('write EPIPE'), { code: 'EPIPE' }));
  }
}

export interface FakeContext extends Context {
  readonly outSink: MemorySink;
  readonly errSink: MemorySink;
}

export interface FakeContextOptions {
  readonly isTty?: boolean;
  readonly isInBackground?: boolean;
  readonly env?: Record<string, string>;
  readonly stdin?: string | Uint8Array;
}

/** The exit code and the output of a command. */
export interface CommandResult {
  readonly code: number;
  readonly out: string;
  readonly err: string;
}

/**
 * Runs one command line to completion in this process. A child process takes ten times as long, so use `processes.ts`
 * only for tests that need a real process.
 */
export async function runInProcess(argv: readonly string[], options: FakeContextOptions = {}): Promise<CommandResult> {
  const context = createFakeContext(options);
  const code = await run(argv, context);
  return { code, out: context.outSink.text, err: context.errSink.text };
}

export function createFakeContext(options: FakeContextOptions): FakeContext {
  const outSink = new MemorySink(options.isTty);
  const errSink = new MemorySink(options.isTty);
  return {
    outSink,
    errSink,
    out: new CliOutput(outSink),
    err: new CliOutput(errSink),
    env: options.env ?? {},
    isStdinTty: options.isTty === true,
    isInBackground: () => options.isInBackground === true,
    readStdin: (bytesMax) => readAll(splitIntoChunks(Buffer.from(options.stdin ?? '')), bytesMax),
    watchSignals: () => ({ stopped: new Promise(() => {}), isStopped: false, [Symbol.dispose]: () => {} }),
  };
}

/** Yields chunks of growing size. The first chunks are so small that they split characters and lines. */
async function* splitIntoChunks(bytes: Uint8Array): AsyncGenerator<Uint8Array> {
  await Promise.resolve();
  let from = 0;
  for (let size = 3; from < bytes.length; size += size >> 1) {
    yield bytes.subarray(from, from + size);
    from += size;
  }
}
