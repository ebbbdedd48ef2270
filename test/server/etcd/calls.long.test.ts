/**
 * Repeats the scripts of calls-at-leader.long.test.ts at a follower, and runs the slow scripts at a leader and a
 * follower.
 */
import { describe } from 'vitest';
import { testCalls } from './call-script.ts';
import { ROLES, useCluster } from './script-cluster.ts';

const getPorts = useCluster();

describe.each(ROLES)('a %s', (role) => {
  if (role === 'follower') testCalls(new URL('scripts/calls', import.meta.url), () => getPorts(role));
  testCalls(new URL('scripts/long-calls', import.meta.url), () => getPorts(role));
});
