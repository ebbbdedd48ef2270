/** Requests of a node, and whoever asks them; the core is one that only takes notes. */
import { Random } from '../../src/lib/random.ts';
import { expect } from 'vitest';
import { StateMachine } from '../../src/kv/state-machine.ts';
import type { LeaderHint, LeaderRequest, Reply, Request } from '../../src/net/protocol.ts';
import { BackPressure } from '../../src/node/back-pressure.ts';
import { Requests } from '../../src/node/requests.ts';
import type { Input, RequestOutcome, Refusal } from '../../src/raft/messages.ts';
import { MemoryEngine } from '../../src/storage/memory-engine.ts';

/** The id of the first request; the others count up from it. */
export const FIRST_ID = 1000;

/** What one dispatch asked of the core and of the leader. */
export interface Dispatched {
  readonly proposals: readonly { readonly id: number }[];
  readonly reads: readonly number[];
  /** Reads to be confirmed by a majority, though leases are in use. */
  readonly rereads: readonly number[];
  /** Changes of members and transfers. */
  readonly orders: readonly Input[];
  readonly forwards: readonly { readonly to: number; readonly id: number; readonly request: Request }[];
}

/** Requests with the replies of each, in the order in which they were asked. */
export class Desk {
  readonly requests: Requests;
  readonly replies: Reply[][] = [];
  /** The node around the requests. */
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
  /** Why this node is no member. */
  exclusion: string | undefined;

  constructor(timeoutMs = 500, canRead = true) {
    const node = this.#node;
    this.requests = new Requests({
      exclusion: () => this.exclusion,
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
      secrets: new Random(1),
      readMode: 'lease',
      canRead: () => canRead,
      leader: () => node.leader,
      isListening: () => true,
      get backPressure() {
        const { state, opensAtMs } = node.backPressure;
        return {
          state,
          opensAtMs,
          update: () => {},
          admitted: (bytes: number) => node.backPressure.admitted(bytes),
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

  /** @param backPressure on a leader, as it has last looked */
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

  /** The core has decided. */
  settle(outcome: RequestOutcome, nowMs = 0): void {
    this.requests.settle(outcome, nowMs);
  }

  /** The core refuses. */
  refuse(id: number, reason: Refusal, leader?: LeaderHint): void {
    this.#node.leader = leader;
    this.settle({ id, ok: false, reason });
  }

  /** Reads are answered from this machine. */
  serveReads(machine: StateMachine, nowMs: () => number): void {
    this.#node.machine = machine;
    this.requests.serveReads(nowMs);
  }

  /** The outcome of the only request: a kind, an error's code, or nothing yet. */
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
