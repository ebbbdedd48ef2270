/** The public API for tests: runs the user's own code and a cluster in virtual time. */
export type {
  FaultControls,
  ProcessContext,
  SimulateOptions,
  SimulatedNode,
  SimulatedProcess,
  Simulation,
  SimulationReport,
  SpawnOptions,
} from './sim/harness/api.ts';
export { SimulatedCluster, type SimulatedClusterOptions } from './sim/harness/cluster.ts';
export { simulate } from './sim/harness/simulate.ts';
