/**
 * The faults that are injected into a cluster of processes, chosen by a seeded random generator. An attack only causes damage,
 * and its caller repairs the cluster afterwards. Timing depends on the machine, so a seed repeats the plan but not the exact run.
 */
import { at } from '../../src/lib/assert.ts';
import type { Random } from '../../src/lib/random.ts';
import {
  type Link,
  allLinks,
  listBridgeLinks,
  listIncomingLinks,
  listLinksBetweenHalves,
  listIsolatingLinks,
  listOutgoingLinks,
} from './links.ts';
import type { NodeProcesses } from './nodes.ts';
import type { Pause } from './target.ts';

const DOWN_MS_MAX = 1000;
const STOPPED_MS_MAX = 2500;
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
  { weight: 4, run: (context) => killSome(context, 'the leader', [context.leader]) },
  { weight: 3, run: (context) => killSome(context, 'a follower', [pickNode(context, context.followers)]) },
  { weight: 2, run: (context) => killSome(context, 'a majority', listMajority(context)) },
  { weight: 3, run: (context) => killSome(context, 'all', listAllNodes(context)) },
  { weight: 3, run: killAgain },
  { weight: 1, run: quitSome },
  { weight: 3, run: stopSome },
  { weight: 5, run: cutOff },
  { weight: 1, run: flap },
  { weight: 1, run: slowDown },
  { weight: 1, run: tear },
  { weight: 2, run: stopAndCut },
  { weight: 3, run: cutAndKill },
  { weight: 2, run: slowAndKill },
];

/** Runs a random attack without repairing its damage, and returns a short description of it. */
export async function attack(nodes: NodeProcesses, random: Random, pause: Pause): Promise<string> {
  const all = Array.from({ length: nodes.count }, (_, i) => i);
  const anybody = random.int(0, nodes.count - 1);
  const leader = (await nodes.leader()) ?? anybody;
  const context = { nodes, random, leader, followers: all.filter((i) => i !== leader), pause };
  let left = random.int(
    1,
    ATTACKS.reduce((sum, { weight }) => sum + weight, 0),
  );
  for (const { weight, run } of ATTACKS) {
    left -= weight;
    if (left <= 0) return await run(context);
  }
  return 'nothing';
}

async function killSome(context: AttackContext, whom: string, victims: readonly number[]): Promise<string> {
  const { nodes, random, pause } = context;
  await Promise.all(victims.map((node) => nodes.kill(node)));
  for (const node of victims) {
    await pause((random.int(0, DOWN_MS_MAX) * random.int(0, 1)) / victims.length);
    nodes.start(node);
  }
  return `kill -9 of ${whom}`;
}

/** Kills a node repeatedly, also while it recovers from the previous crash. */
async function killAgain(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const node = random.int(0, nodes.count - 1);
  const times = random.int(2, 4);
  for (let i = 0; i < times; i++) {
    await nodes.kill(node);
    nodes.start(node);
    await pause(random.int(20, 600));
  }
  await nodes.kill(node);
  return `kill -9 of one node, ${times + 1} times, also while it started`;
}

async function quitSome(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const whom = random.chance(0.5) ? listAllNodes(context) : [context.leader];
  for (const node of whom) {
    await nodes.quit(node);
    nodes.start(node);
    await pause(random.int(0, 800));
  }
  return whom.length === 1 ? 'SIGTERM of the leader' : 'SIGTERM of all, one after the other';
}

async function stopSome(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const choices: readonly (readonly [string, readonly number[]])[] = [
    ['the leader', [context.leader]],
    ['the leader', [context.leader]],
    ['a follower', [pickNode(context, context.followers)]],
    ['all', listAllNodes(context)],
  ];
  const [whom, victims] = at(choices, random.int(0, choices.length - 1));
  const stoppedMs = random.int(50, STOPPED_MS_MAX);
  for (const node of victims) nodes.stop(node);
  await pause(stoppedMs);
  for (const node of victims) nodes.resume(node);
  return `SIGSTOP of ${whom} for ${stoppedMs} ms`;
}

