/** Tests that reads are linearizable at every node of a real cluster. */

import { describe, expect, test } from 'vitest';
import { Cluster } from '../../src/index.ts';

describe.each([
  ['with ReadIndex', {}],
  ['with a leader lease', { leaseReads: true }],
])('a read %s', (_, options) => {
  test('sees earlier writes at every node, even after the leader is gone', async () => {
    await using cluster = await Cluster.start({ nodes: 3, seed: 1, electionMs: 100, heartbeatMs: 20, ...options });
    const writer = cluster.client();
    const readers = [1, 2, 3].map((node) => cluster.client({ node }));
    for (let i = 0; i < 5; i++) {
      await writer.set('key', `value ${i}`);
      const values = await Promise.all(readers.map((reader) => reader.getText('key')));
      expect(values).toEqual([`value ${i}`, `value ${i}`, `value ${i}`]);
    }
    const leader = await cluster.leader();
    await leader.crash();
    await writer.set('key', 'after the crash');
    const survivors = readers.filter((_reader, i) => i + 1 !== leader.id);
    expect(await Promise.all(survivors.map((reader) => reader.getText('key')))).toEqual([
      'after the crash',
      'after the crash',
    ]);
  });
});
