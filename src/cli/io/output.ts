/** Writes to the standard streams in order, and stops silently when the reader has closed the pipe (EPIPE). */

import { writeSync } from 'node:fs';
import { getErrorCode } from '../../lib/errors.ts';
import { replaceUnsafe, sanitize } from '../../lib/text.ts';

const CLOSED_PIPE_CODES: ReadonlySet<unknown> = new Set(['EPIPE', 'ECONNRESET']);

/** The part of a stream such as `process.stdout` that this module uses. */
export interface Sink {
  readonly isTTY?: boolean;
  readonly columns?: number;
  write(chunk: string | Uint8Array, done?: (error?: Error | null) => void): boolean;
  on(event: 'error', listener: (error: Error) => void): unknown;
  once(event: 'drain', listener: () => void): unknown;
}

/**
 * Writes to a file or a non-terminal device. It replaces Node's own stream, which drops the rest of a chunk after a
 * partial write, for example on a full disk.
 */
export class FileSink implements Sink {
  readonly #descriptor: number;
  #onError: (error: Error) => void = () => {};

  constructor(descriptor: number) {
    this.#descriptor = descriptor;
  }

  write(chunk: string | Uint8Array, done?: (error?: Error | null) => void): boolean {
    try {
      writeAll(this.#descriptor, chunk);
    } catch (error) {
      this.#onError(error instanceof Error ? error : new Error(String(error)));
    }
    done?.();
    return true;
  }

  on(_event: 'error', listener: (error: Error) => void): void {
    this.#onError = listener;
  }

  /** Does nothing: writes to a file are synchronous, so there is never a `drain` event. */
  once(): void {}
}

/** Writes the whole chunk, continuing after partial writes. */
export function writeAll(descriptor: number, chunk: string | Uint8Array): void {
  const bytes = typeof chunk === 'string' ? Buffer.from(chunk) : chunk;
  for (let offset = 0; offset < bytes.length;) offset += writeSync(descriptor, bytes, offset);
}

/** Writes to one stream. After a broken pipe it drops all output, and {@link CliOutput.closed} resolves. */
export class CliOutput {
  readonly isTty: boolean;
  /** Resolves when the reader has closed the pipe. It never rejects. */
  readonly closed: Promise<void>;
  readonly #sink: Sink;
  readonly #adjustCommands: (message: string) => string;
  #isClosed = false;
  #failure: Error | undefined;
  #resolveClosed: () => void = () => {};
  #wakeWriter: () => void = () => {};

  /** @param adjustCommands rewrites the commands that a message suggests, to suit how the program was started */
  constructor(sink: Sink, adjustCommands = (message: string): string => message) {
    this.#sink = sink;
    this.#adjustCommands = adjustCommands;
    this.isTty = sink.isTTY === true;
    this.closed = new Promise((resolve) => {
      this.#resolveClosed = resolve;
    });
    sink.on('error', (error) => {
      if (this.isTty || CLOSED_PIPE_CODES.has(getErrorCode(error))) {
        this.#isClosed = true;
        this.#resolveClosed();
      } else {
        // Writing continues, because the disk may have space again later.
        this.#failure ??= error;
      }
      this.#wakeWriter();
    });
  }

  /** The first error that caused output to be lost, such as a full disk. A closed pipe does not count. */
  get failure(): Error | undefined {
    return this.#failure;
  }

  /** The current width of the terminal, if the stream is one. */
  get columns(): number | undefined {
    return this.#sink.columns;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** Writes `chunk` unchanged. Returns false if the stream's buffer is full, in which case a `drain` event follows. */
  write(chunk: string | Uint8Array): boolean {
    if (this.#isClosed || chunk.length === 0) return true;
    return this.#sink.write(chunk);
  }

  /** Calls `listener` once, when the stream's buffer has drained. */
  once(event: 'drain', listener: () => void): void {
    this.#sink.once(event, listener);
  }

  /**
   * Writes `chunk` unchanged, and resolves when the stream can take more or has failed. Output as large as a
   * store must be written this way, or it would pile up in memory in front of a slow reader.
   */
  async writeAndWait(chunk: string | Uint8Array): Promise<void> {
    const hasBufferSpace = this.write(chunk);
    if (hasBufferSpace || this.#isClosed || this.#failure !== undefined) return;
    await new Promise<void>((resolve) => {
      this.#wakeWriter = resolve;
      this.once('drain', resolve);
    });
  }

  /** Writes one line of a message, with the characters that are unsafe for a terminal replaced. */
  line(text: string): void {
    this.dataLine(this.#adjustCommands(text));
  }

  /** Like {@link line}, for a line that shows the content of a user's file or store, and suggests no command. */
  dataLine(text: string): void {
    this.write(`${sanitize(text)}\n`);
  }

  json(value: unknown): void {
    this.write(`${formatSafeJson(value)}\n`);
  }

  /** Resolves when all output has been written, or the pipe is closed. */
  async flush(): Promise<void> {
    if (this.#isClosed) return;
    await Promise.race([this.closed, new Promise<void>((resolve) => this.#sink.write('', () => resolve()))]);
  }
}

/** Formats a value as JSON with escaped control characters, so that it is safe for a terminal. */
export function formatSafeJson(value: unknown): string {
  return replaceUnsafe(JSON.stringify(value), (character) =>
    character.replaceAll(/[^]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`),
  );
}