/** Chooses a kind of partition, and returns its name and the links to cut. */
function choosePartition({
  random,
  leader,
  followers,
  nodes,
}: AttackContext): readonly [string, readonly Link[]] {
  const { count } = nodes;
  if (count === 1) return ['nobody', []];
  const follower = at(followers, random.int(0, followers.length - 1));
  const partitions: readonly (readonly [string, readonly Link[]])[] = [
    ['the leader alone', listIsolatingLinks(leader, count)],
    ['the leader alone', listIsolatingLinks(leader, count)],
    ['a follower alone', listIsolatingLinks(follower, count)],
    ['two halves', listLinksBetweenHalves(new Set([leader, ...followers.slice(0, (count >> 1) - 1)]), count)],
    ['nobody hears the leader', listOutgoingLinks(leader, count)],
    ['the leader hears nobody', listIncomingLinks(leader, count)],
    ['nobody hears a follower', listOutgoingLinks(follower, count)],
    ['a follower hears nobody', listIncomingLinks(follower, count)],
    ['only a follower hears all', listBridgeLinks(follower, count)],
    ['only the leader hears all', listBridgeLinks(leader, count)],
    ['one way of one link', [{ from: leader, to: follower }]],
    ['all links', allLinks(count)],
  ];
  const [name, links] = at(partitions, random.int(0, partitions.length - 1));
  return links.length === 0 ? ['the leader alone', listIsolatingLinks(leader, count)] : [name, links];
}

function cut(context: AttackContext): string {
  const { nodes, random } = context;
  const [name, links] = choosePartition(context);
  const kind = random.chance(0.5) ? 'held' : 'lost';
  if (links.length > 0) nodes.cut(links, { kind });
  return `partition (${name}, ${kind})`;
}

async function cutOff(context: AttackContext): Promise<string> {
  const cutMs = context.random.int(200, CUT_MS_MAX);
  const what = cut(context);
  await context.pause(cutMs);
  return `${what} for ${cutMs} ms`;
}

async function flap(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const times = random.int(3, 6);
  for (let i = 0; i < times; i++) {
    cut(context);
    await pause(random.int(50, 500));
    nodes.heal();
    await pause(random.int(50, 400));
  }
  return `${times} short partitions`;
}

async function slowDown(context: AttackContext): Promise<string> {
  const delayMs = slow(context);
  await context.pause(context.random.int(500, CUT_MS_MAX));
  return `links with a delay of ${delayMs} ms`;
}

function slow({ nodes, random, leader }: AttackContext): number {
  const delayMs = random.int(5, DELAY_MS_MAX);
  const links = random.chance(0.5) ? allLinks(nodes.count) : listIsolatingLinks(leader, nodes.count);
  if (links.length > 0) nodes.slow(links, delayMs);
  return delayMs;
}

async function tear({ nodes, random, pause }: AttackContext): Promise<string> {
  const links = allLinks(nodes.count);
  const times = links.length === 0 ? 0 : random.int(5, 20);
  for (let i = 0; i < times; i++) {
    nodes.tear(at(links, random.int(0, links.length - 1)));
    await pause(random.int(10, 100));
  }
  return `${times} torn connections`;
}

/** Suspends the leader so that it is deposed, and resumes it in a partition. It must not respond from its stale state. */
async function stopAndCut(context: AttackContext): Promise<string> {
  const { nodes, random, pause, leader } = context;
  nodes.stop(leader);
  await pause(random.int(0, 1200));
  const what = cut(context);
  await pause(random.int(0, 800));
  nodes.resume(leader);
  await pause(random.int(100, 1500));
  return `SIGSTOP of the leader, then ${what}`;
}

/** Kills nodes during a partition, and restarts them before or after the partition heals. */
async function cutAndKill(context: AttackContext): Promise<string> {
  const { nodes, random, pause } = context;
  const what = cut(context);
  await pause(random.int(0, 1200));
  const victims = random.chance(0.3) ? listAllNodes(context) : [random.int(0, nodes.count - 1)];
  await Promise.all(victims.map((node) => nodes.kill(node)));
  if (random.chance(0.5)) nodes.heal();
  await pause(random.int(0, 500));
  for (const node of victims) nodes.start(node);
  await pause(random.int(0, 800));
  return `${what}, kill -9 of ${victims.length}`;
}

async function slowAndKill(context: AttackContext): Promise<string> {
  const { nodes, random, pause, leader } = context;
  const delayMs = slow(context);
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
