/** Tests the clock of the test server while its nodes have faults or load. */
import { expect, test } from 'vitest';
import { until } from '../../cluster/support.ts';
import {
  LEASE,
  store,
  client,
  useStoppedServer,
  run,
  putWithNewLease,
  expectClockStaysStopped,
} from './stopped-server.ts';

useStoppedServer();

test.each(['freeze n3', 'disk n3 full', 'load on'])(
  'requests do not move a stopped clock after "%s"',
  expectClockStaysStopped,
);

test('a lease renewal that arrives while "run 1m" advances the clock is handled after that command', async () => {
  await putWithNewLease('session', '7', 3600);
  const stream = client.open(`${LEASE}/LeaseKeepAlive`);
  // With a node down, "run 1m" takes enough real time for the renewal to arrive.
  await run('transfer n1\ncrash n3');
  const stopTimer = store.cluster.time.runEvery(1000, () => {
    stopTimer();
    stream.send({ ID: '7' });
  });
  await run('run 1m');
  await until('the lease is renewed', () => stream.responses.length === 1);
  const { responses } = await client.call(`${LEASE}/LeaseTimeToLive`, { ID: '7' });
  expect(responses).toMatchObject([{ TTL: '3600' }]);
});
