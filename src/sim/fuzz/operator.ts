/**
 * What an operator can do to a simulated cluster: stop and start nodes, change the members, and see whether the store
 * works. Each method runs the simulation until its work is done, and throws a violation if that takes too long.
 * mistakes.ts decides what the operator does.
 */

import { isConfigSettled } from '../../cluster/members.ts';
import { createPut } from '../../kv/operation.ts';
import { defined } from '../../lib/assert.ts';
import { decodeUtf8Lossy } from '../../lib/bytes.ts';
import type { Random } from '../../lib/random.ts';
import type { Reply, Request } from '../../net/protocol.ts';
import { createWriteRequest } from '../../net/request-kinds.ts';
import type { NodeId } from '../../raft/entry.ts';
import { type Config, isVoter, listMembers } from '../../raft/membership.ts';
import type { Observation } from '../engine/host.ts';
import type { ClientResponse, Scheduler } from '../engine/scheduler.ts';
import type { RunPlan } from './generate.ts';
import type { RunState } from './run-state.ts';
import { fail } from './violation.ts';

/** Nodes that can elect a leader have usually done so after this many election timeouts. */
export const ELECTION_IN_TIMEOUTS = 4;
const KEY = 'operator';
/** A step may take this many election timeouts, and this much time besides for requests that time out. */
const STEP_LIMIT_IN_TIMEOUTS = 40;
const STEP_LIMIT_MS = 30_000;

export class Operator {
  readonly #scheduler: Scheduler;
  readonly #plan: RunPlan;
  readonly #random: Random;
  /** The true members. A node on a wrong disk may believe in others. */
  members: readonly NodeId[];
  /** What has happened last, for the message of a violation. */
  #situation = 'the faults have ended';
  #acknowledgedValue = 0;

  constructor({ scheduler, plan }: RunState, random: Random) {
    this.#scheduler = scheduler;
    this.#plan = plan;
    this.#random = random;
    this.members = listMembers(defined(scheduler.config, 'the configuration of a recovered cluster'));
  }

