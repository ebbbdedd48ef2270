/**
 * Checks availability when all nodes run out of a resource at once, as if they shared a machine. No other faults are
 * injected.
 *
 * While all disks are full, the leader must not change, reads must succeed, and writes must get a timely response,
 * which may be an error. Once there is space again, writes must succeed under the same leader. Resource exhaustion must
 * never stop a node permanently.
 */

import { createPut } from '../../kv/operation.ts';
import { Random } from '../../lib/random.ts';
import { type Request, hasStopped } from '../../net/protocol.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';
import { type DiskFaultSettings, HEALTHY_DISK } from '../engine/host.ts';
import type { ScheduledNode } from '../engine/scheduled-node.ts';
import type { RunState } from './run-state.ts';
import { fail } from './violation.ts';

const INVARIANT = 'availability';
/** How long a resource stays exhausted, and the time limit for each response, in election timeouts. */
const EXHAUSTION_DURATION_IN_TIMEOUTS = 12;
const RESPONSE_LIMIT_IN_TIMEOUTS = 4;
/** The time limit for an election after the resource is available again, in election timeouts. */
const ELECTION_LIMIT_IN_TIMEOUTS = 20;
/**
 * The number of requests that are sent while a resource is exhausted, and the number of writes that must succeed
 * afterwards.
 */
const REQUEST_COUNT = 24;
const FINAL_WRITE_COUNT = 4;
const KEY = 'short';
const READ_REQUEST: Request = { kind: 'query', query: { kind: 'get', key: KEY } };

/**
 * Makes a healthy cluster run out of disk space, and then out of file descriptors. Throws if an invariant is violated.
 */
export function checkResourceExhaustion(run: RunState): void {
  const { plan } = run;
  // The word "shortage" is part of the seed. Changing it would change the run of every known seed.
  const random = new Random(`${plan.nodeSettings.seed}/shortage`);
  checkExhaustion(run, random, {
    description: 'fill all disks at once',
    getDiskState: () => ({ ...HEALTHY_DISK, freeBytes: random.int(0, (plan.nodeSettings.reserveBytes ?? 1) - 1) }),
    mustKeepLeader: true,
  });
  // The leader may change while file descriptors are exhausted, because a node can keep writing until it needs a new
  // file, and the nodes reach that point at different times.
  const disk = { ...HEALTHY_DISK, isOutOfDescriptors: true };
  checkExhaustion(run, random, {
    description: 'let no node open a file',
    getDiskState: () => disk,
    mustKeepLeader: false,
  });
}

function checkExhaustion(
  run: RunState,
  random: Random,
  exhaustion: {
    readonly description: string;
    readonly getDiskState: () => DiskFaultSettings;
    readonly mustKeepLeader: boolean;
  },
): void {
  const { scheduler, plan, recoverableNodes } = run;
  const nodes = recoverableNodes.map((id) => scheduler.node(id));
  // Let snapshots in progress finish first. Otherwise a node could free space during the exhaustion, and would then be
  // able to write while the others cannot.
  scheduler.run(scheduler.nowMs + plan.electionMs);

  const monitor = new ExhaustionMonitor(run, nodes, exhaustion.mustKeepLeader);
  scheduler.annotate(exhaustion.description);
  for (const { id } of nodes) scheduler.setDiskFaults(id, exhaustion.getDiskState());
  const exhaustionMs = EXHAUSTION_DURATION_IN_TIMEOUTS * plan.electionMs;
  for (let i = 0; i < REQUEST_COUNT; i++) {
    const isRead = random.chance(0.5);
    const { id } = random.pick(nodes);
    scheduler.schedule(random.fraction() * exhaustionMs, () => {
      if (isRead) monitor.send(id, READ_REQUEST, exhaustion.mustKeepLeader ? 'read' : undefined);
      else monitor.send(id, createWriteRequest(createPut(KEY, `${i}`)), undefined);
    });
  }
  monitor.run(exhaustionMs + RESPONSE_LIMIT_IN_TIMEOUTS * plan.electionMs, true);

  scheduler.annotate('resources are available again');
  for (const { id } of nodes) scheduler.healDisk(id);
  // Each node detects that the resource is available again, and tells the leader in its next heartbeat response.
  const recoveryTimeouts = exhaustion.mustKeepLeader ? RESPONSE_LIMIT_IN_TIMEOUTS : ELECTION_LIMIT_IN_TIMEOUTS;
  monitor.run(recoveryTimeouts * plan.electionMs, false);

  for (let i = 0; i < FINAL_WRITE_COUNT; i++) {
    const { id } = random.pick(nodes);
    monitor.send(id, createWriteRequest(createPut(KEY, `after ${i}`)), 'done');
  }
  monitor.run(RESPONSE_LIMIT_IN_TIMEOUTS * plan.electionMs, false);
  monitor.checkAllResponded();
}

