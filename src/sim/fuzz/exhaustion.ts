/**
 * Checks availability when all nodes run out of a resource at once, as if they shared a machine, and there are no other faults.
 * While all disks are full, the leader does not change, reads succeed, and writes get a response soon. Afterwards, writes succeed under the
 * same leader. Resource exhaustion never stops a node permanently.
 */
import { createPut } from '../../kv/operation.ts';
import { Random } from '../../lib/random.ts';
import type { Request } from '../../net/protocol.ts';
import { type DiskState, HEALTHY_DISK } from '../engine/host.ts';
import type { RunState } from './run-state.ts';
import type { ScheduledNode } from '../engine/scheduled-node.ts';
import { fail } from './violation.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';

const INVARIANT = 'availability';
/** How long a resource stays exhausted, and the time limit for each response, in election timeouts. */
const EXHAUSTION_TIMEOUTS = 12;
const RESPONSE_TIMEOUTS_MAX = 4;
/** The time limit for an election after the resource is back, in election timeouts. */
const ELECTION_TIMEOUTS_MAX = 20;
/** The number of requests while a resource is exhausted, and the number of writes that must succeed afterwards. */
const REQUEST_COUNT = 24;
const FINAL_WRITE_COUNT = 4;
const KEY = 'short';
const READ_REQUEST: Request = { kind: 'query', query: { kind: 'get', key: KEY } };

/** Exhausts first the disk space and then the file descriptors of a healthy cluster. Throws if an invariant is violated. */
export function checkResourceExhaustion(run: RunState): void {
  const { plan } = run;
  // The word "shortage" is part of the seed. Changing it would change the run of every known seed.
  const random = new Random(`${plan.node.seed}/shortage`);
  checkExhaustion(run, random, {
    description: 'fill all disks at once',
    getDiskState: () => ({ ...HEALTHY_DISK, freeBytes: random.int(0, plan.node.reserveBytes - 1) }),
    keepsLeader: true,
  });
  // The leader may change here. A node can keep writing until it needs a new file, and the nodes reach that point at different
  // times.
  const disk = { ...HEALTHY_DISK, isOutOfDescriptors: true };
  checkExhaustion(run, random, {
    description: 'let no node open a file',
    getDiskState: () => disk,
    keepsLeader: false,
  });
}

function checkExhaustion(
  run: RunState,
  random: Random,
  exhaustion: {
    readonly description: string;
    readonly getDiskState: () => DiskState;
    readonly keepsLeader: boolean;
  },
): void {
  const { scheduler, plan, intactNodes } = run;
  const nodes = intactNodes.map((id) => scheduler.node(id));
  // Let snapshots in progress finish first. Otherwise a node could free space during the exhaustion, and would then be able to
  // write while the others cannot.
  scheduler.run(scheduler.nowMs + plan.electionMs);
  const monitor = new ExhaustionMonitor(run, nodes, exhaustion.keepsLeader);
  scheduler.annotate(exhaustion.description);
  for (const { id } of nodes) scheduler.setDisk(id, exhaustion.getDiskState());
  const exhaustionMs = EXHAUSTION_TIMEOUTS * plan.electionMs;
  for (let i = 0; i < REQUEST_COUNT; i++) {
    const isRead = random.chance(0.5);
    const { id } = random.pick(nodes);
    scheduler.schedule(random.fraction() * exhaustionMs, () => {
      if (isRead) monitor.send(id, READ_REQUEST, exhaustion.keepsLeader ? 'read' : undefined);
      else monitor.send(id, createWriteRequest(createPut(KEY, `${i}`)), undefined);
    });
  }
  monitor.run(exhaustionMs + RESPONSE_TIMEOUTS_MAX * plan.electionMs, true);
  scheduler.annotate('resources are available again');
  for (const { id } of nodes) scheduler.healDisk(id);
  // Each node notices by itself that the resource is back, and tells the leader in its next heartbeat response.
  monitor.run((exhaustion.keepsLeader ? RESPONSE_TIMEOUTS_MAX : ELECTION_TIMEOUTS_MAX) * plan.electionMs, false);
  for (let i = 0; i < FINAL_WRITE_COUNT; i++) {
    const { id } = random.pick(nodes);
    monitor.send(id, createWriteRequest(createPut(KEY, `after ${i}`)), 'done');
  }
  monitor.run(RESPONSE_TIMEOUTS_MAX * plan.electionMs, false);
}

