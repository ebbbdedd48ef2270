/** The entry point of the process that runs a student's node in the lab. All logic is in src/lab/worker.ts. */
import { at } from '../src/lib/assert.ts';
import { STAGES } from '../src/lab/protocol.ts';
import { runWorker } from '../src/lab/worker.ts';

const firstStage = STAGES.find((stage) => String(stage) === process.argv[4]);
runWorker(at(process.argv, 2), Number(at(process.argv, 3)), firstStage, process.argv[5]);
