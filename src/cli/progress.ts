/** Shows the progress of a long task in one line on standard error, which is overwritten and finally removed. */
import type { Args } from './args.ts';
import type { Context } from './command.ts';
import { formatBytes } from '../lib/units.ts';

const PROGRESS_MS = 200;
const BAR_CELLS = 20;
const NAME_CHARACTERS_MAX = 30;

/** Shows nothing without a terminal, and with `--json`. */
export class ProgressLine {
  readonly #context: Context;
  readonly #isShown: boolean;
  #nextMs: number;
  #isDirty = false;

  constructor(context: Context, args: Args) {
    this.#context = context;
    this.#isShown = context.err.isTty && !args.has('json');
    this.#nextMs = performance.now() + PROGRESS_MS;
  }

  /** Shows `text`, unless another line was shown a moment ago. */
  show(text: string): void {
    const nowMs = performance.now();
    if (!this.#isShown || nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + PROGRESS_MS;
    this.#isDirty = true;
    this.#context.err.write(`\r${text}\u001b[K`);
  }

  /** Removes the line. Call it before any other output, and at the end. */
  clear(): void {
    if (this.#isDirty) this.#context.err.write('\r\u001b[K');
    this.#isDirty = false;
  }
}

/** Formats a line such as `▓▓▓▓▓░░░░░░░░░░░░░░░  25%  3.0 of 12.0 MiB  wal/000001.wal`. `done` may exceed `total`. */
export function formatProgressBar(done: number, total: number, name: string): string {
  const share = total <= 0 ? 1 : Math.min(1, done / total);
  const cells = Math.floor(share * BAR_CELLS);
  const bar = '▓'.repeat(cells) + '░'.repeat(BAR_CELLS - cells);
  const percent = `${Math.floor(share * 100)}%`.padStart(4);
  return `${bar} ${percent}  ${formatBytes(done)} of ${formatBytes(Math.max(done, total))}  ${name.slice(-NAME_CHARACTERS_MAX)}`;
}
