/** Tests with random requests that the check by revisions raises no false alarm. */
import { expect, test } from 'vitest';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import type { ObservedStep } from '../../../src/sim/linearizability/client-history.ts';
import type { Step } from '../../../src/sim/linearizability/history.ts';
import { RevisionHistory } from '../../../src/sim/script/revision-history.ts';
import { CLOCK, createGetStep } from './observed-steps.ts';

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

test('a correct store has no violation, despite overlapping requests, timeouts and writes of other programs', async () => {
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
});
