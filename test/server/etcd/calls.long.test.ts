/** A leader and a follower give the same responses to gRPC calls as etcd does. */

import { describe } from 'vitest';
import { testCalls } from './call-script.ts';
import { ROLES, useCluster } from './script-cluster.ts';

const getPorts = useCluster();

describe.each(ROLES)('a %s', (role) => {
  testCalls(new URL('scripts/calls', import.meta.url), () => getPorts(role));
  testCalls(new URL('scripts/long-calls', import.meta.url), () => getPorts(role));
});
