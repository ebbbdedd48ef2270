/** The disk space that is reserved for the next snapshot is enough for it, whatever the values are. */

import { expect, test } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { encodeJsonBytes } from '../../../src/lib/codec/json-bytes.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { NodeNetwork } from '../../support/node-network.ts';

const VALUE_BYTES = 60_000;
/** The header of the snapshot and the session of the node, which the fixed part of the reserve covers. */
const FIXED_BYTES = 2000;

test.each([
  { name: 'plain text', pattern: 'a', isText: true, factorMax: 4 / 3 },
  { name: 'JSON', pattern: '{"a":"b"},', isText: true, factorMax: 1.4 },
  { name: 'quotes', pattern: '"', isText: true, factorMax: 2 },
  { name: 'text with some zeros', pattern: '\0abcd', isText: true, factorMax: 2 },
  { name: 'text with more zeros', pattern: '\0abc', isText: false, factorMax: 4 / 3 },
  { name: 'zeros', pattern: '\0', isText: false, factorMax: 4 / 3 },
  { name: 'other bytes', pattern: '\xff"', isText: false, factorMax: 4 / 3 },
])('the reserve fits a snapshot of $name, also after a restart', ({ pattern, isText, factorMax }) => {
  const value = ''.padEnd(VALUE_BYTES, pattern);
  expect(encodeJsonBytes(value) === value).toBe(isText);

  const network = new NodeNetwork({ nodes: 1, seed: 1, reserveBytes: FIXED_BYTES });
  const host = network.runUntilElected();
  host.fs.capacityBytes = 2 ** 30;
  network.submitAndWait(1, createWriteRequest(createPut('key', value)));
  network.submitAndWait(1, { kind: 'compact' });

  for (let start = 0; start < 2; start++) {
    network.run(network.nowMs + 1000);
    const { quotaUsedBytes, dataBytes, walBytes } = host.runningNode.status();
    const reservedBytes = quotaUsedBytes - dataBytes - walBytes;
    expect(reservedBytes).toBeGreaterThan(dataBytes);
    expect(reservedBytes).toBeLessThan(factorMax * VALUE_BYTES + 2 * FIXED_BYTES);
    network.crash(1);
    network.start(1);
  }
});
