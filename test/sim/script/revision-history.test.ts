/** Tests that replies are checked by their revisions while other programs write unseen. */
import { describe, expect, test } from 'vitest';
import type { Clock } from '../../../src/client/clock.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { Step } from '../../../src/sim/linearizability/history.ts';
import type { HistoryStatus, ObservedStep } from '../../../src/sim/linearizability/client-history.ts';
import { RevisionHistory } from '../../../src/sim/script/revision-history.ts';

const CLOCK: Clock = { nowMs: () => 0, soon: (run) => run(), every: () => () => undefined };

const put = (key: string, value: string, revision: number): ObservedStep => ({
  kind: 'set',
  key,
  value,
  revision,
});
const got = (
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
const DELETED: ObservedStep = { kind: 'delete', key: 'k', existed: true };
const SWAPPED: ObservedStep = { kind: 'cas', key: 'k', expected: 'a', value: 'b', swapped: true };

async function checkReplies(replies: readonly ObservedStep[]): Promise<HistoryStatus> {
  const history = new RevisionHistory(CLOCK);
  for (const reply of replies) await history.record('screen', reply, () => Promise.resolve());
  return history.verdict;
}

describe('a violation', () => {
  test.each<[string, ObservedStep[]]>([
    ['a stale read', [put('k', 'a', 2), put('k', 'b', 3), got('k', 'a', 2, 2)]],
    ['a read older than another read', [got('k', 'b', 3, 3), got('k', 'a', 2, 2)]],
    ['a lost write, while others write', [put('k', 'a', 2), put('k', 'b', 3), got('k', 'a', 2, 9)]],
    ['a lost write whose revision is used again', [put('k', 'a', 2), put('j', 'b', 2)]],
    ['a lost write whose revision another program got', [put('k', 'a', 2), got('k', 'b', 2, 2)]],
    ['a lost key', [put('k', 'a', 2), put('j', 'b', 3), got('k', undefined, 0, 3)]],
    ['a lost deletion', [put('k', 'a', 2), DELETED, got('k', 'a', 2, 9)]],
    ['a lost compare-and-set', [put('k', 'a', 2), SWAPPED, got('k', 'a', 2, 9)]],
    ['a value that comes back', [put('k', 'a', 2), got('k', undefined, 0, 3), got('k', 'a', 2, 3)]],
  ])('is found in %s', async (_, replies) => {
    expect((await checkReplies(replies.slice(0, -1))).contradiction).toBeUndefined();
    expect((await checkReplies(replies)).contradiction?.lines).toHaveLength(2);
  });
});

test('a key that another program may have deleted is unchecked until it is written again', async () => {
  const replies = [put('k', 'a', 2), got('k', undefined, 0, 3)];
  expect(await checkReplies(replies)).toMatchObject({ contradiction: undefined, unsure: ['k'] });
  expect(await checkReplies([...replies, put('k', 'b', 4)])).toMatchObject({
    contradiction: undefined,
    unsure: [],
  });
});

test('old keys are forgotten', async () => {
  const replies = Array.from({ length: 3000 }, (_, i) => [
    put(`${i}`, 'a', 2 * i + 1),
    got(`${i}`, undefined, 0, 2 * i + 2),
  ]);
  expect((await checkReplies(replies.flat())).unsure).toHaveLength(1000);
});

/** A correct store with etcd's revisions. */
class Store {
  #revision = 1;
  readonly #rows = new Map<string, { value: string; modRevision: number }>();

  apply(step: Step): ObservedStep {
    const row = this.#rows.get(step.key);
    if (step.kind === 'get') return got(step.key, row?.value, row?.modRevision ?? 0, this.#revision);
    if (step.kind === 'delete') {
      if (this.#rows.delete(step.key)) this.#revision += 1;
      return { ...step, existed: row !== undefined };
    }
    if (step.kind === 'cas' && row?.value !== step.expected) return { ...step, swapped: false };
    this.#rows.set(step.key, { value: step.value, modRevision: ++this.#revision });
    return step.kind === 'cas' ? { ...step, swapped: true } : { ...step, revision: this.#revision };
  }
}

test('a correct store has no violation, despite overlapping requests, timeouts and writes of other programs', async () => {
  for (let seed = 1; seed <= 100; seed++) {
    const random = new Random(`revisions ${seed}`);
    const [store, history] = [new Store(), new RevisionHistory(CLOCK)];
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
          const applied = delay().then(() => store.apply(step));
          if (random.chance(0.05)) throw new OxideError('unknown', 'timed out');
          await applied.then(delay);
          return applied;
        };
        await (isRecorded ? history.record('load', step, send, (reply) => reply) : send()).catch(
          () => undefined,
        );
      }
    };
    await Promise.all([runClient(true), runClient(true), runClient(true), runClient(seed % 2 === 0)]);
    expect(history.verdict.contradiction, `seed ${seed}`).toBeUndefined();
  }
});
