/** The scheduler's state of each node: its clock, its input for the next turn, and when that turn is due. */
import { assert, defined } from '../../lib/assert.ts';
import { Random } from '../../lib/random.ts';
import type { Request, SubmitOptions } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Config } from '../../raft/membership.ts';
import type { RaftStatus } from '../../raft/messages.ts';
import { NodeClock } from '../../lib/node-clock.ts';
import type { NodeOutput, Observation } from './host.ts';

/** A request for a node. */
export interface QueuedRequest {
  readonly id: number;
  readonly request: Request;
  readonly options: SubmitOptions;
}

/** The input that a node reads when it begins a turn: the time, and messages of its peers. */
export interface TurnInput {
  /** On the node's clock. */
  readonly nowMs: number;
  readonly connected: readonly NodeId[];
  readonly frames: readonly { readonly from: NodeId; readonly bytes: Uint8Array }[];
}

/** Frames and replies that leave a node together, once the sync before them is done. A crash before that loses them. */
export interface OutputBatch {
  /** Delay from the beginning of the call. */
  readonly afterMs: number;
  /** If a connection breaks before the batch is sent, its frames are removed. */
  sent: NodeOutput['sent'];
  readonly replies: NodeOutput['replies'];
}

/** The batches of one call, earliest first. */
export function outputBatches({ sent, replies }: NodeOutput): readonly OutputBatch[] {
  const lastMs = Math.max(sent.at(-1)?.afterMs ?? 0, replies.at(-1)?.afterMs ?? 0);
  if (lastMs === 0) return [{ afterMs: 0, sent, replies }];
  const times = new Set([...sent, ...replies].map(({ afterMs }) => afterMs));
  return [...times]
    .toSorted((a, b) => a - b)
    .map((time) => ({
      afterMs: time,
      sent: sent.filter(({ afterMs }) => afterMs === time),
      replies: replies.filter(({ afterMs }) => afterMs === time),
    }));
}

/** The state of one node. All times are true times, unless they say otherwise. */
export class ScheduledNode {
  readonly id: NodeId;
  readonly random: Random;
  /** It joined later, with an empty data directory: it is not a founder. */
  isNewcomer = false;
  readonly clock: NodeClock = new NodeClock();
  /** Number of starts. */
  life = 0;
  isUp = false;
  /** End of the current turn. */
  busyUntilMs = 0;
  /** End of a pause. The node does not know of it. */
  pausedUntilMs = 0;
  /** Whether its next turn is the first after a pause. */
  wasPaused = false;
  /** The input of a turn that was paused in the middle. */
  turnInput: TurnInput | undefined;
  /** Whether its election timer fires in its next turn, before the deadline. */
  timesOut = false;
  /** Its next timer. */
  timerMs: number = Infinity;
  /** The time of its next turn in the queue. `stamp`: the number of that turn; turns with older numbers are void. */
  turnMs: number = Infinity;
  stamp = 0;
  frames: { readonly from: NodeId; readonly bytes: Uint8Array }[] = [];
  requests: QueuedRequest[] = [];
  readonly connected: Set<NodeId> = new Set();
  /** Requests that the node has not answered. */
  readonly unanswered: Set<number> = new Set();
  /** Output that waits for a slow sync. */
  readonly delayed: Set<OutputBatch> = new Set();
  /** Additional duration of each sync. */
  syncMs = 0;
  /** Its state after its last turn; undefined while it is down. */
  seen: Observation | undefined;
  /** The last configuration that it knew. */
  config: Config | undefined;

  constructor(id: NodeId, random: Random) {
    this.id = id;
    this.random = random;
  }

  /** Changes the rate of its clock, and with it the time of its next timer. */
  setClockRate(rate: number, nowMs: number): void {
    const ownTimerMs = this.clock.read(this.timerMs);
    this.clock.setRate(rate, nowMs);
    this.timerMs = this.clock.whenItShows(ownTimerMs);
  }

  get hasInput(): boolean {
    return this.frames.length > 0 || this.requests.length > 0 || this.connected.size > 0 || this.timesOut;
  }

  /** Begins a turn: reads the clock, and takes the messages of its peers. */
  takeInput(atMs: number): TurnInput {
    const turnInput = { nowMs: this.clock.read(atMs), connected: [...this.connected], frames: this.frames };
    this.connected.clear();
    this.frames = [];
    return turnInput;
  }

  /** When its next turn is due, at `nowMs` or later. */
  nextTurnMs(nowMs: number): number {
    if (!this.isUp) return Infinity;
    const dueMs = this.hasInput || this.turnInput !== undefined ? nowMs : this.timerMs;
    return Math.max(nowMs, dueMs, this.busyUntilMs, this.pausedUntilMs);
  }

  /** The process has ended: its input and timers are gone. */
  clear(): void {
    this.isUp = false;
    this.wasPaused = false;
    this.timesOut = false;
    this.turnInput = undefined;
    this.pausedUntilMs = 0;
    this.timerMs = Infinity;
    this.turnMs = Infinity;
    this.stamp += 1;
    this.frames = [];
    this.requests = [];
    this.connected.clear();
    this.unanswered.clear();
    this.seen = undefined;
  }
}

/** All nodes of a run. Some join and leave during the run. */
export class ScheduledNodes {
  readonly #seed: string;
  readonly #livesBefore: number;
  /** With the removed ones, so that a node that is added again goes on counting its starts. */
  readonly #all: Map<NodeId, ScheduledNode> = new Map();
  present: readonly ScheduledNode[] = [];

  /** @param livesBefore an upper bound of the number of earlier starts on the same disks */
  constructor(seed: string, livesBefore: number) {
    this.#seed = seed;
    this.#livesBefore = livesBefore;
  }

  /** A node, even if it was removed. */
  get(id: NodeId): ScheduledNode {
    return defined(this.#all.get(id), `node ${id}`);
  }

  has(id: NodeId): boolean {
    return this.#all.has(id);
  }

  add(id: NodeId): void {
    assert(!this.present.some((node) => node.id === id), `n${id} is there already`);
    // The word "seat" is part of the seed: with another one, all known seeds would be different runs.
    const node = this.#all.get(id) ?? new ScheduledNode(id, new Random(`${this.#seed}/seat/${id}`));
    node.life = Math.max(node.life, this.#livesBefore);
    this.#all.set(id, node);
    this.present = [...this.present, node];
  }

  remove(id: NodeId): void {
    assert(!this.get(id).isUp, `n${id} runs`);
    this.present = this.present.filter((node) => node.id !== id);
  }

  /** The running leader of the highest term; 0 for none. */
  get leader(): NodeId {
    let leader = 0;
    let term = -1;
    for (const { id, seen } of this.present) {
      if (seen === undefined || seen.raft.role !== 'leader' || seen.raft.term <= term) continue;
      leader = id;
      term = seen.raft.term;
    }
    return leader;
  }

  /** The leader's configuration. Without a leader, the newest configuration of any running node; undefined for none. */
  get config(): Config | undefined {
    const { leader } = this;
    let found: RaftStatus | undefined;
    for (const { seen } of this.present) {
      if (seen === undefined || seen.raft.config.voters.length === 0) continue;
      if (seen.raft.id === leader) return seen.raft.config;
      if (found === undefined || seen.raft.configIndex > found.configIndex) found = seen.raft;
    }
    return found?.config;
  }
}
