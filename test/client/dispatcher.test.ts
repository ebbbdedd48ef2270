/** Tests that the requests of one client do not slow each other down. */

import { expect, onTestFinished, test } from 'vitest';
import { Dispatcher } from '../../src/client/dispatcher.ts';
import { PortTransport } from '../../src/client/port-transport.ts';
import { NEWEST_REVISION_QUERY } from '../../src/kv/operation.ts';

test('abandon() visits only the requests of the given owner, so thousands of watches can end at once', async () => {
  const OWNER_COUNT = 100;
  const dispatcher = new Dispatcher(new PortTransport());
  onTestFinished(() => dispatcher.close());
  let ownerReadCount = 0;
  const owners = Array.from({ length: OWNER_COUNT }, () => ({}));
  const requests = owners.map((owner) => {
    const options = {
      get owner(): object {
        ownerReadCount += 1;
        return owner;
      },
    };
    return dispatcher.sendRequest(
      () => ({ kind: 'query', query: NEWEST_REVISION_QUERY }),
      () => undefined,
      options,
    );
  });
  const results = Promise.allSettled(requests);
  for (const owner of owners) dispatcher.abandon(owner);
  expect((await results).map(({ status }) => status)).toEqual(owners.map(() => 'rejected'));
  expect(ownerReadCount).toBeLessThan(10 * OWNER_COUNT);
});
