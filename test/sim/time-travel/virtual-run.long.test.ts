/** Tests that a run in virtual time stays the same over many replays. */
import { describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { createHost, startRun, runScenario } from './sample-run.ts';

describe('VirtualRun', () => {
  test('replay() ends in the same state after going back and forward a hundred times', async () => {
    const run = startRun();
    const positions = runScenario(run);
    for (let i = 0; i < 100; i++) {
      // Multiples of 7 visit all 20 steps, jumping both back and forward.
      const firstStep = (i * 7) % 20;
      await run.replay(createHost(), at(positions, firstStep));
      expect(runScenario(run, firstStep)).toEqual(positions.slice(firstStep));
    }
  });
});
