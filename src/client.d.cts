/** The types of client.cjs. */

import type * as api from '../dist/src/client.js' with { 'resolution-mode': 'import' };
export type * from '../dist/src/client.js' with { 'resolution-mode': 'import' };
export declare const OxideError: typeof api.OxideError;
export type OxideError = api.OxideError;
export declare const connect: typeof api.connect;
export declare const sharded: typeof api.sharded;
