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
} from './simulate/api.ts';
export { SimulatedCluster, type SimulatedClusterOptions } from './simulate/cluster.ts';
export { simulate } from './simulate/simulate.ts';
