/** The entry point of the process that runs a student's node in the lab. All logic is in src/demo/lab/worker.ts. */
import { at } from '../src/lib/assert.ts';
import { runWorker } from '../src/demo/lab/worker.ts';

runWorker(at(process.argv, 2), Number(at(process.argv, 3)));
