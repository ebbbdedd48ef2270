/**
 * Injects random faults into a cluster of processes, like a Jepsen nemesis. A scenario injects one or more faults, and
 * the caller repairs the cluster afterwards. A seed reproduces the choice of faults but not the exact run, because
 * timing depends on the machine.
 */

import { at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import {
  type Link,
  listAllLinks,
  listBridgePartitionLinks,
  listIncomingLinks,
  listLinksBetweenHalves,
  listIsolatingLinks,
  listOutgoingLinks,
} from './links.ts';
import type { NodeProcesses } from './nodes.ts';
import type { InterruptibleSleep } from './target.ts';

const DOWNTIME_MS_MAX = 1000;
const SUSPENDED_MS_MAX = 2500;
const LINK_FAULT_MS_MAX = 2500;
const DELAY_MS_MAX = 200;

interface FaultContext {
  readonly nodes: NodeProcesses;
  readonly random: Random;
  /** The most recent leader, or a random node if there was none. */
  readonly leader: number;
  readonly followers: readonly number[];
  readonly pause: InterruptibleSleep;
}

interface FaultScenario {
  /** The relative probability of this scenario. */
  readonly weight: number;
  /** Injects the faults, and returns a short description of them. */
  readonly run: (context: FaultContext) => Promise<string>;
}

const FAULT_SCENARIOS: readonly FaultScenario[] = [
  { weight: 4, run: (context) => killAndRestart(context, 'the leader', [context.leader]) },
  {
    weight: 3,
    run: (context) => killAndRestart(context, 'a follower', [pickNode(context, context.followers)]),
  },
  { weight: 2, run: (context) => killAndRestart(context, 'a majority', listMajority(context)) },
  { weight: 3, run: (context) => killAndRestart(context, 'all nodes', listAllNodes(context)) },
  { weight: 3, run: killRepeatedly },
  { weight: 1, run: restartGracefully },
  { weight: 3, run: suspendNodes },
  { weight: 5, run: partition },
  { weight: 1, run: flapPartitions },
  { weight: 1, run: delayLinks },
  { weight: 1, run: resetConnections },
  { weight: 2, run: suspendAndPartition },
  { weight: 3, run: partitionAndKill },
  { weight: 2, run: delayAndKill },
];

/** Runs a random scenario, and returns a short description of it. The caller must repair the cluster afterwards. */
export async function runRandomFaultScenario(
  nodes: NodeProcesses,
  random: Random,
  pause: InterruptibleSleep,
): Promise<string> {
  const allNodes = Array.from({ length: nodes.count }, (_, i) => i);
  const randomNode = random.int(0, nodes.count - 1);
  const leader = (await nodes.findLeader()) ?? randomNode;
  const context = { nodes, random, leader, followers: allNodes.filter((i) => i !== leader), pause };
  let remainingWeight = random.int(
    1,
    FAULT_SCENARIOS.reduce((sum, { weight }) => sum + weight, 0),
  );
  for (const { weight, run } of FAULT_SCENARIOS) {
    remainingWeight -= weight;
    if (remainingWeight <= 0) return await run(context);
  }
  return 'nothing';
}

async function killAndRestart(
  context: FaultContext,
  victimsLabel: string,
  victims: readonly number[],
): Promise<string> {
  const { nodes, random, pause } = context;
  await Promise.all(victims.map((node) => nodes.kill(node)));
  for (const node of victims) {
    // In half of the cases, the node restarts at once.
    await pause((random.int(0, DOWNTIME_MS_MAX) * random.int(0, 1)) / victims.length);
    nodes.start(node);
  }
  return `kill -9 of ${victimsLabel}`;
}

/** Kills a node repeatedly, also while it recovers from the previous crash. */
async function killRepeatedly(context: FaultContext): Promise<string> {
  const { nodes, random, pause } = context;
  const node = random.int(0, nodes.count - 1);
  const killCount = random.int(2, 4);
  for (let i = 0; i < killCount; i++) {
    await nodes.kill(node);
    nodes.start(node);
    await pause(random.int(20, 600));
  }
  await nodes.kill(node);
  return `kill -9 of one node, ${killCount + 1} times, including during its startup`;
}

async function restartGracefully(context: FaultContext): Promise<string> {
  const { nodes, random, pause } = context;
  const victims = random.chance(0.5) ? listAllNodes(context) : [context.leader];
  for (const node of victims) {
    await nodes.terminate(node);
    nodes.start(node);
    await pause(random.int(0, 800));
  }
  return victims.length === 1 ? 'SIGTERM of the leader' : 'SIGTERM of all nodes, one after the other';
}

async function suspendNodes(context: FaultContext): Promise<string> {
  const { nodes, random, pause } = context;
  const choices: readonly (readonly [string, readonly number[]])[] = [
    ['the leader', [context.leader]],
    ['the leader', [context.leader]],
    ['a follower', [pickNode(context, context.followers)]],
    ['all nodes', listAllNodes(context)],
  ];
  const [victimsLabel, victims] = at(choices, random.int(0, choices.length - 1));
  const suspendedMs = random.int(50, SUSPENDED_MS_MAX);
  for (const node of victims) nodes.suspend(node);
  await pause(suspendedMs);
  for (const node of victims) nodes.resume(node);
  return `SIGSTOP of ${victimsLabel} for ${suspendedMs} ms`;
}

/** Chooses a kind of partition, and returns its name and the links to cut. */
function choosePartition({ random, leader, followers, nodes }: FaultContext): readonly [string, readonly Link[]] {
  const { count } = nodes;
  if (count === 1) return ['no links', []];
  const follower = at(followers, random.int(0, followers.length - 1));
  // A kind that is listed twice is chosen twice as often.
  const partitions: readonly (readonly [string, readonly Link[]])[] = [
    ['the leader is isolated', listIsolatingLinks(leader, count)],
    ['the leader is isolated', listIsolatingLinks(leader, count)],
    ['a follower is isolated', listIsolatingLinks(follower, count)],
    ['two halves', listLinksBetweenHalves(new Set([leader, ...followers.slice(0, (count >> 1) - 1)]), count)],
    ['the leader cannot send', listOutgoingLinks(leader, count)],
    ['the leader cannot receive', listIncomingLinks(leader, count)],
    ['a follower cannot send', listOutgoingLinks(follower, count)],
    ['a follower cannot receive', listIncomingLinks(follower, count)],
    ['a follower bridges two halves', listBridgePartitionLinks(follower, count)],
    ['the leader bridges two halves', listBridgePartitionLinks(leader, count)],
    ['the leader cannot send to one follower', [{ from: leader, to: follower }]],
    ['all nodes are isolated', listAllLinks(count)],
  ];
  const [name, links] = at(partitions, random.int(0, partitions.length - 1));
  return links.length === 0 ? ['the leader is isolated', listIsolatingLinks(leader, count)] : [name, links];
}

function startPartition(context: FaultContext): string {
  const { nodes, random } = context;
  const [name, links] = choosePartition(context);
  const kind = random.chance(0.5) ? 'stalled' : 'dropping';
  if (links.length > 0) nodes.cut(links, { kind });
  return `partition (${name}, ${kind})`;
}

async function partition(context: FaultContext): Promise<string> {
  const durationMs = context.random.int(200, LINK_FAULT_MS_MAX);
  const description = startPartition(context);
  await context.pause(durationMs);
  return `${description} for ${durationMs} ms`;
}

async function flapPartitions(context: FaultContext): Promise<string> {
  const { nodes, random, pause } = context;
  const partitionCount = random.int(3, 6);
  for (let i = 0; i < partitionCount; i++) {
    startPartition(context);
    await pause(random.int(50, 500));
    nodes.healLinks();
    await pause(random.int(50, 400));
  }
  return `${partitionCount} short partitions`;
}

async function delayLinks(context: FaultContext): Promise<string> {
  const delayMs = startDelay(context);
  await context.pause(context.random.int(500, LINK_FAULT_MS_MAX));
  return `links with a delay of ${delayMs} ms`;
}

function startDelay({ nodes, random, leader }: FaultContext): number {
  const delayMs = random.int(5, DELAY_MS_MAX);
  const links = random.chance(0.5) ? listAllLinks(nodes.count) : listIsolatingLinks(leader, nodes.count);
  if (links.length > 0) nodes.delay(links, delayMs);
  return delayMs;
}

async function resetConnections({ nodes, random, pause }: FaultContext): Promise<string> {
  const links = listAllLinks(nodes.count);
  const resetCount = links.length === 0 ? 0 : random.int(5, 20);
  for (let i = 0; i < resetCount; i++) {
    nodes.resetMidFrame(at(links, random.int(0, links.length - 1)));
    await pause(random.int(10, 100));
  }
  return `${resetCount} connection resets`;
}

/**
 * Suspends the leader so that it is deposed, and resumes it during a partition. The old leader must not serve requests
 * from its stale state.
 */
async function suspendAndPartition(context: FaultContext): Promise<string> {
  const { nodes, random, pause, leader } = context;
  nodes.suspend(leader);
  await pause(random.int(0, 1200));
  const description = startPartition(context);
  await pause(random.int(0, 800));
  nodes.resume(leader);
  await pause(random.int(100, 1500));
  return `SIGSTOP of the leader, then ${description}`;
}

/** Kills nodes during a partition, and restarts them before or after the partition heals. */
async function partitionAndKill(context: FaultContext): Promise<string> {
  const { nodes, random, pause } = context;
  const description = startPartition(context);
  await pause(random.int(0, 1200));
  const victims = random.chance(0.3) ? listAllNodes(context) : [random.int(0, nodes.count - 1)];
  await Promise.all(victims.map((node) => nodes.kill(node)));
  if (random.chance(0.5)) nodes.healLinks();
  await pause(random.int(0, 500));
  for (const node of victims) nodes.start(node);
  await pause(random.int(0, 800));
  return `${description}, kill -9 of ${victims.length} of ${nodes.count} nodes`;
}

async function delayAndKill(context: FaultContext): Promise<string> {
  const { nodes, random, pause, leader } = context;
  const delayMs = startDelay(context);
  await pause(random.int(100, 1000));
  await nodes.kill(leader);
  await pause(random.int(0, 600));
  nodes.start(leader);
  await pause(random.int(0, 600));
  return `kill -9 of the leader on links with a delay of ${delayMs} ms`;
}

function listAllNodes({ leader, followers }: FaultContext): readonly number[] {
  return [leader, ...followers];
}

/** Returns a majority that includes the leader. */
function listMajority({ leader, followers, nodes }: FaultContext): readonly number[] {
  return [leader, ...followers].slice(0, (nodes.count >> 1) + 1);
}

/** Picks a random node from the list, or the leader if the list is empty. */
function pickNode({ random, leader }: FaultContext, list: readonly number[]): number {
  return list[random.int(0, Math.max(0, list.length - 1))] ?? leader;
}
