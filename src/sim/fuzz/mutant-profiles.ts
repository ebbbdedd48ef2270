/** Chooses the profiles that catch a mutant. Not every profile runs the code that a mutant breaks. */

import { SAFETY_HOOK_MUTANTS } from '../mutants/node.ts';
import type { ProfileName } from './report.ts';

/**
 * The default profiles take long to catch these mutants. The listed profiles generate the necessary faults more often.
 */
const PROFILES_BY_MUTANT: ReadonlyMap<string, readonly ProfileName[]> = new Map([
  ['snapshot-without-sessions', ['full']],
  ['accepts-a-wiped-member', ['full', 'disk']],
  ['begins-a-second-store', ['membership']],
  ['applies-retries-twice', ['full']],
  ['forgets-a-new-key', ['full']],
  ['checks-the-lease-with-stale-time', ['lease']],
  ['steps-down-when-all-disks-are-full', ['disk']],
  ['truncates-only-in-memory', ['log']],
  ['commits-by-heartbeat', ['damage']],
  ['trusts-a-damaged-log', ['damage']],
  ['ignores-the-lost-log', ['damage']],
  ['never-syncs', ['log']],
  ['directory-without-sync', ['log']],
]);
/**
 * The default profiles. A mutant of the Raft core is usually caught by `core`, but some need the other profiles. A
 * mutant of the node code needs a profile that simulates whole nodes.
 */
const RAFT_MUTANT_PROFILES: readonly ProfileName[] = ['core', 'membership', 'lease', 'full'];
const NODE_MUTANT_PROFILES: readonly ProfileName[] = ['disk', 'full'];

/**
 * Returns the profiles in which to search for a mutant, in order. The first one is the default of `sim --broken`.
 *
 * @example
 *   chooseProfiles('never-syncs'); // ['log']
 */
export function chooseProfiles(name: string): readonly ProfileName[] {
  const isNodeMutant = SAFETY_HOOK_MUTANTS.some((mutant) => mutant.name === name);
  return PROFILES_BY_MUTANT.get(name) ?? (isNodeMutant ? NODE_MUTANT_PROFILES : RAFT_MUTANT_PROFILES);
}
