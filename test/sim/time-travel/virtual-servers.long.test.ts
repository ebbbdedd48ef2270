/** Tests an oversized request to the TCP port of a cluster that runs in virtual time. */
import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { LIMITS } from '../../../src/net/protocol.ts';
import { decodeRun } from '../../../src/sim/time-travel/run-text.ts';
import { sendLine } from '../../cluster/support.ts';
import { startCluster } from './served-cluster.ts';

describe('the servers of a VirtualCluster', () => {
  test('reject an oversized request, and the recorded run can still be encoded for sharing', async () => {
    const cluster = await startCluster();
    cluster.time.control('run');
    const largeValue = 'x'.repeat(LIMITS.requestBytesMax);
    const server = at(cluster.nodes, 0).client;
    expect(await sendLine(server, { Cas: { key: 'k', expected: largeValue, value: largeValue } })).toMatchObject({
      status: 'error',
      code: 'too_large',
    });
    expect((await decodeRun(await cluster.time.share())).nodes).toBe(3);
  });
});
