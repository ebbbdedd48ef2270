/** Parses the texts of the built-in levels, and groups them into chapters. */

import { type Level, parseLevel } from './level.ts';
import { EXTENSION_LEVELS } from './levels/extensions.ts';
import { ELECTION_LEVELS } from './levels/leader-election.ts';
import { REPLICATION_LEVELS } from './levels/log-replication.ts';
import { MAJORITY_LEVELS } from './levels/majority.ts';
import { NETWORK_LEVELS } from './levels/networks.ts';
import { PERSISTENCE_LEVELS } from './levels/persistence.ts';
import { SNAPSHOT_AND_MEMBERSHIP_LEVELS } from './levels/snapshots-and-membership.ts';
import { UP_TO_DATE_LEVELS } from './levels/up-to-date.ts';

/** All levels, in the order in which the page lists them. */
export const LEVELS: readonly Level[] = Object.entries({
  'Leader election': ELECTION_LEVELS,
  'Log replication': REPLICATION_LEVELS,
  'Why a majority': MAJORITY_LEVELS,
  'Up-to-date logs': UP_TO_DATE_LEVELS,
  'Persistence and clients': PERSISTENCE_LEVELS,
  'Unreliable networks': NETWORK_LEVELS,
  'Snapshots and membership': SNAPSHOT_AND_MEMBERSHIP_LEVELS,
  Extensions: EXTENSION_LEVELS,
}).flatMap(([chapter, texts]) => texts.map((text) => Object.assign(parseLevel(text), { chapter })));
