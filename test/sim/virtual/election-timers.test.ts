/**
 * Tests the command `timeout`, which fires a node's election timer. Most of these tests switch off extensions of basic
 * Raft, such as pre-vote.
 */
import { expect, onTestFinished, test } from 'vitest';
import { parseScript, runScript } from '../../../src/sim/script/script.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/virtual/virtual-cluster.ts';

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
