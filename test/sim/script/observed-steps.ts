/** Creates the inputs of a `RevisionHistory`. */
import type { Clock } from '../../../src/client/clock.ts';
import type { ObservedStep } from '../../../src/sim/linearizability/client-history.ts';

export const CLOCK: Clock = { nowMs: () => 0, runSoon: (run) => run(), runEvery: () => () => undefined };
export const createGetStep = (
  key: string,
  value: string | undefined,
  modRevision: number,
  revision: number,
): ObservedStep => ({
  kind: 'get',
  key,
  value,
  modRevision,
  revision,
});
