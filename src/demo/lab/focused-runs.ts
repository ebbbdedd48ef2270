/** Plans the runs that follow the random ones of a stage. Each aims at a situation that those reach too rarely. */
import { Random } from '../../lib/random.ts';
import type { Stage } from './protocol.ts';
import { type FailedRun, type RunSetup, playRun } from './shrink.ts';

/** The times between the commands of a steady client. One is longer than a round trip, and one is shorter. */
const COMMAND_INTERVALS_MS = [17, 6];

/** Plays one run, and returns it if it has failed. */
type FocusedRun = (setup: RunSetup) => FailedRun | undefined;

function playSteadyRun(setup: RunSetup, commandIntervalMs: number): FailedRun | undefined {
  const seed = new Random(`${setup.seed}/client`).uint32();
  return playRun(setup, () => ({ seed, downNodeIds: [], commandIntervalMs }));
}

/** Returns the focused runs for a stage and a cluster size. Three nodes are enough for their situations. */
export function planFocusedRuns(stage: Stage, clusterSize: number): readonly FocusedRun[] {
  if (clusterSize > 3) return [];
  if (stage === 2 || stage === 3) {
    return COMMAND_INTERVALS_MS.map((intervalMs) => (setup) => playSteadyRun(setup, intervalMs));
  }
  return [];
}
