/** Checks that IdMap behaves like a Map that is ordered by the last `set`. */

import { expect, test } from 'vitest';
import { IdMap } from '../../src/lib/id-map.ts';
import { Random } from '../../src/lib/random.ts';

test('an IdMap agrees with a Map while it grows and shrinks', () => {
  const random = new Random(1);
  const map = new IdMap<bigint, number>();
  const model = new Map<bigint, number>();
  for (const setPercent of [90, 5, 50, 0, 70]) {
    for (let i = 0; i < 500; i++) {
      const id = BigInt(random.int(-50, 50)) << 56n;
      expect([map.has(id), map.get(id), map.size]).toEqual([model.has(id), model.get(id), model.size]);

      const existed = model.delete(id);
      const shouldSet = random.int(0, 99) < setPercent;
      if (shouldSet) model.set(id, i);
      if (shouldSet) map.set(id, i);
      else if (map.delete(id) !== existed) expect.fail(`Wrong result of deleting ${id}`);
    }
    expect([...map]).toEqual([...model]);
    expect([...map.keys(), ...map.values()]).toEqual([...model.keys(), ...model.values()]);
  }
});
