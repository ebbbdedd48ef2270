/**
 * Tests the command `timeout`, which fires a node's election timer. Most of these tests switch off extensions of basic
 * Raft, such as pre-vote.
 */

import { expect, onTestFinished, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { parseScript, runScript } from '../../../src/script/script.ts';
import { InProcessHost } from '../../../src/sim/engine/in-process-host.ts';
import { Scheduler } from '../../../src/sim/engine/scheduler.ts';
import { buildSchedulerOptions } from '../../../src/sim/virtual/run-settings.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/virtual/virtual-cluster.ts';
import { LONG } from '../../support/tags.ts';

async function startCluster(options: VirtualClusterOptions): Promise<VirtualCluster> {
  const cluster = await VirtualCluster.start(options);
  onTestFinished(() => cluster.stop());
  return cluster;
}

async function runCommands(cluster: VirtualCluster, source: string): Promise<void> {
  await runScript(parseScript(source.replaceAll('; ', '\n')), cluster, () => undefined);
}

function listRoles(cluster: VirtualCluster): readonly string[] {
  return cluster.view().nodes.map(({ status }) => `${status?.raft.role} ${status?.raft.term}`);
}

test('"timeout" turns a follower into a candidate at once, and that candidate deposes a live leader', async () => {
  const cluster = await startCluster({ nodes: 3, seed: 1, timeoutOrder: [1], extensions: [] });
  await runCommands(cluster, 'run until leader n1; run 70ms; timeout n3');
  expect(listRoles(cluster)).toEqual(['leader 1', 'follower 1', 'candidate 2']);
  await runCommands(cluster, 'timeout n3; run 20ms');
  expect(listRoles(cluster)).toEqual(['follower 3', 'follower 3', 'leader 3']);
});

test.each([
  ['timeout leader', 'n1 is a leader, and a leader has no election timer'],
  ['crash n2; timeout n2', 'n2 is crashed, so its election timer is not running'],
  ['freeze n2; timeout n2', 'n2 is frozen, so its election timer is not running'],
  ['timeout n7', 'There is no node 7'],
])('rejects "%s"', async (source, expectedMessage) => {
  const cluster = await startCluster({ nodes: 3, seed: 1, timeoutOrder: [1] });
  await expect(runCommands(cluster, `run until leader; ${source}`)).rejects.toThrow(expectedMessage);
});

test.each(['timeout n2', 'crash n3; timeout n2'])(
  'rejects "%s" at time 0, with a remedy that works',
  async (source) => {
    const cluster = await startCluster({ nodes: 3, seed: 1, extensions: [] });
    await expect(runCommands(cluster, source)).rejects.toThrow('Begin with "run 20ms"');
    await runCommands(cluster, 'run 20ms; timeout n2; run until leader; expect leader n2 in term 1');
  },
);

test('a single node has nobody to greet, and may time out at time 0', async () => {
  const cluster = await startCluster({ nodes: 1, seed: 1 });
  await runCommands(cluster, 'timeout n1; run 20ms');
  expect(listRoles(cluster)).toEqual(['leader 1']);
});

const ignore = (): void => undefined;

test('the nodes listed in `timeoutOrder` lead terms 1, 2 and 3 in that order, with 200 seeds', LONG, () => {
  const nodes = [1, 2, 3, 4, 5];
  const observer = {
    onNodeStarted: ignore,
    onTurnFinished: ignore,
    onNodeDown: ignore,
    onRequestSubmitted: ignore,
    onReply: ignore,
    onRequestLost: ignore,
  };
  for (let seed = 1; seed <= 200; seed++) {
    const random = new Random(seed);
    const timeoutOrder = random.toShuffled(nodes).slice(0, random.int(3, 5));
    const extensions = seed % 2 === 0 ? [] : undefined;
    const settings = {
      seed,
      timeoutOrder,
      extensions,
      nodes,
      initialMembers: nodes,
      mutantName: undefined,
      cluster: 'test',
    };
    const host = new InProcessHost({ seed: `${seed}` });
    const scheduler = new Scheduler({
      ...buildSchedulerOptions({ ...settings, engine: 'memory' }),
      host,
      observer,
    });
    for (const id of nodes) scheduler.start(id);
    for (const [i, id] of timeoutOrder.slice(0, 3).entries()) {
      scheduler.run(scheduler.nowMs + 2000, () => scheduler.leader !== 0);
      expect([scheduler.leader, scheduler.node(id).observation?.raft.term], `seed ${seed}`).toEqual([id, i + 1]);
      scheduler.run(scheduler.nowMs + 30 + 50 * random.fraction());
      scheduler.crash(id);
    }
  }
});
