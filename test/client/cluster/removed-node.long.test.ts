/** Tests that a client gets an error when the node to which it is bound has left the cluster. */

import { expect, test } from 'vitest';
import { Cluster } from '../../../src/index.ts';

test.each(['replaceNode', 'removeNode'] as const)(
  'A client that is bound to one node gets an error after %s()',
  async (change) => {
    await using cluster = await Cluster.start({ nodes: 3, seed: 1 });
    const client = cluster.client({ node: 2 });
    await client.set('a', '1');
    const changes = client.watch('')[Symbol.asyncIterator]();
    const next = changes.next();
    await client.set('a', '2');
    expect((await next).value).toMatchObject({ value: Buffer.from('2') });
    const waiting = changes.next();
    // The promise rejects before the test awaits it. This handler prevents an unhandled rejection.
    waiting.catch(() => undefined);
    await cluster[change](2);
    const removedError = { code: 'closed', message: 'Node 2 was removed from the cluster' };
    await expect(waiting).rejects.toMatchObject(removedError);
    await expect(client.watch('')[Symbol.asyncIterator]().next()).rejects.toMatchObject(removedError);
    await expect(client.get('a')).rejects.toMatchObject(removedError);
    await expect(client.set('a', '3')).rejects.toMatchObject(removedError);
    await expect(client.lock('a lock', () => undefined)).rejects.toMatchObject(removedError);
  },
);
