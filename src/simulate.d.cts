/** The types of simulate.cjs. */
import type * as api from '../dist/src/simulate.js' with { 'resolution-mode': 'import' };
export type * from '../dist/src/simulate.js' with { 'resolution-mode': 'import' };
export declare const Cluster: typeof api.Cluster;
export type Cluster = api.Cluster;
export declare const simulate: typeof api.simulate;
