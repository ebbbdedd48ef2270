/** The levels, read from their texts. */
import { type Level, readLevel } from './level.ts';
import { FINAL_LEVEL } from './levels/complete-algorithm.ts';
import { EXTENSION_LEVELS } from './levels/extensions.ts';
import { ELECTION_LEVELS } from './levels/leader-election.ts';
import { REPLICATION_LEVELS } from './levels/log-replication.ts';
import { MAJORITY_LEVELS } from './levels/majority.ts';
import { NETWORK_LEVELS } from './levels/networks.ts';
import { PERSISTENCE_LEVELS } from './levels/persistence.ts';
import { UP_TO_DATE_LEVELS } from './levels/up-to-date.ts';
import { SNAPSHOT_AND_MEMBERSHIP_LEVELS } from './levels/snapshots-and-membership.ts';

/** All levels, in the order in which the page lists them. */
export const LEVELS: readonly Level[] = [
  ...ELECTION_LEVELS,
  ...REPLICATION_LEVELS,
  ...MAJORITY_LEVELS,
  ...UP_TO_DATE_LEVELS,
  ...PERSISTENCE_LEVELS,
  ...NETWORK_LEVELS,
  ...SNAPSHOT_AND_MEMBERSHIP_LEVELS,
  ...EXTENSION_LEVELS,
  FINAL_LEVEL,
].map(readLevel);
