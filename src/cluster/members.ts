/**
 * Changes the membership of a cluster, one change at a time. If the response to a change is lost, the leader's status
 * is checked to see whether the change took effect.
 */
import { type Clock, sleepFor } from '../client/clock.ts';
import type { StoreClient } from '../client/store-client.ts';
import { type ErrorCode, OxideError } from '../lib/errors.ts';
import { checkOptions } from '../lib/options.ts';
import type { NodeStatus } from '../net/protocol.ts';
import type { MemberChange, MemberRole } from '../raft/membership.ts';
import type { AddNodeOptions, MemberChangeOptions, ClusterNode, RemoveNodeOptions } from './api.ts';
import type { LogAction } from './network-faults.ts';
import { ADD_NODE_VALIDATORS, REMOVE_NODE_VALIDATORS, TIMEOUT_VALIDATORS } from './options.ts';

export const TIMEOUT_MS = 30_000;
const POLL_INTERVAL_MS = 20;
/** Errors after which the change may have been made, by this attempt or an earlier one. */
const AMBIGUOUS_ERROR_CODES: readonly ErrorCode[] = ['unknown', 'change_pending', 'already_member', 'not_member'];
/** How long to wait until the cluster's view (`ClusterHandle.view()`) shows a change. */
const VIEW_WAIT_MS = 500;
/** The timeout for removing a new node after the attempt to add it has failed. */
const UNDO_TIMEOUT_MS = 2000;
/** `UNDO_TIMEOUT_MS` is extended by this many link delays, so that it also suffices on slow links. */
const UNDO_LINK_DELAY_COUNT = 12;

interface MembershipHost {
  /** Starts a new node on an empty directory and connects it. Cleans up and rejects when it cannot start. */
  startNode(): Promise<Pick<ClusterNode, 'id'>>;
  discardNode(id: number, keepData: boolean): Promise<void>;
  /** Creates a client of the cluster, which the caller must close. */
  createClient(timeoutMs: number): StoreClient;
  /** Returns the commit index whose configuration the cluster's view shows. */
  getViewCommitIndex(): number;
  /** Returns the delay of a healthy link, which is 0 by default. */
  getBaseDelayMs?(): number;
  readonly clock: Clock;
  readonly logAction: LogAction;
}

export class MembershipManager {
  readonly #host: MembershipHost;
  #lastChange: Promise<unknown> = Promise.resolve();

  constructor(host: MembershipHost) {
    this.#host = host;
  }

