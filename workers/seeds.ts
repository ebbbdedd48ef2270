/**
 * The entry point of a thread that runs one simulation for each seed of a batch. All logic is in
 * src/sim/fuzz/run-seeds.ts.
 */

import { type Batch, runBatch } from '../src/sim/fuzz/run-seeds.ts';
import type { Totals } from '../src/sim/fuzz/totals.ts';

export default (batch: Batch): Totals => runBatch(batch);
