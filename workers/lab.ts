/** Entry of the process that runs a learner's node. All logic is in src/demo/lab/worker.ts. */
import { at } from '../src/lib/assert.ts';
import { runWorker } from '../src/demo/lab/worker.ts';

runWorker(at(process.argv, 2), Number(at(process.argv, 3)));
