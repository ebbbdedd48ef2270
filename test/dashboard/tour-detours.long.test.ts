/**
 * Tests that the tour can be finished on a cluster with faults, after skipped steps, and when the user types unrelated
 * commands.
 */

import { expect, test } from 'vitest';
import { Random } from '../../src/lib/random.ts';
import { startStudent } from './student.ts';

test.each([
  ['crash n1', 'crash n2', 'crash n3', 'crash n4', 'crash n5'],
  ['freeze n1', 'isolate n2', 'lossy n3>n4 50%', 'disk n5 full', 'clock n3 slow'],
  ['wipe n2', 'crash n3', 'load 200'],
])('guides the user back to a healthy cluster after %s, %s, %s', async (...commands) => {
  const student = await startStudent(5, 1, ...commands);
  expect(student.page.command).toBeDefined();
  await student.followTour();
  expect(student.explanations.filter(Boolean)).toHaveLength(10);
});

test.each([1, 2, 4, 6, 7, 8, 9])('continues after %i steps were skipped', async (skipCount) => {
  const student = await startStudent(3, skipCount);
  while (student.stepIndex < skipCount) student.tour.turnPage();
  await student.followTour();
  expect(student.explanations.filter(Boolean)).toHaveLength(10 - skipCount);
});

test.each(Array.from({ length: 10 }, (_, seed) => seed))(
  'reaches the end despite random unrelated commands, seed %i',
  async (seed) => {
    const random = new Random(seed);
    const nodeCount = 3 + (seed % 3);
    const student = await startStudent(nodeCount, seed, 'load 2');
    const verbs = ['crash', 'restart', 'freeze', 'isolate', 'transfer'];
    for (let iteration = 0; iteration < 120 && student.stepIndex < Infinity; iteration++) {
      if (random.chance(0.8)) await student.followPage();
      else await student.type(`${verbs[random.uint32() % verbs.length]} n${1 + (random.uint32() % nodeCount)}`);
    }
    await student.followTour();
    expect(student.explanations.filter(Boolean)).toHaveLength(10);
  },
);
