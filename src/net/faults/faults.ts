/**
 * The table of injected link faults, which decides whether each frame is delivered, dropped or delayed. The table is in
 * shared memory, so that cutting a link takes effect at once, even while the thread of a node is frozen.
 */

import { assert } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';

/**
 * The highest node id that a table supports. It exceeds the size of any cluster, because the ids of removed nodes are
 * not reused right away.
 */
export const LINK_NODE_ID_MAX = 64;
const CELLS_PER_LINK = 3;
const BLOCKED_OFFSET = 0;
const LOSS_PER_MILLION_OFFSET = 1;
const DELAY_MS_OFFSET = 2;
const MILLION = 1_000_000;

/** The faults of every directed link between nodes 1 to {@link LINK_NODE_ID_MAX}. */
export class LinkFaultTable {
  readonly buffer: SharedArrayBuffer;
  readonly #cells: Int32Array;

  /** @param buffer the buffer of another table, to share its state. By default the table is new and has no faults. */
  constructor(
    buffer: SharedArrayBuffer = new SharedArrayBuffer(LINK_NODE_ID_MAX * LINK_NODE_ID_MAX * CELLS_PER_LINK * 4),
  ) {
    this.buffer = buffer;
    this.#cells = new Int32Array(buffer);
  }

  set(
    from: NodeId,
    to: NodeId,
    faults: { readonly blocked: boolean; readonly loss: number; readonly delayMs: number },
  ): void {
    assert(faults.loss >= 0 && faults.loss <= 1 && faults.delayMs >= 0, 'Link faults out of range');
    const cell = getCellIndex(from, to);
    Atomics.store(this.#cells, cell + LOSS_PER_MILLION_OFFSET, Math.round(faults.loss * MILLION));
    Atomics.store(this.#cells, cell + DELAY_MS_OFFSET, Math.round(faults.delayMs));
    Atomics.store(this.#cells, cell + BLOCKED_OFFSET, faults.blocked ? 1 : 0);
  }

  isBlocked(from: NodeId, to: NodeId): boolean {
    return Atomics.load(this.#cells, getCellIndex(from, to) + BLOCKED_OFFSET) === 1;
  }

  /** Returns the share of the frames that the link loses at random, from 0 to 1. */
  getLoss(from: NodeId, to: NodeId): number {
    return Atomics.load(this.#cells, getCellIndex(from, to) + LOSS_PER_MILLION_OFFSET) / MILLION;
  }

  /** Returns the delay of a frame that is sent now, or Infinity if the frame is lost. */
  sampleDelayMs(from: NodeId, to: NodeId, random: Random): number {
    const cell = getCellIndex(from, to);
    if (Atomics.load(this.#cells, cell + BLOCKED_OFFSET) === 1) return Infinity;
    const loss = this.getLoss(from, to);
    if (loss > 0 && random.chance(loss)) return Infinity;
    return Atomics.load(this.#cells, cell + DELAY_MS_OFFSET);
  }
}

function getCellIndex(from: NodeId, to: NodeId): number {
  assert(from >= 1 && from <= LINK_NODE_ID_MAX && to >= 1 && to <= LINK_NODE_ID_MAX, 'Node is outside the link table');
  return ((from - 1) * LINK_NODE_ID_MAX + (to - 1)) * CELLS_PER_LINK;
}
