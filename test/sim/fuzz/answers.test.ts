/** What clients may be told: one answer each, of a suitable kind, and the same answer to the same command. */
import { found, getOf, unmet, wrote } from '../../support/requests.ts';
import { casOf, putOf } from '../../../src/kv/operation.ts';
import { describe, expect, test } from 'vitest';
import { utf8 } from '../../../src/lib/bytes.ts';
import type { Reply, Request } from '../../../src/net/protocol.ts';
import { Answers } from '../../../src/sim/fuzz/answers.ts';
import { expectViolation } from './story.ts';
import { writeOf } from '../../../src/net/request-kinds.ts';

function set(session?: readonly [id: number, seq: number, ackedBelow?: number]): Request {
  const put = putOf('k', 'v');
  if (session === undefined) return writeOf(put);
  const [id, seq, ackedBelow = 0] = session;
  return writeOf(put, { id, seq, ackedBelow });
}

/** A compare-and-set at 5 that saw this instead. */
function saw(text: string): Reply {
  return unmet(5, utf8(text));
}

/** A judge that has seen these requests answered, in order, with ids from 1 on. */
function judgeOf(...exchanges: readonly (readonly [Request, Reply])[]): Answers {
  const judge = new Answers();
  for (const [i, [request, reply]] of exchanges.entries()) {
    judge.submitted(i + 1, request);
    judge.replied(i + 1, reply);
  }
  return judge;
}

describe('one response', () => {
  test('a second answer is found', () => {
    const judge = judgeOf([set(), wrote(1)]);
    expectViolation('one response', () => judge.replied(1, wrote(1)));
  });

  test('an answer to a request that was lost with its node is found', () => {
    const judge = judgeOf();
    judge.submitted(1, set());
    judge.lost(1);
    expectViolation('one response', () => judge.replied(1, wrote(1)));
  });

  test('an answer to something else is found, a refusal suits all', () => {
    judgeOf([getOf('k'), { kind: 'error', code: 'unavailable', message: '' }]);
    expectViolation('one response', () => judgeOf([getOf('k'), wrote(1)]));
    expectViolation('one response', () => judgeOf([set(), found(undefined)]));
  });
});

describe('classified errors', () => {
  test('a code that is not on the list is found', () => {
    const reply: Reply = JSON.parse('{"kind":"error","code":"EIO","message":"i/o error"}');
    expectViolation('classified errors', () => judgeOf([set(), reply]));
  });
});

describe('exactly once', () => {
  test('a command that is asked again has the same answer', () => {
    judgeOf([set([1, 1]), wrote(5)], [set([1, 1]), wrote(5)]);
    expectViolation('exactly once', () => judgeOf([set([1, 1]), wrote(5)], [set([1, 1]), wrote(6)]));
  });

  test('an answer is equal in all its bytes', () => {
    const cas: Request = writeOf(casOf('k', undefined, 'v'), { id: 1, seq: 1, ackedBelow: 0 });
    judgeOf([cas, saw('a')], [cas, saw('a')]);
    expectViolation('exactly once', () => judgeOf([cas, saw('a')], [cas, saw('b')]));
  });

  test('two writes at one index are found', () => {
    judgeOf([set(), wrote(5)], [set(), wrote(6)]);
    expectViolation('exactly once', () => judgeOf([set(), wrote(5)], [set(), wrote(5)]));
    expectViolation('exactly once', () => judgeOf([set([1, 1]), wrote(5)], [set([1, 2]), wrote(5)]));
  });

  test('a snapshot may end where a write stands', () => {
    const compact: Request = { kind: 'compact' };
    expect(() => judgeOf([set(), wrote(5)], [compact, { kind: 'ok', index: 5 }])).not.toThrow();
  });
});
