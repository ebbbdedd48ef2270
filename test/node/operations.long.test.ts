/** Tests the memory use of a node while a large value is overwritten many times. */
import { expect, test } from 'vitest';
import { createPut } from '../../src/kv/operation.ts';
import { createWriteRequest } from '../../src/net/request-kinds.ts';
import { NodeNetwork } from '../support/node-network.ts';

test.each(['memory', 'lsm'] as const)(
  'a node keeps few old versions of a large key that is written often (%s)',
  (kind) => {
    const network = new NodeNetwork({ nodes: 1, seed: 5, storage: { kind } });
    network.runUntilElected();
    const put = (key: string, value: string): unknown =>
      network.submitAndWait(1, createWriteRequest(createPut(key, value)));
    let peakMegabytes = 0;
    // After these small writes, most revisions are tiny. Compacting half of the revisions would then free far less than
    // half of the bytes.
    for (let i = 0; i < 2000; i++) put('small', `${i}`);
    for (let i = 0; i < 110; i++) {
      expect(put('config', `${i}`.padEnd(1_000_000))).toMatchObject({ kind: 'done' });
      // Each log entry and each version of the key takes a megabyte. Versions are not counted for the LSM engine, which
      // keeps most of them on disk.
      const { raft, engine } = network.host(1).runningNode.status();
      const loggedEntries = Math.min(i, raft.last.index - raft.first);
      peakMegabytes = Math.max(peakMegabytes, loggedEntries + (engine.kind === 'memory' ? engine.bytes / 1e6 : 0));
    }
    expect(peakMegabytes).toBeGreaterThan(30);
    expect(peakMegabytes).toBeLessThan(120);
  },
);
