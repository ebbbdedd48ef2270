/** A leader gives the same responses to gRPC calls as etcd does. */
import { describe } from 'vitest';
import { testCalls } from './call-script.ts';
import { useCluster } from './script-cluster.ts';

const getPorts = useCluster();

describe('a leader', () => {
  testCalls(new URL('scripts/calls', import.meta.url), () => getPorts('leader'));
});
