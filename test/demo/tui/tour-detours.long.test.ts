/** The tour comes to its end on a damaged cluster, after skipped steps, and with a user who does other things in between. */
import { expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { startStudent } from './learner.ts';

test.each([
  ['crash n1', 'crash n2', 'crash n3', 'crash n4', 'crash n5'],
  ['freeze n1', 'isolate n2', 'lossy n3>n4 50%', 'disk n5 full', 'clock n3 slow'],
  ['wipe n2', 'crash n3', 'load 200'],
])('guides the user back to a healthy cluster after %s, %s, %s', async (...commands) => {
  const learner = await startStudent(5, 1, ...commands);
  expect(learner.page.command).toBeDefined();
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8);
});

test.each([1, 2, 4, 6])('goes on after %i steps were skipped', async (count) => {
  const learner = await startStudent(3, count);
  while (learner.step < count) learner.tour.turnPage();
  await learner.follow();
  expect(learner.read.filter(Boolean)).toHaveLength(8 - count);
});

test.each(Array.from({ length: 10 }, (_, seed) => seed))(
  'ends despite stray commands, seed %i',
  async (seed) => {
    const random = new Random(seed);
    const nodes = 3 + (seed % 3);
    const learner = await startStudent(nodes, seed, 'load 2');
    const verbs = ['crash', 'restart', 'freeze', 'isolate', 'transfer'];
    for (let turn = 0; turn < 120 && learner.step < Infinity; turn++) {
      if (random.chance(0.8)) await learner.followPage();
      else await learner.type(`${verbs[random.uint32() % verbs.length]} n${1 + (random.uint32() % nodes)}`);
    }
    await learner.follow();
    expect(learner.read.filter(Boolean)).toHaveLength(8);
  },
);
