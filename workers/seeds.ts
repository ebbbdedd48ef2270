/** Entry of a thread that runs simulated seeds. All logic is in src/sim/fuzz/run-seeds.ts. */
import { type Batch, runBatch } from '../src/sim/fuzz/run-seeds.ts';
import type { Totals } from '../src/sim/fuzz/totals.ts';

/** Runs a batch of seeds and adds them up. */
export default (batch: Batch): Totals => runBatch(batch);
