/**
 * Tests the checker that detects keys that expire before their TTL. It runs against a fake store that expires keys too
 * early.
 */

import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { decodeWriteOperation } from '../../../src/net/request-kinds.ts';
import { ExpiringKeys } from '../../../src/sim/fuzz/expiring-keys.ts';
import { createGetReply, createPutReply } from '../../support/requests.ts';
import { expectViolation } from './fake-cluster.ts';

/**
 * Runs for ten simulated minutes, and returns the number of requests of each kind.
 *
 * @param ttlFraction the store expires each key after this fraction of the key's TTL
 */
function runWorkload(ttlFraction: number): ReadonlyMap<string, number> {
  const expiryMsByKey = new Map<string, number>();
  const counts = new Map<string, number>();
  let nowMs = 0;
  const respond = (request: Request): Reply => {
    counts.set(request.kind, (counts.get(request.kind) ?? 0) + 1);
    if (request.kind === 'query' && request.query.kind === 'get') {
      const isPresent = (expiryMsByKey.get(request.query.key) ?? 0) > nowMs;
      return createGetReply(isPresent ? new Uint8Array(1) : undefined);
    }
    const operation = decodeWriteOperation(request)?.operation;
    if (operation?.kind !== 'put') throw new Error('Expected a put');
    const { key, ttlMs = 0, ignoreValue } = operation;
    const revision = 2;
    if (ignoreValue && (expiryMsByKey.get(key) ?? 0) <= nowMs) {
      const reason = 'keyNotFound';
      const rejection = { kind: 'rejected', reason, revision, compactedRevision: 0 } as const;
      return { kind: 'done', index: 1, result: rejection };
    }
    expiryMsByKey.set(key, nowMs + ttlMs * ttlFraction);
    return createPutReply(1, revision);
  };
  const keys = new ExpiringKeys(new Random('expiring'), {
    clockDriftMax: 0.1,
    nowMs: () => nowMs,
    send: (_node, request, done) => done(respond(request)),
  });
  for (; nowMs < 600_000; nowMs = keys.deadlineMs) keys.tick([1, 2, 3]);
  return counts;
}

test('a key that expires early is a violation, whether or not it was renewed', () => {
  expectViolation('time to live', () => runWorkload(0.89));
});

test('a key that expires early within the allowed clock drift is not a violation', () => {
  const counts = runWorkload(0.92);
  expect(counts.get('query')).toBeGreaterThan(500);
  expect(counts.get('write')).toBeGreaterThan(500);
});
