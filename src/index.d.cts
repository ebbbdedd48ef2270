/** The types of index.cjs. A compiler takes those of an ES module here only one by one. */

import type * as api from '../dist/src/index.js' with { 'resolution-mode': 'import' };
export type * from '../dist/src/index.js' with { 'resolution-mode': 'import' };
export declare const Cluster: typeof api.Cluster;
export type Cluster = api.Cluster;
export declare const OxideError: typeof api.OxideError;
export type OxideError = api.OxideError;
export declare const connect: typeof api.connect;
export declare const sharded: typeof api.sharded;
export declare const StartError: typeof api.StartError;
export type StartError = api.StartError;