  add(options: AddNodeOptions = {}): Promise<number> {
    const { learner = false, timeoutMs } = checkOptions('addNode()', options, ADD_NODE_VALIDATORS);
    return this.#enqueue(timeoutMs, async (change) => {
      const id = await this.#startNode();
      const kind = learner ? 'addLearner' : 'add';
      try {
        await change.commit([{ kind, node: id, address: '' }], (status) => findMemberRole(status, id) !== undefined);
        if (!learner) {
          await change.waitUntil(`node ${id} became a voter`, (status) => findMemberRole(status, id) === 'voter');
        }
      } catch (error) {
        await this.#undoAdd(id);
        throw error;
      }
      return id;
    });
  }

  remove(id: number, options: RemoveNodeOptions = {}): Promise<void> {
    const { keepData = true, timeoutMs } = checkOptions('removeNode()', options, REMOVE_NODE_VALIDATORS);
    return this.#enqueue(timeoutMs, async (change) => {
      this.#host.logAction(id, { kind: 'remove' }, 'is being removed from the cluster');
      await change.transferLeaderAwayFrom(id);
      await change.commit([{ kind: 'remove', node: id }], (status) => findMemberRole(status, id) === undefined);
      await this.#host.discardNode(id, keepData);
    });
  }

  /** Implements `ClusterHandle.replaceNode`, and returns the id of the new node. */
  replace(oldId: number, options: RemoveNodeOptions = {}): Promise<number> {
    const { keepData = true, timeoutMs } = checkOptions('replaceNode()', options, REMOVE_NODE_VALIDATORS);
    return this.#enqueue(timeoutMs, async (change) => {
      const id = await this.#startNode();
      this.#host.logAction(id, { kind: 'replace', old: oldId }, `will replace n${oldId}`);

      try {
        // The new node catches up as a learner, so that it does not hold up commits once it votes (thesis §4.2.1).
        await change.commit(
          [{ kind: 'addLearner', node: id, address: '' }],
          (status) => findMemberRole(status, id) !== undefined,
        );
        await change.awaitCatchUp(id);
        await change.transferLeaderAwayFrom(oldId);

        // One change both promotes and removes, so the cluster never has fewer voters than before.
        const isMember = findMemberRole(await change.fetchStatus(), oldId) !== undefined;
        const changes: MemberChange[] = [{ kind: 'promote', node: id }];
        if (isMember) changes.push({ kind: 'remove', node: oldId });
        await change.commit(
          changes,
          (status) => findMemberRole(status, id) === 'voter' && findMemberRole(status, oldId) === undefined,
        );
      } catch (error) {
        await this.#undoAdd(id);
        throw error;
      }

      await this.#host.discardNode(oldId, keepData);
      return id;
    });
  }

  promote(id: number, options: MemberChangeOptions = {}): Promise<void> {
    const { timeoutMs } = checkOptions('promoteNode()', options, TIMEOUT_VALIDATORS);
    return this.#enqueue(timeoutMs, (change) =>
      change.commit([{ kind: 'promote', node: id }], (status) => findMemberRole(status, id) === 'voter'),
    );
  }

  /** Implements `ClusterHandle.transferLeader`, and returns the id of the new leader. */
  transferLeader(to: number, options: MemberChangeOptions = {}): Promise<number> {
    const { timeoutMs } = checkOptions('transferLeader()', options, TIMEOUT_VALIDATORS);
    return this.#enqueue(timeoutMs, (change) => change.transferLeader(to));
  }

  async #startNode(): Promise<number> {
    const { id } = await this.#host.startNode();
    this.#host.logAction(id, { kind: 'add' }, 'starts, and waits to be added');
    return id;
  }

  /**
   * Removes a node whose addition has failed. If the removal cannot be committed now, the node keeps running, since it
   * may be a voter already.
   */
  async #undoAdd(id: number): Promise<void> {
    const timeoutMs = UNDO_TIMEOUT_MS + UNDO_LINK_DELAY_COUNT * (this.#host.getBaseDelayMs?.() ?? 0);
    const client = this.#host.createClient(timeoutMs);
    try {
      const isGone = (status: NodeStatus): boolean => findMemberRole(status, id) === undefined;
      await new MembershipChange(client, timeoutMs, this.#host.clock).commit([{ kind: 'remove', node: id }], isGone);
    } catch {
      return this.#host.logAction(
        id,
        { kind: 'removeFailed' },
        'could not be removed after the attempt to add it failed: the cluster is not responding',
      );
    } finally {
      await client.close();
    }

    await this.#host.discardNode(id, false);
  }

  /** Runs changes one after another, because the leader accepts only one at a time. */
  async #enqueue<T>(timeoutMs: number | undefined, run: (change: MembershipChange) => Promise<T>): Promise<T> {
    const previousChange = this.#lastChange;
    const thisChange = (async () => {
      await previousChange.catch(() => undefined);
      const client = this.#host.createClient(timeoutMs ?? TIMEOUT_MS);
      try {
        const change = new MembershipChange(client, timeoutMs ?? TIMEOUT_MS, this.#host.clock);
        const result = await run(change);

        // The view that the caller reads next must show the change.
        const { configIndex } = (await change.fetchStatus()).raft;
        const isShown = (): boolean => this.#host.getViewCommitIndex() >= configIndex;
        for (let waitedMs = 0; !isShown() && waitedMs < VIEW_WAIT_MS; waitedMs += POLL_INTERVAL_MS) {
          await sleepFor(this.#host.clock, POLL_INTERVAL_MS);
        }
        return result;
      } finally {
        await client.close();
      }
    })();

    this.#lastChange = thisChange;
    return thisChange;
  }
}

/** One membership change and its deadline. */
class MembershipChange {
  readonly #client: StoreClient;
  readonly #clock: Clock;
  readonly #timeoutMs: number;
  readonly #deadlineMs: number;

  constructor(client: StoreClient, timeoutMs: number, clock: Clock) {
    this.#client = client;
    this.#clock = clock;
    this.#timeoutMs = timeoutMs;
    this.#deadlineMs = clock.nowMs() + timeoutMs;
  }

