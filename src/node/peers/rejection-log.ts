/**
 * Limits the lines that a node logs about rejections. A rejected node tries again many times a second, and several such
 * nodes may take turns under one id, each with a reason of its own. So the limit is one for all peers.
 */

import type { EventSink } from '../events.ts';

/** Within this time, a line is not repeated, and at most `LINES_MAX` lines are logged. */
const PERIOD_MS = 60_000;
const LINES_MAX = 16;

export class RejectionLog {
  readonly #sink: Pick<EventSink, 'logEvent'>;
  /** The lines that were logged in the current period. */
  readonly #lines: Set<string> = new Set();
  #periodStartMs = -Infinity;

  constructor(sink: Pick<EventSink, 'logEvent'>) {
    this.#sink = sink;
  }

  add(kind: 'rejectPeer' | 'rejectedByPeer', line: string, nowMs: number): void {
    if (nowMs - this.#periodStartMs >= PERIOD_MS) {
      this.#periodStartMs = nowMs;
      this.#lines.clear();
    }
    if (this.#lines.has(line) || this.#lines.size >= LINES_MAX) return;

    this.#lines.add(line);
    this.#sink.logEvent('notice', kind, line);
    if (this.#lines.size === LINES_MAX) {
      this.#sink.logEvent(
        'notice',
        kind,
        'logs no more refusals for up to a minute; "oxide-kv status" shows the current ones',
      );
    }
  }
}
