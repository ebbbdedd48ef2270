/**
 * Shows the progress of a long task on standard error, in a single line that is overwritten at each update and erased
 * at the end.
 */

import { formatBytes } from '../../lib/units.ts';
import type { Context } from '../command.ts';
import type { JsonFlags } from '../options/client-options.ts';

const UPDATE_INTERVAL_MS = 200;
const BAR_CELLS = 20;
const NAME_CHARACTERS_MAX = 30;

/** A progress line. It is disabled if standard error is not a terminal, or if `--json` is given. */
export class ProgressLine {
  readonly #context: Context;
  readonly #isEnabled: boolean;
  #nextUpdateMs: number;
  #isVisible = false;

  constructor(context: Context, flags: JsonFlags) {
    this.#context = context;
    this.#isEnabled = context.err.isTty && !flags.json;
    this.#nextUpdateMs = performance.now() + UPDATE_INTERVAL_MS;
  }

  /** Shows `text`, unless another line was shown a moment ago. */
  show(text: string): void {
    const nowMs = performance.now();
    if (!this.#isEnabled || nowMs < this.#nextUpdateMs) return;
    this.#nextUpdateMs = nowMs + UPDATE_INTERVAL_MS;
    this.#isVisible = true;
    this.#context.err.write(`\r${text}\u001b[K`);
  }

  /** Removes the line. Call it before any other output, and at the end. */
  clear(): void {
    if (this.#isVisible) this.#context.err.write('\r\u001b[K');
    this.#isVisible = false;
  }
}

/**
 * Formats a line such as `▓▓▓▓▓░░░░░░░░░░░░░░░  25%  3.0 of 12.0 MiB  wal/000001.wal`. `doneBytes` may exceed
 * `totalBytes`.
 */
export function formatProgressBar(doneBytes: number, totalBytes: number, name: string): string {
  const fraction = totalBytes <= 0 ? 1 : Math.min(1, doneBytes / totalBytes);
  const filledCells = Math.floor(fraction * BAR_CELLS);
  const bar = '▓'.repeat(filledCells) + '░'.repeat(BAR_CELLS - filledCells);
  const percent = `${Math.floor(fraction * 100)}%`.padStart(4);
  return `${bar} ${percent}  ${formatBytes(doneBytes)} of ${formatBytes(Math.max(doneBytes, totalBytes))}  ${name.slice(-NAME_CHARACTERS_MAX)}`;
}
