/**
 * The sending side of a session (thesis §6.3), at a client or a node. It numbers the writes and tracks which are still
 * pending.
 */

import type { CommandSession } from '../kv/command.ts';
import { assert } from '../lib/assert.ts';
import type { Random } from '../lib/random.ts';

/**
 * Ids at or above this value belong to the sessions of nodes (node/requests/proxy-session.ts), and lower ids to the
 * sessions of clients.
 */
export const NODE_SESSION_ID_MIN: number = 2 ** 52;

/**
 * The exclusive upper bound of clients' session ids. The ids have at most 14 digits, because clients written in Lua
 * would round longer numbers when they encode JSON.
 */
const CLIENT_SESSION_IDS_END = 10 ** 14;

/**
 * Generates the id of a new session, with at least 46 random bits. Ids must be hard to guess, because whoever knows an
 * id can write in that session. The store would then mistake the owner's next writes for retries, and acknowledge them
 * without applying them.
 */
export function generateSessionId(random: Pick<Random, 'uint32'>, owner: 'client' | 'node'): number {
  const bits = (random.uint32() >>> 12) * 2 ** 32 + random.uint32();
  return owner === 'node' ? NODE_SESSION_ID_MIN + bits : Math.max(1, bits % CLIENT_SESSION_IDS_END);
}

/**
 * The maximum difference between the sequence numbers of the oldest and the newest pending write. The store keeps the
 * results of far more writes per session for deduplication.
 */
const WINDOW_SIZE = 1024;

export class Session {
  readonly id: number;
  #nextSeq = 1;
  /** All writes with a lower sequence number have completed or were abandoned. */
  #ackedBelow = 1;
  /** `#isPending[seq % WINDOW_SIZE]` tells whether write `seq` is pending. */
  readonly #isPending: boolean[] = Array.from({ length: WINDOW_SIZE }, () => false);

  constructor(id: number) {
    this.id = id;
  }

  /**
   * Allocates a sequence number, which is in use until {@link releaseSeq}. Returns undefined while the window is full.
   */
  allocateSeq(): number | undefined {
    const seq = this.#nextSeq;
    if (seq >= this.#ackedBelow + WINDOW_SIZE) return undefined;
    this.#nextSeq += 1;
    this.#isPending[seq % WINDOW_SIZE] = true;
    return seq;
  }

  /**
   * Creates the session fields to send with write `seq`. They are created anew for every attempt, so that `ackedBelow`
   * is current.
   */
  createCommandSession(seq: number): CommandSession {
    return { id: this.id, seq, ackedBelow: this.#ackedBelow };
  }

  /**
   * Marks a write as completed or abandoned. Once a later write has carried an `ackedBelow` above `seq`, the store
   * rejects any delayed attempt of this write.
   */
  releaseSeq(seq: number): void {
    assert(
      seq >= this.#ackedBelow && this.#isPending[seq % WINDOW_SIZE] === true,
      'A sequence number must be released only once',
    );
    this.#isPending[seq % WINDOW_SIZE] = false;
    while (this.#ackedBelow < this.#nextSeq && this.#isPending[this.#ackedBelow % WINDOW_SIZE] === false) {
      this.#ackedBelow += 1;
    }
  }
}
