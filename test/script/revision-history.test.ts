/** Tests that responses are checked by their revisions, even if other programs make writes that are not recorded. */

import { describe, expect, test } from 'vitest';
import type { Clock } from '../../src/client/clock.ts';
import { OxideError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { RevisionHistory } from '../../src/script/revision-history.ts';
import type { HistoryStatus, ObservedStep } from '../../src/sim/linearizability/client-history.ts';
import type { Step } from '../../src/sim/linearizability/history.ts';
import { LONG } from '../support/tags.ts';

const CLOCK: Clock = { nowMs: () => 0, runSoon: (run) => run(), runEvery: () => () => undefined };
const createGetStep = (
  key: string,
  value: string | undefined,
  modRevision: number,
  revision: number,
): ObservedStep => ({
  kind: 'get',
  key,
  value,
  modRevision,
  revision,
});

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

/** A correct store with etcd's revisions. */
class FakeStore {
  #revision = 1;
  readonly #keyValues = new Map<string, { value: string; modRevision: number }>();

  apply(step: Step): ObservedStep {
    const keyValue = this.#keyValues.get(step.key);
    if (step.kind === 'get') {
      return createGetStep(step.key, keyValue?.value, keyValue?.modRevision ?? 0, this.#revision);
    }
    if (step.kind === 'delete') {
      if (this.#keyValues.delete(step.key)) this.#revision += 1;
      return { ...step, existed: keyValue !== undefined };
    }
    if (step.kind === 'cas' && keyValue?.value !== step.expected) return { ...step, swapped: false };
    this.#keyValues.set(step.key, { value: step.value, modRevision: ++this.#revision });
    return step.kind === 'cas' ? { ...step, swapped: true } : { ...step, revision: this.#revision };
  }
}

test(
  'a correct store has no violation, despite overlapping requests, timeouts and writes of other programs',
  LONG,
  async () => {
    for (let seed = 1; seed <= 100; seed++) {
      const random = new Random(`revisions ${seed}`);
      const [store, history] = [new FakeStore(), new RevisionHistory(CLOCK)];
      const delay = async (): Promise<void> => {
        while (random.chance(0.8)) await Promise.resolve();
      };
      const runClient = async (isRecorded: boolean): Promise<void> => {
        for (let i = 0; i < 100; i++) {
          const [key, value] = [random.pick(['j', 'k']), random.pick(['a', 'b'])];
          const step = random.pick<Step>([
            { kind: 'set', key, value },
            { kind: 'get', key },
            { kind: 'delete', key },
            { kind: 'cas', key, expected: random.chance(0.5) ? 'a' : undefined, value },
          ]);
          const send = async (): Promise<ObservedStep> => {
            const pendingResult = delay().then(() => store.apply(step));
            if (random.chance(0.05)) throw new OxideError('unknown', 'timed out');
            await pendingResult.then(delay);
            return pendingResult;
          };
          await (isRecorded ? history.record('load', step, send, (reply) => reply) : send()).catch(() => undefined);
        }
      };
      // With an odd seed, the fourth client acts as another program, whose requests are not recorded.
      await Promise.all([runClient(true), runClient(true), runClient(true), runClient(seed % 2 === 0)]);
      expect(history.status.violation, `seed ${seed}`).toBeUndefined();
    }
  },
);
