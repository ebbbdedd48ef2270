/** A fixture for the request tracking of a node, with a fake Raft core that only records its inputs. */

import { expect } from 'vitest';
import { createPut } from '../../../src/kv/operation.ts';
import { StateMachine } from '../../../src/kv/state-machine.ts';
import { Random } from '../../../src/lib/random.ts';
import {
  type LeaderHint,
  type LeaderRequest,
  type Reply,
  type Request,
  type WriteRequest,
  createErrorReply,
} from '../../../src/net/protocol.ts';
import { createWriteRequest } from '../../../src/net/request-kinds.ts';
import { RequestTracker } from '../../../src/node/requests/requests.ts';
import { BackPressure } from '../../../src/node/space/back-pressure.ts';
import type { Input, RequestOutcome, Rejection } from '../../../src/raft/messages.ts';
import { MemoryEngine } from '../../../src/storage/memory-engine.ts';

/** The id of the first request. Later ids count up from it. */
export const FIRST_ID = 1000;

/** The inputs that one dispatch passed to the core, and the requests that it forwarded to the leader. */
export interface DispatchResult {
  readonly proposals: readonly { readonly id: number }[];
  readonly leaseReads: readonly number[];
  /** The reads that must be confirmed by a quorum even though lease reads are enabled. */
  readonly quorumReads: readonly number[];
  /** The membership changes and leadership transfers. */
  readonly adminInputs: readonly Input[];
  readonly forwards: readonly { readonly to: number; readonly id: number; readonly request: Request }[];
}

/** Submits requests, and records the replies to each in the order of submission. */
export class RequestFixture {
  readonly tracker: RequestTracker;
  readonly replies: Reply[][] = [];
  /** The ids of the requests whose clients no longer wait. */
  readonly cancelledIds: Set<number> = new Set();
  /** The fake state of the surrounding node. */
  readonly #node: {
    machine: StateMachine;
    leader: LeaderHint | undefined;
    isLeader: boolean;
    backPressure: BackPressure;
  } = {
    machine: new StateMachine(new MemoryEngine()),
    leader: undefined,
    isLeader: false,
    backPressure: new BackPressure(0),
  };
  #coreInputs: Input[] = [];
  #forwards: DispatchResult['forwards'][number][] = [];
  /** If set, the reason why this node is excluded from the cluster. */
  exclusionReason: string | undefined;

  constructor(timeoutMs = 500, canReadLocally = true) {
    const node = this.#node;
    this.tracker = new RequestTracker({
      conditions: {
        allow: (activity) => activity !== 'readLocally' || canReadLocally,
        findError: () =>
          this.exclusionReason === undefined ? undefined : createErrorReply('unavailable', this.exclusionReason),
      },
      raft: {
        get isLeader() {
          return node.isLeader;
        },
        get leader() {
          return node.leader?.id ?? 0;
        },
        lacksWriteQuorum: false,
        step: (_nowMs, input) => void this.#coreInputs.push(input),
      },
      get machine() {
        return node.machine;
      },
      catchUp: { isDone: true },
      shardGuard: { findRefusal: () => undefined },
      lateChanges: { addKnownIndex: (request) => request, findRejection: () => undefined },
      timeoutMs,
      resendMs: 500,
      firstId: FIRST_ID,
      secureRandom: new Random(1),
      readMode: 'lease',
      getLeaderHint: () => node.leader,
      isHandshakeComplete: () => true,
      get backPressure() {
        const { state, pausedUntilMs } = node.backPressure;
        return {
          state,
          pausedUntilMs,
          update: () => {},
          recordAdmitted: (bytes: number) => node.backPressure.recordAdmitted(bytes),
        };
      },
      memoryQuota: { rejection: undefined, resultKeysMax: Infinity },
      engine: { pressurePercent: 0 },
      forward: (to, id, request) => void this.#forwards.push({ to, id, request }),
    });
  }

  /** Submits a request and returns its id. */
  submit(request: LeaderRequest, forward = true, retryInNodeSession = false): number {
    const replies: Reply[] = [];
    this.replies.push(replies);
    const id = FIRST_ID + this.replies.length - 1;
    const isCancelled = (): boolean => this.cancelledIds.has(id);
    this.tracker.submit(request, { forward, retryInNodeSession, isCancelled }, (reply) => replies.push(reply));
    return id;
  }

  /**
   * Sets the state of the node, dispatches the pending requests, and returns what the dispatch produced.
   *
   * @param backPressure The state of the leader's back-pressure as of its last update.
   */
  dispatch(
    nowMs: number,
    leader: LeaderHint | undefined,
    isLeader: boolean,
    backPressure = new BackPressure(nowMs),
  ): DispatchResult {
    Object.assign(this.#node, { leader, isLeader, backPressure });
    this.#coreInputs = [];
    this.#forwards = [];
    this.tracker.dispatch(nowMs);
    const reads = this.#coreInputs.filter((step) => step.kind === 'read');
    return {
      proposals: this.#coreInputs.flatMap((step) => (step.kind === 'propose' ? step.proposals : [])),
      leaseReads: reads.flatMap(({ ids, mode }) => (mode === 'lease' ? ids : [])),
      quorumReads: reads.flatMap(({ ids, mode }) => (mode === 'lease' ? [] : ids)),
      adminInputs: this.#coreInputs.filter(({ kind }) => kind === 'changeMembers' || kind === 'transfer'),
      forwards: this.#forwards,
    };
  }

  /** Reports an outcome on behalf of the core. */
  reportOutcome(outcome: RequestOutcome, nowMs = 0): void {
    this.tracker.handleOutcome(outcome, nowMs);
  }

  /** Rejects a request on behalf of the core. */
  reject(id: number, reason: Rejection, leader?: LeaderHint): void {
    this.#node.leader = leader;
    this.reportOutcome({ id, ok: false, reason });
  }

  serveReads(machine: StateMachine, nowMs: () => number): void {
    this.#node.machine = machine;
    this.tracker.serveReads(nowMs);
  }

  /**
   * The outcome of the only submitted request: the kind of its reply, the code of its error, or undefined if it has no
   * reply yet.
   */
  get outcome(): string | undefined {
    const [reply] = this.soleReplies;
    return reply?.kind === 'error' ? reply.code : reply?.kind;
  }

  /**
   * The replies to the only submitted request. Asserts that exactly one request was submitted, and that it has at most
   * one reply.
   */
  get soleReplies(): readonly Reply[] {
    expect(this.replies).toHaveLength(1);
    expect(this.replies[0]?.length).toBeLessThanOrEqual(1);
    return this.replies[0] ?? [];
  }
}

export const PUT: WriteRequest = createWriteRequest(createPut('k', 'v'));
export const SELF: LeaderHint = { id: 1, client: 'here' };
