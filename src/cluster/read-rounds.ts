/**
 * Tells the threads of the demo which messages confirm a read that the user has typed (thesis §6.4), so that they are
 * drawn. To a follower, such a heartbeat looks like any other. So its leader notes the round in shared memory.
 */

import { LINK_NODE_ID_MAX } from '../net/faults/faults.ts';
import type { Envelope } from '../net/protocol.ts';

/** The first cell counts the typed reads that have no response yet. Each node then has a term and two rounds. */
const READ_COUNT_CELL = 0;
const CELLS_PER_NODE = 3;

export class ReadRounds {
  readonly buffer: SharedArrayBuffer;
  readonly #cells: Int32Array;

  /** @param buffer the buffer of another thread's instance */
  constructor(buffer?: SharedArrayBuffer) {
    this.buffer =
      buffer ?? new SharedArrayBuffer((LINK_NODE_ID_MAX + 1) * CELLS_PER_NODE * Int32Array.BYTES_PER_ELEMENT);
    this.#cells = new Int32Array(this.buffer);
  }

  /** Called before a typed read is sent. The returned function must be called when the read has ended. */
  beginRead(): () => void {
    Atomics.add(this.#cells, READ_COUNT_CELL, 1);
    return () => void Atomics.sub(this.#cells, READ_COUNT_CELL, 1);
  }

  get #hasTypedRead(): boolean {
    return Atomics.load(this.#cells, READ_COUNT_CELL) > 0;
  }

  /** Called with what a leader sends while reads wait at it. Each round that it begins then can confirm them. */
  noteRound(envelope: Envelope): void {
    if (envelope.kind !== 'raft' || envelope.message.kind !== 'heartbeat' || !this.#hasTypedRead) return;
    const { from, term, round } = envelope.message;
    if (round === 0 || this.#includes(from, term, round)) return;

    const firstRound = this.#includes(from, term, round - 1) ? this.#load(from, 1) : round;
    for (const [i, value] of [term, firstRound, round].entries()) {
      Atomics.store(this.#cells, from * CELLS_PER_NODE + i, value);
    }
  }

  /** Whether this is a heartbeat of a noted round or its reply, or what a follower and its leader say about a read. */
  isForTypedRead(envelope: Envelope): boolean {
    if (envelope.kind !== 'raft') return false;
    const { message } = envelope;
    if (message.kind === 'heartbeat') return this.#includes(message.from, message.term, message.round);
    if (message.kind === 'heartbeatReply') return this.#includes(message.to, message.term, message.round);
    return (message.kind === 'readRequest' || message.kind === 'readReply') && this.#hasTypedRead;
  }

  #includes(leader: number, term: number, round: number): boolean {
    return term === this.#load(leader, 0) && round >= this.#load(leader, 1) && round <= this.#load(leader, 2);
  }

  #load(leader: number, offset: number): number {
    return Atomics.load(this.#cells, leader * CELLS_PER_NODE + offset);
  }
}
