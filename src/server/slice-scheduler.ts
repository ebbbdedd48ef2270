/**
 * Encodes large responses, one slice in each turn of the event loop. Encoding the largest response at once would keep
 * the node from sending heartbeats for longer than an election timeout. The outputs take turns, and each keeps the
 * order of its messages.
 */

import { at } from '../lib/assert.ts';

/**
 * The work of one turn, which takes about ten milliseconds. It is counted in encoded bytes, plus an overhead for each
 * piece.
 */
const SLICE_BYTES = 262_144;
const PIECE_OVERHEAD_BYTES = 64;

/** A call or a connection that sends messages in order. Once it has ended, its remaining messages are dropped. */
export interface SlicedOutput {
  readonly isEnded: boolean;
}

interface Job<T> {
  /** See `SlicedEncoding`. */
  readonly steps: Iterator<number, T>;
  /** Receives the last step, whose value is the encoded message, or undefined if the message was dropped. */
  onEnd(step: IteratorReturnResult<T> | undefined): void;
}

export class SliceScheduler {
  /** The outputs in the order in which they are served. Admission control bounds the size of their messages. */
  readonly #jobsByOutput: Map<SlicedOutput, Job<unknown>[]> = new Map();

  /** Whether an output has unwritten messages, so that whatever it sends next must queue behind them. */
  isBusy(output: SlicedOutput): boolean {
    return this.#jobsByOutput.get(output)?.[0] !== undefined;
  }

  add<T>(output: SlicedOutput, job: Job<T>): void {
    if (this.#jobsByOutput.size === 0) setImmediate(() => this.#runTurn());
    if (this.#jobsByOutput.get(output)?.push(job) === undefined) this.#jobsByOutput.set(output, [job]);
  }

  #runTurn(): void {
    let bytes = 0;
    for (const [output, jobs] of this.#jobsByOutput) {
      if (bytes >= SLICE_BYTES) {
        setImmediate(() => this.#runTurn());
        return;
      }
      while (jobs.length > 0 && bytes < SLICE_BYTES) {
        const step = output.isEnded ? undefined : at(jobs, 0).steps.next();
        if (step === undefined || step.done === true) jobs.shift()?.onEnd(step);
        else bytes += PIECE_OVERHEAD_BYTES + step.value;
      }
      this.#jobsByOutput.delete(output);
      if (jobs.length > 0) this.#jobsByOutput.set(output, jobs);
    }
  }
}
