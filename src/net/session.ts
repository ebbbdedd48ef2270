/** The half of a session that numbers its writes (thesis §6.3), at a client or at a node, and tracks which have ended. */
import { assert } from '../lib/assert.ts';
import type { Random } from '../lib/random.ts';
import type { CommandSession } from '../kv/command.ts';

/** Ids from this one up belong to the sessions of nodes (node/proxy-session.ts), and lower ids to the sessions of clients. */
export const NODE_SESSION_ID_MIN: number = 2 ** 52;

/** The ids of clients have at most 14 digits, because Lua's JSON encoder rounds longer numbers. */
export const CLIENT_SESSION_IDS_END: number = 10 ** 14;

/**
 * Draws the id of a new session, with 46 random bits or more. Whoever knows an id can write in that session, and the store would then
 * mistake the owner's next writes for retries: it would acknowledge them without applying them.
 */
export function drawSessionId(random: Pick<Random, 'uint32'>, owner: 'client' | 'node'): number {
  const bits = (random.uint32() >>> 12) * 2 ** 32 + random.uint32();
  return owner === 'node' ? NODE_SESSION_ID_MIN + bits : Math.max(1, bits % CLIENT_SESSION_IDS_END);
}

/** Writes between the oldest unanswered one and the newest: far fewer than the store remembers for a session. */
const WINDOW = 1024;

export class Session {
  readonly id: number;
  #nextSeq = 1;
  /** All writes below have ended. */
  #ackedBelow = 1;
  /** Whether write `seq` is unanswered, at `seq % WINDOW`. */
  readonly #inUse: boolean[] = Array.from({ length: WINDOW }, () => false);

  constructor(id: number) {
    this.id = id;
  }

  /** The number of the next write, until {@link end}; undefined while the window is full. */
  take(): number | undefined {
    const seq = this.#nextSeq;
    if (seq >= this.#ackedBelow + WINDOW) return undefined;
    this.#nextSeq += 1;
    this.#inUse[seq % WINDOW] = true;
    return seq;
  }

  /** The tag of write `seq`, made anew for every attempt. */
  tag(seq: number): CommandSession {
    return { id: this.id, seq, ackedBelow: this.#ackedBelow };
  }

  /** The write was answered or given up. An attempt still in flight is refused once a later write has acknowledged this one. */
  end(seq: number): void {
    assert(seq >= this.#ackedBelow && this.#inUse[seq % WINDOW] === true, 'A write ends once');
    this.#inUse[seq % WINDOW] = false;
    while (this.#ackedBelow < this.#nextSeq && this.#inUse[this.#ackedBelow % WINDOW] === false)
      this.#ackedBelow += 1;
  }
}
