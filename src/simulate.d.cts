/** The types of simulate.cjs. */
import type * as api from '../dist/src/simulate.js' with { 'resolution-mode': 'import' };
export type * from '../dist/src/simulate.js' with { 'resolution-mode': 'import' };
export declare const SimulatedCluster: typeof api.SimulatedCluster;
export type SimulatedCluster = api.SimulatedCluster;
export declare const simulate: typeof api.simulate;