/** Sends requests, and checks that every node keeps running and that the leader does not change. */
class ExhaustionMonitor {
  readonly #run: RunState;
  readonly #nodes: readonly ScheduledNode[];
  /** The node that must remain leader, and its term. It is undefined if the leader may change. */
  #expectedLeader: { readonly node: ScheduledNode; readonly term: number } | undefined;
  /** Whether all nodes have noticed that the resource is exhausted. */
  #haveAllNoticed = false;
  /** The index of each node's snapshot when the resource ran out. */
  readonly #snapshotIndexes: ReadonlyMap<number, number | undefined>;
  readonly #pendingRequests: Map<number, { readonly description: string; readonly sentMs: number }> = new Map();

  constructor(run: RunState, nodes: readonly ScheduledNode[], keepsLeader: boolean) {
    this.#run = run;
    this.#nodes = nodes;
    this.#snapshotIndexes = new Map(nodes.map(({ id, observation }) => [id, observation?.snapshotIndex]));
    const node = nodes.find(({ observation }) => observation?.raft.role === 'leader');
    if (node === undefined) fail(INVARIANT, 'there is no leader, although there are no faults');
    this.#expectedLeader = keepsLeader ? { node, term: node.observation?.raft.term ?? 0 } : undefined;
  }

  /**
   * Sends a request.
   *
   * @param expectedKind the kind that the response must have, or undefined to accept any
   */
  send(node: number, request: Request, expectedKind: 'read' | 'done' | undefined): void {
    const { scheduler } = this.#run;
    const description = `${request.kind} at n${node}`;
    const id = scheduler.submit(node, request, (response) => {
      this.#pendingRequests.delete(id);
      if (response === 'lost') fail(INVARIANT, `n${node} went down during a ${description}`);
      if (expectedKind === undefined || response.kind === expectedKind) return;
      const actual = response.kind === 'error' ? `${response.code}, ${response.message}` : response.kind;
      fail(INVARIANT, `a ${description} got the response ${actual}`);
    });
    this.#pendingRequests.set(id, { description, sentMs: scheduler.nowMs });
  }

  run(durationMs: number, isExhausted: boolean): void {
    const { scheduler } = this.#run;
    scheduler.run(scheduler.nowMs + durationMs, () => {
      this.#haveAllNoticed ||= this.#nodes.every(({ observation }) => observation?.storage !== 'ok');
      // A node that has freed space by compaction can write again, and may become leader.
      if (isExhausted && this.#nodes.some((node) => this.#hasFreedSpace(node))) this.#expectedLeader = undefined;
      this.#check(scheduler.nowMs);
      return false;
    });
  }

  /**
   * Whether a node has freed space. Healthy storage alone does not prove that, because the node may simply not have noticed the
   * exhaustion yet. So either all nodes must have noticed the exhaustion earlier, or this node must have saved a snapshot since
   * the exhaustion began.
   */
  #hasFreedSpace({ id, observation }: ScheduledNode): boolean {
    return (
      observation?.storage === 'ok' &&
      (this.#haveAllNoticed || observation.snapshotIndex !== this.#snapshotIndexes.get(id))
    );
  }

  #check(nowMs: number): void {
    for (const { id, observation } of this.#nodes)
      if (observation === undefined || observation.storage === 'failed') fail(INVARIANT, `n${id} has stopped`);
    if (this.#expectedLeader === undefined) return;
    const { node, term } = this.#expectedLeader;
    const raft = node.observation?.raft;
    if (raft?.role !== 'leader' || raft.term !== term)
      fail(INVARIANT, `n${node.id} no longer leads term ${term}, although no other node can write`);
    const withinMs = RESPONSE_TIMEOUTS_MAX * this.#run.plan.electionMs;
    for (const { description, sentMs } of this.#pendingRequests.values())
      if (nowMs - sentMs > withinMs)
        fail(INVARIANT, `a ${description} has no response after ${Math.round(withinMs)} ms`);
  }
}
