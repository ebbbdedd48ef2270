/** Tests that the lab tells an endless exchange of refusals from a long one that makes progress. */

import { expect, test } from 'vitest';
import { RULES } from '../../../src/lab/diagnose/figure2.ts';
import { loadProgram } from '../../../src/lab/load/load-program.ts';
import type { StudentProgram } from '../../../src/lab/protocol.ts';
import { runLab } from '../../../src/lab/run-lab.ts';
import { Adversary } from '../../../src/lab/search/adversary.ts';
import { completeRequest, findLastMessage } from '../../../src/lab/search/receiver-steps.ts';
import { playRun, shrink } from '../../../src/lab/search/shrink.ts';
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

/** Only a log of more than 80 entries shows this mistake, and the failing run then has tens of thousands of steps. */
const REFUSE_VERY_LONG_REQUEST: Edit = [
  'let index =',
  'if (m.entries.length > 80) return this.reply(from, false, 0); let index =',
];

// One replay of the first run exceeds the budget of the shrinker, and one of the second uses most of it.
test.for([
  { commandCount: 120, replaysMax: 1 },
  { commandCount: 90, replaysMax: 6 },
])(
  'a storm over $commandCount entries is not replayed for each repeated command',
  async ({ commandCount, replaysMax }) => {
    await withFixture({ name: '', edits: [REFUSE_VERY_LONG_REQUEST] }, (path) => {
      const loadedProgram = loadProgram(path);
      let eventCount = 0;
      const program: StudentProgram = {
        handle(...args) {
          eventCount += 1;
          return loadedProgram.handle(...args);
        },
      };
      const run = playRun({ program, stage: 2, clusterSize: 3, seed: '1' }, (simulation) => {
        const leader = simulation.node(1);
        new Adversary(simulation, new Random(1)).elect(leader, [simulation.node(2)]);
        for (let i = 0; i < commandCount; i++) {
          const trigger = { kind: 'command', isRepeated: i % 8 === 1 } as const;
          simulation.execute({ id: 10_000 + i, node: leader.id, trigger, randomValue: 0 });
        }
        return { seed: 1, downNodeIds: [] };
      });
      const eventsPerRun = eventCount;

      eventCount = 0;
      const { violation, actions } = shrink(run ?? expect.unreachable());
      expect(violation.property).toBe('No storm');
      expect(actions.filter(({ trigger }) => trigger.kind === 'command' && trigger.isRepeated)).toEqual([]);
      expect(eventCount).toBeLessThan((replaysMax + 1) * eventsPerRun);
    });
  },
);

test('if the record of a run fills the worker, the report does not claim that the node has filled it', async () => {
  // The refused requests are large, and no two are equal, so the lab can neither share their texts nor see them repeat.
  const numberRequests: Edit = [
    "type: 'AppendEntries',",
    "type: 'AppendEntries', id: String((this.id = (this.id ?? 0) + 1)).padStart(prevLogIndex + 80 < this.lastIndex ? 10_000 : 0),",
  ];
  const { outcome } = await withFixture({ name: '', edits: [REFUSE_VERY_LONG_REQUEST, numberRequests] }, (path) =>
    runLab(path, { seed: 4, firstStage: 2, lastStage: 2 }),
  );
  expect(outcome).toMatchObject({
    error: {
      message: 'The process that runs the node is out of memory.',
      remedy: expect.stringContaining('An endless exchange'),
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
