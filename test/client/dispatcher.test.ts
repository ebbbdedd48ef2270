/** Tests that the requests of one client do not slow each other down. */
import { expect, onTestFinished, test } from 'vitest';
import { Dispatcher } from '../../src/client/dispatcher.ts';
import { PortTransport } from '../../src/client/port-transport.ts';
import { NEWEST_REVISION_QUERY } from '../../src/kv/operation.ts';

test("abandoning an owner's requests does not visit other requests, so thousands of watches can end at once", async () => {
  const OWNERS = 100;
  const dispatcher = new Dispatcher(new PortTransport());
  onTestFinished(() => dispatcher.close());
  let looks = 0;
  const owners = Array.from({ length: OWNERS }, () => ({}));
  const asked = owners.map((owner) => {
    const options = {
      get owner(): object {
        looks += 1;
        return owner;
      },
    };
    return dispatcher.sendRequest(
      () => ({ kind: 'query', query: NEWEST_REVISION_QUERY }),
      () => undefined,
      options,
    );
  });
  const ended = Promise.allSettled(asked);
  for (const owner of owners) dispatcher.abandon(owner);
  expect((await ended).map(({ status }) => status)).toEqual(owners.map(() => 'rejected'));
  expect(looks).toBeLessThan(10 * OWNERS);
});
