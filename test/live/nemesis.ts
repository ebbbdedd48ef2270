/**
 * The faults that are injected into a cluster of processes, chosen by a seeded random generator. An attack only causes damage,
 * and its caller repairs the cluster afterwards. Timing depends on the machine, so a seed repeats the plan but not the exact run.
 */
import { at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import {
  type Link,
  listAllLinks,
  listBridgeLinks,
  listIncomingLinks,
  listLinksBetweenHalves,
  listIsolatingLinks,
  listOutgoingLinks,
} from './links.ts';
import type { NodeProcesses } from './nodes.ts';
import type { Pause } from './target.ts';

const DOWN_MS_MAX = 1000;
const SUSPENDED_MS_MAX = 2500;
const CUT_MS_MAX = 2500;
const DELAY_MS_MAX = 200;

interface AttackContext {
  readonly nodes: NodeProcesses;
  readonly random: Random;
  /** The most recent leader, or a random node if there was none. */
  readonly leader: number;
  readonly followers: readonly number[];
  readonly pause: Pause;
}

interface Attack {
  /** The relative probability of this attack. */
  readonly weight: number;
  /** Runs the attack, and returns a short description of it. */
  readonly run: (context: AttackContext) => Promise<string>;
}

const ATTACKS: readonly Attack[] = [
  { weight: 4, run: (context) => killAndRestart(context, 'the leader', [context.leader]) },
  {
    weight: 3,
    run: (context) => killAndRestart(context, 'a follower', [pickNode(context, context.followers)]),
  },
  { weight: 2, run: (context) => killAndRestart(context, 'a majority', listMajority(context)) },
  { weight: 3, run: (context) => killAndRestart(context, 'all', listAllNodes(context)) },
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

/** Runs a random attack without repairing its damage, and returns a short description of it. */
export async function runRandomAttack(nodes: NodeProcesses, random: Random, pause: Pause): Promise<string> {
  const allNodes = Array.from({ length: nodes.count }, (_, i) => i);
  const randomNode = random.int(0, nodes.count - 1);
  const leader = (await nodes.findLeader()) ?? randomNode;
  const context = { nodes, random, leader, followers: allNodes.filter((i) => i !== leader), pause };
  let remainingWeight = random.int(
    1,
    ATTACKS.reduce((sum, { weight }) => sum + weight, 0),
  );
  for (const { weight, run } of ATTACKS) {
    remainingWeight -= weight;
    if (remainingWeight <= 0) return await run(context);
  }
  return 'nothing';
}

async function killAndRestart(
  context: AttackContext,
  victimsLabel: string,
  victims: readonly number[],
): Promise<string> {
  const { nodes, random, pause } = context;
  await Promise.all(victims.map((node) => nodes.kill(node)));
  for (const node of victims) {
    // In half of the cases, the node restarts at once.
    await pause((random.int(0, DOWN_MS_MAX) * random.int(0, 1)) / victims.length);
    nodes.start(node);
  }
  return `kill -9 of ${victimsLabel}`;
}

/** Kills a node repeatedly, also while it recovers from the previous crash. */
async function killRepeatedly(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const node = random.int(0, nodes.count - 1);
  const killCount = random.int(2, 4);
  for (let i = 0; i < killCount; i++) {
    await nodes.kill(node);
    nodes.start(node);
    await pause(random.int(20, 600));
  }
  await nodes.kill(node);
  return `kill -9 of one node, ${killCount + 1} times, also while it started`;
}

async function restartGracefully(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const victims = random.chance(0.5) ? listAllNodes(context) : [context.leader];
  for (const node of victims) {
    await nodes.terminate(node);
    nodes.start(node);
    await pause(random.int(0, 800));
  }
  return victims.length === 1 ? 'SIGTERM of the leader' : 'SIGTERM of all, one after the other';
}

async function suspendNodes(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const choices: readonly (readonly [string, readonly number[]])[] = [
    ['the leader', [context.leader]],
    ['the leader', [context.leader]],
    ['a follower', [pickNode(context, context.followers)]],
    ['all', listAllNodes(context)],
  ];
  const [victimsLabel, victims] = at(choices, random.int(0, choices.length - 1));
  const suspendedMs = random.int(50, SUSPENDED_MS_MAX);
  for (const node of victims) nodes.suspend(node);
  await pause(suspendedMs);
  for (const node of victims) nodes.resume(node);
  return `SIGSTOP of ${victimsLabel} for ${suspendedMs} ms`;
}

/** Chooses a kind of partition, and returns its name and the links to cut. */
function choosePartition({ random, leader, followers, nodes }: AttackContext): readonly [string, readonly Link[]] {
  const { count } = nodes;
  if (count === 1) return ['nobody', []];
  const follower = at(followers, random.int(0, followers.length - 1));
  // A kind that is listed twice is chosen twice as often.
  const partitions: readonly (readonly [string, readonly Link[]])[] = [
    ['the leader alone', listIsolatingLinks(leader, count)],
    ['the leader alone', listIsolatingLinks(leader, count)],
    ['a follower alone', listIsolatingLinks(follower, count)],
    ['two halves', listLinksBetweenHalves(new Set([leader, ...followers.slice(0, (count >> 1) - 1)]), count)],
    ['the leader cannot send', listOutgoingLinks(leader, count)],
    ['the leader cannot receive', listIncomingLinks(leader, count)],
    ['a follower cannot send', listOutgoingLinks(follower, count)],
    ['a follower cannot receive', listIncomingLinks(follower, count)],
    ['a follower bridges two halves', listBridgeLinks(follower, count)],
    ['the leader bridges two halves', listBridgeLinks(leader, count)],
    ['one way of one link', [{ from: leader, to: follower }]],
    ['all links', listAllLinks(count)],
  ];
  const [name, links] = at(partitions, random.int(0, partitions.length - 1));
  return links.length === 0 ? ['the leader alone', listIsolatingLinks(leader, count)] : [name, links];
}

function startPartition(context: AttackContext): string {
  const { nodes, random } = context;
  const [name, links] = choosePartition(context);
  const kind = random.chance(0.5) ? 'held' : 'lost';
  if (links.length > 0) nodes.cut(links, { kind });
  return `partition (${name}, ${kind})`;
}

async function partition(context: AttackContext): Promise<string> {
  const cutMs = context.random.int(200, CUT_MS_MAX);
  const description = startPartition(context);
  await context.pause(cutMs);
  return `${description} for ${cutMs} ms`;
}

async function flapPartitions(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const partitionCount = random.int(3, 6);
  for (let i = 0; i < partitionCount; i++) {
    startPartition(context);
    await pause(random.int(50, 500));
    nodes.heal();
    await pause(random.int(50, 400));
  }
  return `${partitionCount} short partitions`;
}

async function delayLinks(context: AttackContext): Promise<string> {
  const delayMs = startDelay(context);
  await context.pause(context.random.int(500, CUT_MS_MAX));
  return `links with a delay of ${delayMs} ms`;
}

function startDelay({ nodes, random, leader }: AttackContext): number {
  const delayMs = random.int(5, DELAY_MS_MAX);
  const links = random.chance(0.5) ? listAllLinks(nodes.count) : listIsolatingLinks(leader, nodes.count);
  if (links.length > 0) nodes.delay(links, delayMs);
  return delayMs;
}

async function resetConnections({ nodes, random, pause }: AttackContext): Promise<string> {
  const links = listAllLinks(nodes.count);
  const resetCount = links.length === 0 ? 0 : random.int(5, 20);
  for (let i = 0; i < resetCount; i++) {
    nodes.resetMidFrame(at(links, random.int(0, links.length - 1)));
    await pause(random.int(10, 100));
  }
  return `${resetCount} torn connections`;
}

/**
 * Suspends the leader so that it is deposed, and resumes it during a partition. The old leader must not serve requests from its
 * stale state.
 */
async function suspendAndPartition(context: AttackContext): Promise<string> {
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
async function partitionAndKill(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const description = startPartition(context);
  await pause(random.int(0, 1200));
  const victims = random.chance(0.3) ? listAllNodes(context) : [random.int(0, nodes.count - 1)];
  await Promise.all(victims.map((node) => nodes.kill(node)));
  if (random.chance(0.5)) nodes.heal();
  await pause(random.int(0, 500));
  for (const node of victims) nodes.start(node);
  await pause(random.int(0, 800));
  return `${description}, kill -9 of ${victims.length}`;
}

async function delayAndKill(context: AttackContext): Promise<string> {
  const { nodes, random, pause, leader } = context;
  const delayMs = startDelay(context);
  await pause(random.int(100, 1000));
  await nodes.kill(leader);
  await pause(random.int(0, 600));
  nodes.start(leader);
  await pause(random.int(0, 600));
  return `kill -9 of the leader on links with a delay of ${delayMs} ms`;
}

function listAllNodes({ leader, followers }: AttackContext): readonly number[] {
  return [leader, ...followers];
}

/** Returns a majority that includes the leader. */
function listMajority({ leader, followers, nodes }: AttackContext): readonly number[] {
  return [leader, ...followers].slice(0, (nodes.count >> 1) + 1);
}

/** Picks a random node from the list, or the leader if the list is empty. */
function pickNode({ random, leader }: AttackContext, list: readonly number[]): number {
  return list[random.int(0, Math.max(0, list.length - 1))] ?? leader;
}
