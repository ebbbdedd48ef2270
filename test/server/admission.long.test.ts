/** Tests admission control with many large results. */
import { expect, test } from 'vitest';
import { SERVER_LIMITS } from '../../src/server/connection.ts';
import { Client, VALUE_BYTES } from './admission-client.ts';

test.each([
  [0, 256],
  [64, 60],
])('after %i small results, a client that keeps reading gets all %i large results', (smallCount, largeCount) => {
  const client = new Client(1);
  client.submitTxns('small', smallCount);
  client.readAll();
  client.submitTxns('large', largeCount);
  client.readAll();
  expect(client.replies.filter(({ kind }) => kind === 'done')).toHaveLength(smallCount + largeCount);
  expect(client.admission.budget.usedBytes).toBe(0);
});

test.each([1, 6])(
  'large results that follow small results stay within the memory budget if encoding grows values by a factor of %i',
  (encodedBytesPerByte) => {
    const client = new Client(encodedBytesPerByte);
    client.submitTxns('small', 64);
    client.readAll();
    client.submitTxns('large', 256);
    client.deliverReplies();
    expect(client.unreadBytes).toBeLessThan(SERVER_LIMITS.writeBufferBytesMax + VALUE_BYTES);
    const retainedBytes = (64 + 256 - client.replies.length) * VALUE_BYTES;
    expect(retainedBytes).toBeGreaterThan(0);
    expect(retainedBytes).toBeLessThan(SERVER_LIMITS.memoryBudgetBytes / 4);
    expect(client.replies.at(-1)).toMatchObject({ kind: 'error', code: 'unknown' });
    client.admission.close();
    expect(client.admission.budget.usedBytes).toBe(0);
  },
);
