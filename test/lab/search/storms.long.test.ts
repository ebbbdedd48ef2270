/** Tests that the lab tells an endless exchange of refusals from a long one that makes progress. */

import { expect, test } from 'vitest';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import { Adversary } from '../../../src/lab/search/adversary.ts';
import { completeRequest, findLastMessage } from '../../../src/lab/search/receiver-steps.ts';
import { playRun } from '../../../src/lab/search/shrink.ts';
import { Random } from '../../../src/lib/random.ts';
import { BUGS } from '../bugs.ts';
import { type Edit, withFixture } from '../fixtures.ts';

// The check must run in its worker, because only that has a limit on its memory.
test.for([
  ['conflicting entry refused', RULES.conflict],
  ['conflicting entry refused, with numbered requests', RULES.conflict],
  ['conflicting entry refused, with an outbox', RULES.conflict],
  ['long request refused', RULES.replicate],
] as const)('"%s" is shown as an exchange of refusals, and not as a lack of memory', async ([name, rule]) => {
  const bug = BUGS.find((each) => each.name === name) ?? expect.unreachable();
  const { outcome } = await withFixture(bug, (path) => runLab(path, { seed: 1, firstStage: 2, lastStage: 2 }));
  expect(outcome).toMatchObject({
    failure: {
      property: 'No storm',
      cause: { text: expect.stringContaining('keeps refusing') },
      reread: expect.arrayContaining([rule]),
    },
  });
});

/** The leader answers every refusal, but steps back only one entry per round trip. Each heartbeat adds an exchange. */
const SLOW_REPAIR: readonly Edit[] = [
  [
    'm.prevLogTerm) return this.reply(from, false, 0);',
    'm.prevLogTerm) return this.reply(from, false, m.prevLogIndex);',
  ],
  ['Math.max(1, this.nextIndex[from] - 1);', 'Math.max(1, Math.min(this.nextIndex[from], m.matchIndex));'],
  ["'heartbeat', 50", "'heartbeat', 8"],
];

test('a correct leader may be refused for as long as it needs to step back through a long log', async () => {
  const run = await withFixture({ name: '', edits: SLOW_REPAIR }, (path) =>
    playRun({ program: loadProgram(path), stage: 2, clusterSize: 3, seed: '1' }, (simulation) => {
      const adversary = new Adversary(simulation, new Random(1));
      const nodes = [simulation.node(1), simulation.node(2), simulation.node(3)] as const;
      const cluster = { simulation, adversary, nodes };
      const [formerLeader, leader] = nodes;

      // The new leader has 250 entries that n3 lacks.
      adversary.elect(formerLeader, [leader]);
      adversary.sendCommands(formerLeader, 250);
      completeRequest(cluster, findLastMessage(cluster, formerLeader, leader));
      adversary.elect(leader, [formerLeader]);
      expect(leader.state).toMatchObject({ role: 'leader', log: { length: 250 } });
      return { seed: 1, downNodeIds: [] };
    }),
  );
  expect(run?.violation).toBeUndefined();
});
