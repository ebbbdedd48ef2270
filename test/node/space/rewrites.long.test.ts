/** Checks that the `lsm` engine leaves overwritten values to its regular merges, but not deleted ones. */

import { expect, test } from 'vitest';
import { type Operation, createDelete, createPut } from '../../../src/kv/operation.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import type { File } from '../../../src/storage/fs.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const KEY_COUNT = 100;
const VALUE = 'v'.repeat(2 ** 18);
const DATA_BYTES = KEY_COUNT * VALUE.length;

function write(network: NodeNetwork, operation: Operation): void {
  expect(network.submitAndWait(1, createWriteRequest(operation))).toMatchObject({ kind: 'done' });
  network.run(network.nowMs + 20);
}

/**
 * Writes all keys in each round, and returns the size of the values. Every tenth key is written twice, so that each
 * table has obsolete versions.
 */
function writeRounds(network: NodeNetwork, roundCount: number): number {
  let putBytes = 0;
  for (let i = 0; i < roundCount * KEY_COUNT; i++) {
    const put = createPut(`k${(i * 37) % KEY_COUNT}`, VALUE);
    for (const operation of i % 10 === 0 ? [put, put] : [put]) {
      write(network, operation);
      putBytes += VALUE.length;
    }
  }
  return putBytes;
}

function startFilledStore(): NodeNetwork {
  const network = new NodeNetwork({ nodes: 1, seed: 1, storage: { kind: 'lsm' } });
  network.runUntilElected();
  writeRounds(network, 2);
  return network;
}

test('steady overwrites of a small store are written to tables less than twice', () => {
  const network = startFilledStore();
  const { fs } = network.host(1);
  const open = fs.open.bind(fs);
  let writtenBytes = 0;
  fs.open = (path, mode): File => {
    const file = open(path, mode);
    if (!path.endsWith('.sst')) return file;
    return {
      ...file,
      write(bytes, offset): void {
        writtenBytes += bytes.length;
        file.write(bytes, offset);
      },
    };
  };

  const putBytes = writeRounds(network, 5);
  expect(writtenBytes / putBytes).toBeGreaterThan(0.5);
  expect(writtenBytes / putBytes).toBeLessThan(2);
});

test('deleting half of a small store shrinks its files', () => {
  const network = startFilledStore();
  const { runningNode } = network.host(1);
  write(network, { ...createDelete('k'), range: { start: 'k', end: 'k54' } });
  write(network, { kind: 'compact', revision: runningNode.status().revision });
  network.run(network.nowMs + 2000);
  expect(runningNode.status().dataBytes).toBeLessThan(0.6 * DATA_BYTES);
});
