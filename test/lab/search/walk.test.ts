/** Tests the random walk on its own, without the adversary. */

import { expect, test } from 'vitest';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { playRun } from '../../../src/lab/search/shrink.ts';
import { walkRandomly } from '../../../src/lab/search/walk.ts';
import { Random } from '../../../src/lib/random.ts';
import { createBatchEdits, withFixture } from '../fixtures.ts';

test('walks take every kind of step that the skeleton allows, and a correct node survives them', () =>
  withFixture({ name: '', edits: createBatchEdits("this.role === 'leader'") }, (path) => {
    const program = loadProgram(path);
    const seen = new Set<string>();
    for (let seed = 0; seed < 60; seed++) {
      const failedRun = playRun({ program, stage: 4, clusterSize: 3, seed: String(seed) }, (simulation) => {
        walkRandomly(simulation, new Random(seed));
        const batchingNodes = new Set<number>();
        for (const { node, input, effects } of simulation.steps) {
          const name = input.kind === 'timer' ? input.name : input.kind;
          if ('isRepeated' in input && input.isRepeated) seen.add(`repeated ${name}`);
          if (input.kind === 'restart') seen.add(input.cutAfter ?? name);
          // The batch timer is far shorter than the heartbeat timer, so that one comes first only if time passes
          // between steps.
          const isSent = effects.some(({ kind }) => kind === 'send');
          if (batchingNodes.has(node) && isSent) seen.add(`${name} before a batch`);
          if (name === 'command') batchingNodes.add(node);
          else if (name !== 'message') batchingNodes.delete(node);
        }
        return undefined;
      });
      expect(failedRun?.violation).toBeUndefined();
    }
    const expected = ['repeated command', 'repeated message', 'restart', 'persist() number 1', 'persist() number 2'];
    expect([...seen]).toEqual(
      expect.arrayContaining([...expected, 'message before a batch', 'heartbeat before a batch']),
    );
  }));
