/**
 * Detects stalled and idle clients by comparing the counters of their sockets at intervals.
 *
 * Data that the client's HTTP/2 flow-control windows hold back never reaches the socket, so it does not count as a
 * stall. This is intended, because the client may be paused in a debugger. Admission control limits the size of that
 * data, and TCP keep-alive detects a dead machine.
 */

import type { Socket } from 'node:net';
import type { ConnectionHost } from './connection.ts';

type Counters = Pick<Socket, 'bytesRead' | 'bytesWritten' | 'writableLength'>;

export class IdleTimeout {
  /** When data last moved in either direction. */
  #activeAtMs: number;
  readonly #socket: Counters;
  readonly #host: Pick<ConnectionHost, 'limits' | 'nowMs'>;
  #sentBytes = 0;
  #readBytes = 0;
  /** When the client was last seen to read from the pending output, or undefined while no output is pending. */
  #stalledSinceMs: number | undefined;

  constructor(socket: Counters, host: Pick<ConnectionHost, 'limits' | 'nowMs'>) {
    this.#socket = socket;
    this.#host = host;
    this.#activeAtMs = host.nowMs();
  }

  /**
   * Compares the socket's counters with those of the previous call.
   *
   * @returns `stalled` if the client has read none of the pending output for `writeStallMs`, `idle` if there has been
   *   no traffic for `idleMs`, and otherwise undefined
   */
  check(): 'stalled' | 'idle' | undefined {
    const { bytesRead, bytesWritten, writableLength } = this.#socket;
    const { idleMs, writeStallMs } = this.#host.limits;
    const nowMs = this.#host.nowMs();
    const sentBytes = bytesWritten - writableLength;
    const hasClientRead = sentBytes !== this.#sentBytes;
    if (hasClientRead || bytesRead !== this.#readBytes) this.#activeAtMs = nowMs;
    this.#sentBytes = sentBytes;
    this.#readBytes = bytesRead;
    if (writableLength === 0) {
      this.#stalledSinceMs = undefined;
      return nowMs - this.#activeAtMs > idleMs ? 'idle' : undefined;
    }
    if (hasClientRead || this.#stalledSinceMs === undefined) this.#stalledSinceMs = nowMs;
    return nowMs - this.#stalledSinceMs > writeStallMs ? 'stalled' : undefined;
  }
}
