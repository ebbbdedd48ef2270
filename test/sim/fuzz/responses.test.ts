/**
 * Tests `ResponseChecker`. It requires that each request gets one response of the right kind, and that a retried
 * command gets the same response as the first attempt.
 */

import { describe, expect, test } from 'vitest';
import { createCas, createPut } from '../../../src/kv/operation.ts';
import { encodeUtf8 } from '../../../src/lib/bytes.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { ResponseChecker } from '../../../src/sim/fuzz/responses.ts';
import { createGetReply, createGetRequest, createCasMismatchReply, createPutReply } from '../../support/requests.ts';
import { expectViolation } from './fake-cluster.ts';

function createSetRequest(session?: readonly [id: number, seq: number, ackedBelow?: number]): Request {
  const put = createPut('k', 'v');
  if (session === undefined) return createWriteRequest(put);
  const [id, seq, ackedBelow = 0] = session;
  return createWriteRequest(put, { id, seq, ackedBelow });
}

/** Creates the response to a compare-and-set at index 5 that found this value instead of the expected one. */
function createFailedCas(text: string): Reply {
  return createCasMismatchReply(5, encodeUtf8(text));
}

/** Creates a checker that has seen these requests and responses in order, with ids counted from 1. */
function createChecker(...exchanges: readonly (readonly [Request, Reply])[]): ResponseChecker {
  const checker = new ResponseChecker();
  for (const [i, [request, reply]] of exchanges.entries()) {
    checker.recordRequest(i + 1, request);
    checker.checkResponse(i + 1, reply);
  }
  return checker;
}

describe('the invariant "one response"', () => {
  test('detects a second response', () => {
    const checker = createChecker([createSetRequest(), createPutReply(1)]);
    expectViolation('one response', () => checker.checkResponse(1, createPutReply(1)));
  });

  test('detects a response to a request that was lost in a crash', () => {
    const checker = createChecker();
    checker.recordRequest(1, createSetRequest());
    checker.forgetRequest(1);
    expectViolation('one response', () => checker.checkResponse(1, createPutReply(1)));
  });

  test('detects a response of the wrong kind, and accepts an error for any request', () => {
    createChecker([createGetRequest('k'), { kind: 'error', code: 'unavailable', message: '' }]);
    expectViolation('one response', () => createChecker([createGetRequest('k'), createPutReply(1)]));
    expectViolation('one response', () => createChecker([createSetRequest(), createGetReply(undefined)]));
  });
});

describe('the invariant "classified errors"', () => {
  test('detects an unknown error code', () => {
    const reply: Reply = JSON.parse('{"kind":"error","code":"EIO","message":"i/o error"}');
    expectViolation('classified errors', () => createChecker([createSetRequest(), reply]));
  });
});

describe('the invariant "exactly once"', () => {
  test('requires the same response to a retried command', () => {
    createChecker([createSetRequest([1, 1]), createPutReply(5)], [createSetRequest([1, 1]), createPutReply(5)]);
    expectViolation('exactly once', () =>
      createChecker([createSetRequest([1, 1]), createPutReply(5)], [createSetRequest([1, 1]), createPutReply(6)]),
    );
  });

  test('compares responses byte by byte', () => {
    const cas: Request = createWriteRequest(createCas('k', undefined, 'v'), { id: 1, seq: 1, ackedBelow: 0 });
    createChecker([cas, createFailedCas('a')], [cas, createFailedCas('a')]);
    expectViolation('exactly once', () => createChecker([cas, createFailedCas('a')], [cas, createFailedCas('b')]));
  });

  test('detects two writes at one index', () => {
    createChecker([createSetRequest(), createPutReply(5)], [createSetRequest(), createPutReply(6)]);
    expectViolation('exactly once', () =>
      createChecker([createSetRequest(), createPutReply(5)], [createSetRequest(), createPutReply(5)]),
    );
    expectViolation('exactly once', () =>
      createChecker([createSetRequest([1, 1]), createPutReply(5)], [createSetRequest([1, 2]), createPutReply(5)]),
    );
  });

  test('accepts a compaction response that reports the same index as a write', () => {
    const compact: Request = { kind: 'compact' };
    expect(() =>
      createChecker([createSetRequest(), createPutReply(5)], [compact, { kind: 'ok', index: 5 }]),
    ).not.toThrow();
  });
});
