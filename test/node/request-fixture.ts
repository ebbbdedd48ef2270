/** A fixture for the request tracking of a node, with a fake Raft core that only records its inputs. */
import { Random } from '../../src/lib/random.ts';
import { expect } from 'vitest';
import { StateMachine } from '../../src/kv/state-machine.ts';
import type { LeaderHint, LeaderRequest, Reply, Request } from '../../src/net/protocol.ts';
import { BackPressure } from '../../src/node/back-pressure.ts';
import { RequestTracker } from '../../src/node/requests.ts';
import type { Input, RequestOutcome, Rejection } from '../../src/raft/messages.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';

/** The id of the first request. Later ids count up from it. */
export const FIRST_ID = 1000;

/** The inputs that one dispatch passed to the core, and the requests that it forwarded to the leader. */
export interface Dispatched {
  readonly proposals: readonly { readonly id: number }[];
  readonly reads: readonly number[];
  /** The reads that a majority must confirm, although lease reads are enabled. */
  readonly rereads: readonly number[];
  /** The membership changes and leadership transfers. */
  readonly orders: readonly Input[];
  readonly forwards: readonly { readonly to: number; readonly id: number; readonly request: Request }[];
}

/** Submits requests, and records the replies to each in the order of submission. */
export class RequestFixture {
  readonly requests: RequestTracker;
  readonly replies: Reply[][] = [];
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
  #steps: Input[] = [];
  #forwards: Dispatched['forwards'][number][] = [];
  /** The reason why this node is not a member, if any. */
  exclusion: string | undefined;

  constructor(timeoutMs = 500, canRead = true) {
    const node = this.#node;
    this.requests = new RequestTracker({
      getExclusionReason: () => this.exclusion,
      raft: {
        get isLeader() {
          return node.isLeader;
        },
        get leader() {
          return node.leader?.id ?? 0;
        },
        step: (_nowMs, input) => void this.#steps.push(input),
      },
      get machine() {
        return node.machine;
      },
      timeoutMs,
      firstId: FIRST_ID,
      secureRandom: new Random(1),
      readMode: 'lease',
      canRead: () => canRead,
      getLeaderHint: () => node.leader,
      isHandshakeComplete: () => true,
      get backPressure() {
        const { state, opensAtMs } = node.backPressure;
        return {
          state,
          opensAtMs,
          update: () => {},
          recordAdmitted: (bytes: number) => node.backPressure.recordAdmitted(bytes),
        };
      },
      engine: { pressurePercent: 0 },
      forward: (to, id, request) => void this.#forwards.push({ to, id, request }),
    });
  }

  ask(request: LeaderRequest, forward = true, repeat = false): number {
    const got: Reply[] = [];
    this.replies.push(got);
    this.requests.submit(request, { forward, repeat }, (reply) => got.push(reply));
    return FIRST_ID + this.replies.length - 1;
  }

  /** @param backPressure the state of the leader's back-pressure as of its last update */
  dispatch(
    nowMs: number,
    leader: LeaderHint | undefined,
    isLeader: boolean,
    backPressure = new BackPressure(nowMs),
  ): Dispatched {
    Object.assign(this.#node, { leader, isLeader, backPressure });
    this.#steps = [];
    this.#forwards = [];
    this.requests.dispatch(nowMs);
    const reads = this.#steps.filter((step) => step.kind === 'read');
    return {
      proposals: this.#steps.flatMap((step) => (step.kind === 'propose' ? step.proposals : [])),
      reads: reads.flatMap(({ ids, mode }) => (mode === 'lease' ? ids : [])),
      rereads: reads.flatMap(({ ids, mode }) => (mode === 'lease' ? [] : ids)),
      orders: this.#steps.filter(({ kind }) => kind === 'changeMembers' || kind === 'transfer'),
      forwards: this.#forwards,
    };
  }

  /** Reports an outcome on behalf of the core. */
  settle(outcome: RequestOutcome, nowMs = 0): void {
    this.requests.handleOutcome(outcome, nowMs);
  }

  /** Rejects a request on behalf of the core. */
  reject(id: number, reason: Rejection, leader?: LeaderHint): void {
    this.#node.leader = leader;
    this.settle({ id, ok: false, reason });
  }

  serveReads(machine: StateMachine, nowMs: () => number): void {
    this.#node.machine = machine;
    this.requests.serveReads(nowMs);
  }

  /** The outcome of the only request. It is the kind of the reply, the code of an error, or undefined without a reply. */
  get outcome(): string | undefined {
    const [reply] = this.only;
    return reply?.kind === 'error' ? reply.code : reply?.kind;
  }

  get only(): readonly Reply[] {
    expect(this.replies).toHaveLength(1);
    expect(this.replies[0]?.length).toBeLessThanOrEqual(1);
    return this.replies[0] ?? [];
  }
}
