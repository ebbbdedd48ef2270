/** Tests that responses are checked by their revisions, even if other programs make writes that are not recorded. */
import { describe, expect, test } from 'vitest';
import type { HistoryStatus, ObservedStep } from '../../../src/sim/linearizability/client-history.ts';
import { RevisionHistory } from '../../../src/sim/script/revision-history.ts';
import { CLOCK, createGetStep } from './observed-steps.ts';

const createPutStep = (key: string, value: string, revision: number): ObservedStep => ({
  kind: 'set',
  key,
  value,
  revision,
});
const DELETE_STEP: ObservedStep = { kind: 'delete', key: 'k', existed: true };
const SUCCESSFUL_CAS_STEP: ObservedStep = { kind: 'cas', key: 'k', expected: 'a', value: 'b', swapped: true };

async function checkReplies(replies: readonly ObservedStep[]): Promise<HistoryStatus> {
  const history = new RevisionHistory(CLOCK);
  for (const reply of replies) await history.record('user', reply, () => Promise.resolve());
  return history.status;
}

describe('a violation', () => {
  test.each<[string, ObservedStep[]]>([
    ['a stale read', [createPutStep('k', 'a', 2), createPutStep('k', 'b', 3), createGetStep('k', 'a', 2, 2)]],
    ['a read older than another read', [createGetStep('k', 'b', 3, 3), createGetStep('k', 'a', 2, 2)]],
    [
      'a lost write, while other programs write',
      [createPutStep('k', 'a', 2), createPutStep('k', 'b', 3), createGetStep('k', 'a', 2, 9)],
    ],
    ['a lost write whose revision is used again', [createPutStep('k', 'a', 2), createPutStep('j', 'b', 2)]],
    [
      'a lost write whose revision was given to a write of another program',
      [createPutStep('k', 'a', 2), createGetStep('k', 'b', 2, 2)],
    ],
    ['a lost key', [createPutStep('k', 'a', 2), createPutStep('j', 'b', 3), createGetStep('k', undefined, 0, 3)]],
    ['a lost deletion', [createPutStep('k', 'a', 2), DELETE_STEP, createGetStep('k', 'a', 2, 9)]],
    ['a lost compare-and-set', [createPutStep('k', 'a', 2), SUCCESSFUL_CAS_STEP, createGetStep('k', 'a', 2, 9)]],
    [
      'a value that reappears after it was seen as deleted',
      [createPutStep('k', 'a', 2), createGetStep('k', undefined, 0, 3), createGetStep('k', 'a', 2, 3)],
    ],
  ])('is found in %s', async (_, replies) => {
    expect((await checkReplies(replies.slice(0, -1))).violation).toBeUndefined();
    expect((await checkReplies(replies)).violation?.lines).toHaveLength(2);
  });
});

test('a key that another program may have deleted is uncheckable until it is written again', async () => {
  const replies = [createPutStep('k', 'a', 2), createGetStep('k', undefined, 0, 3)];
  expect(await checkReplies(replies)).toMatchObject({ violation: undefined, uncheckableKeys: ['k'] });
  expect(await checkReplies([...replies, createPutStep('k', 'b', 4)])).toMatchObject({
    violation: undefined,
    uncheckableKeys: [],
  });
});

test('remembers only the latest 1,000 keys', async () => {
  const replies = Array.from({ length: 3000 }, (_, i) => [
    createPutStep(`${i}`, 'a', 2 * i + 1),
    createGetStep(`${i}`, undefined, 0, 2 * i + 2),
  ]);
  expect((await checkReplies(replies.flat())).uncheckableKeys).toHaveLength(1000);
});
