/** The checkpoint writer that `MemoryStore` and `LsmStore` share. */

import { assert } from '../lib/assert.ts';
import type { CheckpointWriter } from './checkpoint.ts';

/** Formatting this much of the state takes about a millisecond. */
const STATE_BYTES_PER_STEP = 64 * 1024;

/** Collects the lines of a checkpoint's state in short steps. Reading a line may be what formats it. */
export function* collectStateLines(state: Iterable<string>): Generator<undefined, readonly string[]> {
  const lines: string[] = [];
  let bytesInStep = 0;
  for (const line of state) {
    lines.push(line);
    bytesInStep += line.length;
    if (bytesInStep < STATE_BYTES_PER_STEP) continue;
    yield undefined;
    bytesInStep = 0;
  }
  return lines;
}

/**
 * Drives a generator that writes a checkpoint. The checkpoint is durable when the generator finishes. A generator that
 * fails or is aborted must remove its own files. The constructor runs the first step, which captures the engine's
 * current state and opens the files.
 */
export class StepwiseCheckpointWriter implements CheckpointWriter {
  writtenBytes: number = 0;
  readonly #steps: Generator<undefined, unknown>;
  #outcome: 'durable' | 'aborted' | undefined;
  #failure: { readonly error: unknown } | undefined;

  constructor(steps: Generator<undefined, unknown>) {
    this.#steps = steps;
    steps.next();
  }

  advance(): boolean {
    if (this.#failure !== undefined) throw this.#failure.error;
    assert(this.#outcome !== 'aborted', 'Cannot continue an aborted checkpoint');
    if (this.#outcome === 'durable') return true;

    try {
      const step = this.#steps.next();
      if (step.done !== true) return false;
    } catch (error) {
      this.#failure = { error };
      throw error;
    }

    this.#outcome = 'durable';
    return true;
  }

  /** Runs all remaining steps now. If a step fails, the next call of {@link advance} throws the error. */
  finish(): void {
    try {
      while (!this.advance());
    } catch (error) {
      assert(this.#failure?.error === error, 'Expected the failure to be recorded');
    }
  }

  abort(): void {
    if (this.#outcome !== undefined || this.#failure !== undefined) return;
    this.#outcome = 'aborted';
    this.#steps.return(undefined);
  }
}
