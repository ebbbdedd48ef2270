/** A running hash over all events of a run. Identical runs have the same hash. */

import { formatHex32 } from '../../lib/bytes.ts';
import { crc32 } from '../../lib/crc32.ts';
import type { HostResult } from './host.ts';

const scratch = new DataView(new ArrayBuffer(8));

/** The state consists of two 32-bit lanes, which both depend on every input word. */
export class RunHash {
  #a = 0x2545f491;
  #b = 0x6c078965;

  /** Adds the bit pattern of a number to the hash. */
  addNumber(value: number): void {
    if (value === (value | 0)) return this.#addWord(value);
    scratch.setFloat64(0, value);
    this.#addWord(scratch.getInt32(0));
    this.#addWord(scratch.getInt32(4));
  }

  addText(value: string): void {
    let h = value.length;
    for (let i = 0; i < value.length; i++) h = Math.imul(h ^ value.charCodeAt(i), 0x01000193);
    this.#addWord(h);
  }

  addBytes(value: Uint8Array): void {
    this.#addWord(crc32(value));
  }

  /** Returns the hash as sixteen hexadecimal digits. */
  toHex(): string {
    return formatHex32(this.#a) + formatHex32(this.#b);
  }

  #addWord(word: number): void {
    const k = Math.imul(word, 0xcc9e2d51);
    this.#a = Math.imul(this.#a ^ ((k << 15) | (k >>> 17)), 0x85ebca6b) + 0x1b873593;
    this.#a ^= this.#a >>> 13;
    this.#b = Math.imul((this.#b ^ word) + this.#a, 0xc2b2ae35);
    this.#b ^= this.#b >>> 15;
  }
}

/** Adds the result of a host call to the hash. */
export function hashResult(hash: RunHash, result: HostResult): void {
  if (result.kind === 'done') return hash.addText(result.description);
  if (result.kind === 'status') return;

  for (const { to, bytes } of result.sentFrames) {
    hash.addNumber(to);
    hash.addBytes(bytes);
  }
  for (const { id, reply } of result.replies) {
    hash.addNumber(id);
    hash.addText(reply.kind);
  }
  if (result.kind === 'down') return hash.addText(result.reason);

  const { raft, stateHash } = result.observation;
  hash.addNumber(raft.term);
  hash.addNumber(raft.vote);
  hash.addNumber(raft.commit);
  hash.addNumber(raft.last.index);
  hash.addNumber(result.deadlineMs);
  if (result.observation.appendedEntries.length > 0 || result.replies.length > 0) hash.addText(stateHash);
}
