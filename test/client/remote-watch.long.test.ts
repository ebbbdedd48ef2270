/** Tests that a watch over TCP resumes at another node when its node stops or hangs. */

import { expect, test } from 'vitest';
import { FakeService } from '../server/fake-service.ts';
import { startServer } from '../server/start-server.ts';
import { connectWithRetries } from '../support/connect.ts';

const VALUE = Buffer.from('v');

/** Creates a node that sends each watch one change, right after the watch's start revision. */
function createNodeWithOneChange(): FakeService {
  const service = new FakeService();
  service.nextWatchEvent = ({ after = 0 }, pollCount) => {
    const revision = after + 1;
    const keyValue = {
      key: 'k',
      createRevision: 1,
      modRevision: revision,
      version: 2,
      lease: 0n,
      value: VALUE,
    };
    return pollCount === 0 ? { kind: 'changes', revision, changes: [{ ...keyValue, previous: keyValue }] } : undefined;
  };
  return service;
}

test.each([
  ['hangs', false],
  ['stops', true],
])('a watch resumes at another node when its own node %s', async (_, isStopped) => {
  const services = [createNodeWithOneChange(), createNodeWithOneChange()] as const;
  const [first, second] = await Promise.all(
    services.map((service) => startServer(service, { limits: { lingerMs: 50 } })),
  );
  if (first === undefined || second === undefined) throw new Error('Expected two servers');
  const client = await connectWithRetries([`127.0.0.1:${first.port}`, `127.0.0.1:${second.port}`], {
    timeoutMs: 800,
  });
  const changes = client.watch('k', { after: 4, previous: true })[Symbol.asyncIterator]();
  expect(await changes.next()).toMatchObject({ value: { revision: 5, value: VALUE, previous: VALUE } });
  if (isStopped) await first.close();
  else services[0].deliver = () => undefined;
  expect(await changes.next()).toMatchObject({ value: { revision: 6 } });
  await changes.return?.();
  await expect.poll(() => services.map(({ openWatchCount }) => openWatchCount)).toEqual([0, 0]);
  await client.close();
  await Promise.all([first.close(), second.close()]);
});