  /**
   * Proposes a change and waits until it is committed. After an error with an unknown outcome, `isDone` tells whether
   * the change took effect.
   */
  async commit(changes: readonly MemberChange[], isDone: (status: NodeStatus) => boolean): Promise<void> {
    const isRemoval = changes.some(({ kind }) => kind === 'remove');
    for (;;) {
      try {
        await this.#client.changeMembers(changes);
        return;
      } catch (error) {
        if (!(error instanceof OxideError) || !AMBIGUOUS_ERROR_CODES.includes(error.code)) throw error;
        if (await this.#isCommitted(isDone)) return;
        // A removal is retried even after `not_member`, because it may be undoing an addition that has yet to take
        // effect.
        const isFinal = error.code === 'already_member' || (error.code === 'not_member' && !isRemoval);
        if (isFinal || this.#clock.nowMs() > this.#deadlineMs) throw error;
      }
      await sleepFor(this.#clock, POLL_INTERVAL_MS);
    }
  }

  fetchStatus(): Promise<NodeStatus> {
    return this.waitUntil('a leader answered', () => true);
  }

  /** Waits until the leader's status meets a condition, and returns that status. */
  async waitUntil(conditionText: string, isMet: (status: NodeStatus) => boolean): Promise<NodeStatus> {
    for (;;) {
      const reply = await this.#client.fetchStatus();
      if (reply.kind === 'status' && reply.status.raft.role === 'leader' && isMet(reply.status)) return reply.status;
      this.#checkDeadline(conditionText);
      await sleepFor(this.#clock, POLL_INTERVAL_MS);
    }
  }

  /**
   * Waits for two catch-up rounds. In each round, the learner must reach the last index that the leader had when the
   * round began (thesis §4.2.1).
   */
  async awaitCatchUp(id: number): Promise<void> {
    for (let round = 0; round < 2; round++) {
      const { last } = (await this.fetchStatus()).raft;
      await this.waitUntil(`node ${id} had caught up`, ({ raft }) => {
        const peer = raft.peers.find((each) => each.id === id);
        return peer !== undefined && peer.match >= last.index;
      });
    }
  }

  /** Transfers leadership away from the node, if it is the leader, to avoid an election. */
  async transferLeaderAwayFrom(id: number): Promise<void> {
    const { raft } = await this.fetchStatus();
    if (raft.id !== id || raft.config.voters.length < 2) return;
    try {
      await this.transferLeader(0);
    } catch {
      // The other nodes will elect a leader after this one is removed.
    }
  }

  async transferLeader(to: number): Promise<number> {
    const { raft: raftBefore } = await this.fetchStatus();
    let isOutcomeUnknown = false;
    for (;;) {
      try {
        return await this.#client.transferLeader(to);
      } catch (error) {
        if (!(error instanceof OxideError) || !['change_pending', 'unknown'].includes(error.code)) throw error;
        isOutcomeUnknown ||= error.code === 'unknown';
      }

      const { raft } = await this.fetchStatus();
      // A transfer that timed out may have succeeded late.
      const hasSucceeded = to === 0 ? isOutcomeUnknown && raft.id !== raftBefore.id : raft.id === to;
      if (hasSucceeded) return raft.id;

      if (isOutcomeUnknown) this.#checkDeadline('leadership was transferred, which may still happen', 'unknown');
      else this.#checkDeadline('leadership was transferred');
      await sleepFor(this.#clock, POLL_INTERVAL_MS);
    }
  }

  /** Returns whether the change is in effect and committed. An uncommitted change may still be rolled back. */
  async #isCommitted(isDone: (status: NodeStatus) => boolean): Promise<boolean> {
    if (!isDone(await this.fetchStatus())) return false;
    await this.waitUntil('the membership change was committed', ({ raft }) => raft.commit >= raft.configIndex);
    return isDone(await this.fetchStatus());
  }

  #checkDeadline(conditionText: string, code: ErrorCode = 'unavailable'): void {
    if (this.#clock.nowMs() < this.#deadlineMs) return;
    throw new OxideError(code, `Timed out after ${this.#timeoutMs} ms, before ${conditionText}`);
  }
}

function findMemberRole({ members }: NodeStatus, id: number): MemberRole | undefined {
  return members.find((member) => member.id === id)?.role;
}
