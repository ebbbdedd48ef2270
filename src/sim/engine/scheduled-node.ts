/** The scheduler's state of each node: its clock, its input for the next turn, and when that turn is due. */

import { assert, defined } from '../../lib/assert.ts';
import { NodeClock } from '../../lib/node-clock.ts';
import { Random } from '../../lib/random.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Config } from '../../raft/membership.ts';
import type { RaftStatus } from '../../raft/messages.ts';
import type { HostCall, NodeOutput, Observation, QueuedRequest } from './host.ts';

type Turn = Extract<HostCall, { readonly kind: 'turn' }>;

/**
 * The input that a node reads at the beginning of a turn: the current time, its new connections and the frames from its
 * peers.
 */
interface TurnInput {
  /** The time on the node's own clock. */
  readonly nowMs: number;
  readonly connectedPeers: readonly NodeId[];
  readonly frames: readonly { readonly from: NodeId; readonly bytes: Uint8Array }[];
}

/**
 * Frames and replies that a node sends together once the preceding sync has finished. They are lost if the node crashes
 * first.
 */
export interface OutputBatch {
  /** Delay from the beginning of the call. */
  readonly afterMs: number;
  /** If a connection breaks before the batch is sent, the frames for that connection are removed. */
  sentFrames: NodeOutput['sentFrames'];
  readonly replies: NodeOutput['replies'];
}

/** Groups the output of one call into batches, earliest first. */
export function groupOutputBatches({ sentFrames, replies }: Omit<OutputBatch, 'afterMs'>): readonly OutputBatch[] {
  const lastMs = Math.max(sentFrames.at(-1)?.afterMs ?? 0, replies.at(-1)?.afterMs ?? 0);
  if (lastMs === 0) return [{ afterMs: 0, sentFrames, replies }];
  const times = new Set([...sentFrames, ...replies].map(({ afterMs }) => afterMs));
  return [...times]
    .toSorted((a, b) => a - b)
    .map((time) => ({
      afterMs: time,
      sentFrames: sentFrames.filter(({ afterMs }) => afterMs === time),
      replies: replies.filter(({ afterMs }) => afterMs === time),
    }));
}

/**
 * The scheduler's state of one node. Times are on the scheduler's clock, not on the node's, unless stated otherwise.
 */
export class ScheduledNode {
  readonly id: NodeId;
  readonly random: Random;
  /** Whether the node joined later with an empty data directory, instead of being an initial member. */
  joinedLater = false;
  /** Whether the node has lost the directory with which the run began. */
  wasWiped = false;
  /** Whether the node has had no entry since it was created or last wiped. */
  isEmpty = true;
  readonly clock: NodeClock = new NodeClock();
  /** The boot id, which counts the node's starts. */
  bootId = 0;
  isUp = false;
  busyUntilMs = 0;
  syncEndMs = 0;
  /** When the current pause ends. The node is not aware of being paused. */
  pausedUntilMs = 0;
  /** Whether the node's next turn is the first after a pause. */
  wasPaused = false;
  /** The input of a turn that was paused in the middle. */
  turnInput: TurnInput | undefined;
  /** Whether the election timer fires in the next turn, ahead of its deadline. */
  firesElectionTimer = false;
  /** When the node's next timer fires. */
  timerMs: number = Infinity;
  /** The time of the node's queued turn. */
  queuedTurnMs: number = Infinity;
  /** The sequence number of the queued turn. Turn events with an older number are ignored. */
  turnSeq = 0;
  inboxFrames: { readonly from: NodeId; readonly bytes: Uint8Array }[] = [];
  requests: QueuedRequest[] = [];
  readonly newlyConnectedPeers: Set<NodeId> = new Set();
  readonly refusingPeers: NodeId[] = [];
  /** The ids of the requests to which the node has not responded yet. */
  readonly pendingRequestIds: Set<number> = new Set();
  /** Output that waits for a slow sync. */
  readonly delayedBatches: Set<OutputBatch> = new Set();
  /** Additional duration of each sync. */
  syncMs = 0;
  /** The node's state after its last turn, or undefined while the node is down. */
  observation: Observation | undefined;
  /** The last configuration that the node knew. */
  config: Config | undefined;

  constructor(id: NodeId, random: Random) {
    this.id = id;
    this.random = random;
  }

  get hasInput(): boolean {
    return (
      this.inboxFrames.length > 0 ||
      this.requests.length > 0 ||
      this.newlyConnectedPeers.size > 0 ||
      this.refusingPeers.length > 0 ||
      this.firesElectionTimer
    );
  }