/** Sends requests, and checks that every node keeps running and that the leader does not change. */
class ExhaustionMonitor {
  readonly #run: RunState;
  readonly #nodes: readonly ScheduledNode[];
  /** The node that must remain leader, and its term. It is undefined if the leader may change. */
  #expectedLeader: { readonly node: ScheduledNode; readonly term: number } | undefined;
  /** Whether all nodes have reported that the resource is exhausted. */
  #haveAllDetectedExhaustion = false;
  /** The index of each node's snapshot when the resource ran out. */
  readonly #snapshotIndexes: ReadonlyMap<number, number | undefined>;
  readonly #pendingRequests: Map<number, { readonly description: string; readonly sentMs: number }> = new Map();

  constructor(run: RunState, nodes: readonly ScheduledNode[], mustKeepLeader: boolean) {
    this.#run = run;
    this.#nodes = nodes;
    this.#snapshotIndexes = new Map(nodes.map(({ id, observation }) => [id, observation?.snapshotIndex]));
    const node = nodes.find(({ observation }) => observation?.raft.role === 'leader');
    if (node === undefined) fail(INVARIANT, 'there is no leader, although there are no faults');
    this.#expectedLeader = mustKeepLeader ? { node, term: node.observation?.raft.term ?? 0 } : undefined;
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
      this.#haveAllDetectedExhaustion ||= this.#nodes.every(({ observation }) => observation?.storage !== 'ok');
      // A node that has freed space by compaction can write again, and may become leader.
      if (isExhausted && this.#nodes.some((node) => this.#hasFreedSpace(node))) this.#expectedLeader = undefined;
      this.#check(scheduler.nowMs);
      return false;
    });
  }

  /**
   * Checks that no request is still pending. Unlike the time limit in `run()`, this also applies if the leader may
   * change.
   */
  checkAllResponded(): void {
    for (const { description } of this.#pendingRequests.values()) {
      fail(INVARIANT, `a ${description} never got a response`);
    }
  }

  /**
   * Whether a node has freed disk space. A storage state of `ok` does not prove this, because the node may not have
   * detected the exhaustion yet. The state counts only if all nodes have detected the exhaustion earlier, or if this
   * node has saved a snapshot since the exhaustion began.
   */
  #hasFreedSpace({ id, observation }: ScheduledNode): boolean {
    return (
      observation?.storage === 'ok' &&
      (this.#haveAllDetectedExhaustion || observation.snapshotIndex !== this.#snapshotIndexes.get(id))
    );
  }

  #check(nowMs: number): void {
    for (const { id, observation } of this.#nodes) {
      if (observation === undefined || hasStopped(observation.storage)) fail(INVARIANT, `n${id} has stopped`);
    }
    if (this.#expectedLeader === undefined) return;
    const { node, term } = this.#expectedLeader;
    const raft = node.observation?.raft;
    if (raft?.role !== 'leader' || raft.term !== term) {
      fail(INVARIANT, `n${node.id} no longer leads term ${term}, although no other node can write`);
    }
    const withinMs = RESPONSE_LIMIT_IN_TIMEOUTS * this.#run.plan.electionMs;
    for (const { description, sentMs } of this.#pendingRequests.values()) {
      if (nowMs - sentMs > withinMs) {
        fail(INVARIANT, `a ${description} has no response after ${Math.round(withinMs)} ms`);
      }
    }
  }
}
