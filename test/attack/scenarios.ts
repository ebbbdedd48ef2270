/** The scenarios for two attacks: the one that cuts the power, and the one that makes file system calls fail. */

import { CHECKPOINT_SCENARIOS } from './checkpoint-scenarios.ts';
import { DIRECTORY_SCENARIOS } from './directory-scenarios.ts';
import { LOG_SCENARIOS } from './log-scenarios.ts';
import { NODE_SCENARIOS } from './node-scenarios.ts';
import type { Scenario } from './oracle.ts';

export const SCENARIOS: readonly Scenario[] = [
  ...LOG_SCENARIOS,
  ...CHECKPOINT_SCENARIOS,
  ...DIRECTORY_SCENARIOS,
  ...NODE_SCENARIOS,
];