  /** Begins a turn by reading the clock and taking the queued messages from peers. */
  takeInput(atMs: number): TurnInput {
    const turnInput = {
      nowMs: this.clock.read(atMs),
      connectedPeers: [...this.newlyConnectedPeers],
      frames: this.inboxFrames,
    };
    this.newlyConnectedPeers.clear();
    this.inboxFrames = [];
    return turnInput;
  }

  buildTimersOnlyTurn(atMs: number): Turn {
    const nowMs = this.clock.read(atMs);
    const input = { connectedPeers: [], frames: [], requests: [] };
    return { kind: 'turn', nowMs, clockRate: this.clock.rate, stalledMs: 0, hasAllInput: false, ...input };
  }

  takeFullTurn(atMs: number): Turn {
    const { nowMs, connectedPeers, frames } = this.turnInput ?? this.takeInput(atMs);
    this.turnInput = undefined;
    const { requests, firesElectionTimer } = this;
    this.requests = [];
    this.firesElectionTimer = false;
    const stalledMs = this.clock.read(atMs) - nowMs;
    const input = { connectedPeers, refusingPeers: this.refusingPeers.splice(0), frames, requests, firesElectionTimer };
    return { kind: 'turn', nowMs, clockRate: this.clock.rate, stalledMs, hasAllInput: true, ...input };
  }

  /** Returns when the node's next turn is due, which is never before `nowMs`. */
  computeNextTurnMs(nowMs: number): number {
    if (!this.isUp) return Infinity;
    const dueMs = this.hasInput || this.turnInput !== undefined ? nowMs : this.timerMs;
    return Math.max(nowMs, dueMs, this.busyUntilMs, this.pausedUntilMs);
  }

  /** Discards the input and the timers after the process has ended. */
  clear(): void {
    this.isUp = false;
    this.wasPaused = false;
    this.firesElectionTimer = false;
    this.turnInput = undefined;
    this.pausedUntilMs = 0;
    this.timerMs = Infinity;
    this.queuedTurnMs = Infinity;
    this.turnSeq += 1;
    this.inboxFrames = [];
    this.requests = [];
    this.newlyConnectedPeers.clear();
    this.refusingPeers.length = 0;
    this.pendingRequestIds.clear();
    this.observation = undefined;
  }
}

/** All nodes of a run. Some join and leave during the run. */
export class ScheduledNodes {
  readonly #seed: string;
  /** Removed nodes stay in this map, so that the boot id of a node keeps growing if the node is added again. */
  readonly #nodesById: Map<NodeId, ScheduledNode> = new Map();
  currentNodes: readonly ScheduledNode[] = [];

  constructor(seed: string) {
    this.#seed = seed;
  }

  /** Returns a node, even if it was removed. */
  get(id: NodeId): ScheduledNode {
    return defined(this.#nodesById.get(id), `node ${id}`);
  }

  has(id: NodeId): boolean {
    return this.#nodesById.has(id);
  }

  add(id: NodeId): void {
    assert(!this.currentNodes.some((node) => node.id === id), `n${id} has already been added`);
    // The word "seat" is part of the seed. Changing it would turn every known seed into a different run.
    const node = this.#nodesById.get(id) ?? new ScheduledNode(id, new Random(`${this.#seed}/seat/${id}`));
    this.#nodesById.set(id, node);
    this.currentNodes = [...this.currentNodes, node];
  }

  remove(id: NodeId): void {
    assert(!this.get(id).isUp, `n${id} is still running`);
    this.currentNodes = this.currentNodes.filter((node) => node.id !== id);
  }

  /** The running leader with the highest term, or 0 if there is none. */
  get leader(): NodeId {
    let leader = 0;
    let term = -1;
    for (const { id, observation } of this.currentNodes) {
      if (observation === undefined || observation.raft.role !== 'leader' || observation.raft.term <= term) continue;
      leader = id;
      term = observation.raft.term;
    }
    return leader;
  }

  /**
   * The leader's configuration. Without a leader, this is the newest configuration among the running nodes, or
   * undefined if no running node has a configuration.
   */
  get config(): Config | undefined {
    const { leader } = this;
    let newestStatus: RaftStatus | undefined;
    for (const { observation } of this.currentNodes) {
      if (observation === undefined || observation.raft.config.voters.length === 0) continue;
      if (observation.raft.id === leader) return observation.raft.config;
      if (newestStatus === undefined || observation.raft.configIndex > newestStatus.configIndex) {
        newestStatus = observation.raft;
      }
    }
    return newestStatus?.config;
  }
}