  get nonMembers(): readonly NodeId[] {
    return exclude(this.#plan.nodes, this.members);
  }

  /** Names the next step in the trace, and in the message of a violation. */
  announce(situation: string): void {
    this.#situation = situation;
    this.#scheduler.annotate(situation);
  }

  wait(electionTimeouts: number): void {
    this.#scheduler.run(this.#scheduler.nowMs + electionTimeouts * this.#plan.electionMs);
  }

  start(ids: readonly NodeId[]): void {
    for (const id of ids) if (!this.#scheduler.node(id).isUp) this.#scheduler.start(id);
  }

  /** Stops nodes. Unlike after a crash, the others notice it, once the last messages have arrived. */
  stop(ids: readonly NodeId[]): void {
    const scheduler = this.#scheduler;
    for (const id of ids) scheduler.crash(id);
    this.wait(0.05);

    for (const other of scheduler.runningNodes) {
      for (const id of ids) scheduler.reportRefusal(other.id, id);
    }
    this.wait(0.05);
  }

  restart(ids: readonly NodeId[]): void {
    this.stop(ids);
    this.start(ids);
  }

  /** Adds a voter on an empty disk. One member may get the node's first hello only after the node has become a voter. */
  add(id: NodeId): void {
    const scheduler = this.#scheduler;
    this.announce(`n${id} is added`);
    this.stop([id]);
    scheduler.wipe(id, true);

    const arrivalMs = scheduler.nowMs + 3 * this.#random.fraction() * this.#plan.electionMs;
    scheduler.network.delayUntil(id, this.#random.pick(this.members), arrivalMs);
    this.addAsItIs(id);
  }

  /** Adds a voter with the disk and the options that it has. */
  addAsItIs(id: NodeId): void {
    this.start([id]);
    this.wait(0.1);

    this.#submitUntil({ kind: 'changeMembers', changes: [{ kind: 'add', node: id, address: '' }] }, () => {
      const config = this.#committedConfig;
      return config !== undefined && isVoter(config, id);
    });
    this.members = [...this.members, id];
    this.wait(3);
  }

  /** Removes a member, without stopping it. */
  remove(id: NodeId): void {
    this.announce(`n${id} is removed`);
    this.#submitUntil({ kind: 'changeMembers', changes: [{ kind: 'remove', node: id }] }, () => {
      const config = this.#committedConfig;
      return config !== undefined && !listMembers(config).includes(id);
    });
    this.members = exclude(this.members, [id]);
    this.wait(1);
  }

  /** Removes a member. Then an addition arrives that the network has held back, perhaps after a compaction. */
  removeBeforeLateAddition(id: NodeId): void {
    const knownIndex = this.#leaderState?.commit ?? 0;
    this.remove(id);
    const { leader } = this.#scheduler;
    if (leader === 0) return;
    if (this.#random.chance(0.5)) this.submit(leader, { kind: 'compact' });

    const changes = [{ kind: 'add', node: id, address: '' }] as const;
    const reply = this.submit(leader, { kind: 'changeMembers', changes, knownIndex });
    if (reply?.kind === 'ok') fail('exactly once', `${this.#situation}, but a delayed addition brings it back`);
  }

  get #leaderState(): Observation['raft'] | undefined {
    const { leader } = this.#scheduler;
    return leader === 0 ? undefined : this.#scheduler.node(leader).observation?.raft;
  }

  /** The leader's configuration, unless a change is in progress. */
  get #committedConfig(): Config | undefined {
    const raft = this.#leaderState;
    return raft !== undefined && isConfigSettled(raft) ? raft.config : undefined;
  }

  replace(ids: readonly NodeId[]): void {
    for (const id of ids) this.remove(id);
    for (const id of ids) this.add(id);
  }

  /** Writes a new value, which no copy of a disk has yet. */
  write(): void {
    const value = this.#acknowledgedValue + 1;
    this.#submitUntil(createWriteRequest(createPut(KEY, String(value))), (reply) => reply?.kind === 'done');
    this.#acknowledgedValue = value;
  }

  /** Requires that each member either returns the last acknowledged value, or does not answer the read. */
  requireLastWrite(ids: readonly NodeId[] = this.members): void {
    for (const id of ids) {
      const reply = this.submit(id, { kind: 'query', query: { kind: 'get', key: KEY } });
      if (reply?.kind !== 'read' || reply.result.kind !== 'get') continue;

      const { keyValue } = reply.result;
      const isCurrent = keyValue !== undefined && decodeUtf8Lossy(keyValue.value) === String(this.#acknowledgedValue);
      if (!isCurrent) fail('durability', `${this.#situation}, and n${id} has forgotten an acknowledged write`);
    }
  }

  requireReady(ids: readonly NodeId[]): void {
    for (const id of ids) {
      this.#retry(() => {
        const reply = this.submit(id, { kind: 'ready' });
        return reply?.kind === 'ok' ? undefined : `n${id} is not ready: ${describeFailure(reply)}`;
      });
    }
  }

  /** Requires that all members are ready, and report no problem. */
  requireHealth(): void {
    this.requireReady(this.members);
    for (const id of this.members) {
      this.#retry(() => {
        const reply = this.submit(id, { kind: 'status' });
        const problem = reply?.kind === 'status' ? reply.status.problems[0] : describeFailure(reply);
        return problem === undefined ? undefined : `n${id} reports a problem: ${problem}`;
      });
    }
  }

  /** Sends one request, and returns its reply, or undefined if none comes. */
  submit(id: NodeId, request: Request): Reply | undefined {
    const responses: ClientResponse[] = [];
    this.#scheduler.submit(id, request, (response) => responses.push(response));
    this.#scheduler.run(this.#scheduler.nowMs + STEP_LIMIT_MS, () => responses.length > 0);
    return responses.find((response) => response !== 'lost');
  }

  #submitUntil(request: Request, isDone: (reply: Reply | undefined) => boolean): void {
    this.#retry(() => {
      const { leader } = this.#scheduler;
      if (leader === 0) return 'there is no leader';
      const reply = this.submit(leader, request);
      return isDone(reply) ? undefined : `a request (${request.kind}) fails: ${describeFailure(reply)}`;
    });
  }

  /** Repeats an attempt until it returns no problem. */
  #retry(attempt: () => string | undefined): void {
    const untilMs = this.#scheduler.nowMs + STEP_LIMIT_IN_TIMEOUTS * this.#plan.electionMs + STEP_LIMIT_MS;
    for (let problem = attempt(); problem !== undefined; problem = attempt()) {
      if (this.#scheduler.nowMs > untilMs) fail('liveness', `${this.#situation}, but ${problem}`);
      this.wait(0.5);
    }
  }
}

export function exclude(ids: readonly NodeId[], excludedIds: readonly NodeId[]): readonly NodeId[] {
  return ids.filter((id) => !excludedIds.includes(id));
}

function describeFailure(reply: Reply | undefined): string {
  if (reply === undefined) return 'no response';
  return reply.kind === 'error' ? reply.message : 'it has no effect';
}
