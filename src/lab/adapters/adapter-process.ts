/** A running adapter. It hosts instances of the student's node, and answers one request at a time. */

import { randomUUID } from 'node:crypto';
import { closeSync, fstatSync, openSync, readSync, truncateSync } from 'node:fs';
import { join } from 'node:path';
import type { CodeError } from '../protocol.ts';
import { type Channel, openChannel } from './channel.ts';
import type { Build } from './compile.ts';

const OUTPUT_BYTES_MAX = 1 << 20;

export class AdapterProcess {
  /** The error with which the process has ended. */
  fatalError: CodeError | undefined;
  readonly #channel: Channel;
  readonly #outputPath: string;
  readonly #outputFd: number;
  #settings = '';

  constructor({ directory, command, args }: Build) {
    const pathPrefix = join(directory, randomUUID());
    this.#outputPath = `${pathPrefix}.output`;
    this.#outputFd = openSync(this.#outputPath, 'a+');
    // The user's settings for Python could add packages or remove assertions. Its option -E would ignore them, but also
    // the fixed seed, with which sets of strings have the same order in every process.
    const variables = Object.entries(process.env).filter(([name]) => !/^PYTHON/i.test(name));
    const env = { ...Object.fromEntries(variables), PYTHONHASHSEED: '0' };
    this.#channel = openChannel({ command, args, env, outputFd: this.#outputFd }, pathPrefix);
  }

  get pid(): number | undefined {
    return this.#channel.pid;
  }

  /** Sends a request, after `settings` if these have changed. Returns the reply's lines, or undefined after a crash. */
  exchange(settings: string, request: string): readonly string[] | undefined {
    this.#channel.write(settings === this.#settings ? `${request}\n` : `${settings}\n${request}\n`);
    this.#settings = settings;

    let reply = '';
    while (reply !== '\n' && !reply.endsWith('\n\n')) {
      const text = this.#channel.read();
      if (text === undefined) return undefined;
      reply += text;
    }
    return reply.split('\n').slice(0, -2);
  }

  /** Returns the beginning of what the process has printed since the last call, and discards the rest. */
  takeOutput(): string {
    const { size } = fstatSync(this.#outputFd);
    if (size === 0) return '';
    const buffer = Buffer.alloc(Math.min(size, OUTPUT_BYTES_MAX));
    readSync(this.#outputFd, buffer, 0, buffer.length, 0);
    truncateSync(this.#outputPath);
    return buffer.toString();
  }

  end(error: CodeError): void {
    this.fatalError = error;
    this.#channel.close();
    closeSync(this.#outputFd);
  }
}
