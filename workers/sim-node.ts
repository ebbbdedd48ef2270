/** Entry of the thread of a simulated node. All logic is in src/sim/time-travel/sim-thread.ts. */
import { workerData } from 'node:worker_threads';
import { type SimThreadStart, runSimThread } from '../src/sim/time-travel/sim-thread.ts';
import { breaker } from '../src/sim/mutants/index.ts';

// oxlint-disable-next-line typescript/no-unsafe-type-assertion -- written by ReplayThread of the same build
runSimThread(workerData as SimThreadStart, breaker);
