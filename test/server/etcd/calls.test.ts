/** A leader and a follower give the same responses to gRPC calls as etcd does. */
import { describe } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { testScripts } from '../../support/golden-scripts.ts';
import { markMatchingTestsAsLong } from '../../support/long.ts';
import { runScriptAsync } from '../../support/script-parsing.ts';
import { CallScript } from './call-script.ts';
import { ROLES, useCluster } from './script-cluster.ts';
import { GrpcClient } from './grpc-client.ts';

const getPorts = useCluster();

describe.each(ROLES)('a %s', markMatchingTestsAsLong(/follower/), (role) => {
  testScripts(
    new URL('scripts/calls', import.meta.url),
    async (source) => {
      const client = new GrpcClient(at(await getPorts(role), 0));
      const script = new CallScript(client);
      await script.reset();
      const output = await runScriptAsync(source, (command) => script.run(command));
      script.assertAllConsumed();
      client.close();
      return output;
    },
    markMatchingTestsAsLong(/random-ranges/),
  );
});
