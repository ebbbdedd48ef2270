/**
 * The scheduler of a simulation: one queue of events in virtual time. It delivers frames between nodes and requests of clients, runs
 * the nodes' turns, and injects faults. All randomness comes from one seed. It checks nothing itself, but reports everything to an
 * observer.
 */
import { assert, defined } from '../../lib/assert.ts';
import { InFlightMap } from '../../lib/in-flight.ts';
import { Random } from '../../lib/random.ts';
import type { Envelope, Reply, Request, SubmitOptions } from '../../net/protocol.ts';
import { createErrorReply } from '../../net/protocol.ts';
import type { NodeId } from '../../raft/entry.ts';
import type { Config } from '../../raft/membership.ts';
import type { CrashMode } from './disk.ts';
import { EventQueue } from './event-queue.ts';
import {
  type RunResult,
  type DiskState,
  HEALTHY_DISK,
  type HostCall,
  type HostResult,
  type NodeHost,
  type NodePlan,
} from './host.ts';
import { MessageControl } from './message-control.ts';
import { type LinkQuality, Network } from './network.ts';
import {
  type Frame,
  type InFlightMessage,
  encodeFrameMessages,
  decodeFrameMessages,
  removeMessages,
} from './in-flight-message.ts';
import { type NodeTiming, TIMER_MS_MIN } from './node-timing.ts';
import { RunHash, hashResult } from './run-hash.ts';
import {
  type OutputBatch,
  type ScheduledNode,
  ScheduledNodes,
  type QueuedRequest,
  groupOutputBatches,
} from './scheduled-node.ts';
import type { SchedulerObserver } from './scheduler-observer.ts';
import { formatFrame, formatMessage, describeResult, formatTraceLine } from './trace.ts';

/** What a client receives, which is a reply, or `lost` if the node crashed first. */
export type ClientResponse = Reply | 'lost';

type Turn = Extract<HostCall, { readonly kind: 'turn' }>;

type Event =
  | FrameInFlight
  | { readonly kind: 'turn'; readonly node: ScheduledNode; readonly stamp: number }
  | { readonly kind: 'call' | 'alarm'; readonly run: () => void; readonly isCancelled?: () => boolean };

function isCancelled(event: Event): boolean {
  if (event.kind === 'turn') return event.stamp !== event.node.stamp;
  return event.kind !== 'frame' && event.isCancelled?.() === true;
}

interface FrameInFlight extends Frame {
  readonly kind: 'frame';
  readonly frame: number;
}

interface PendingRequest extends QueuedRequest {
  readonly done: (response: ClientResponse) => void;
}

/** More turns than this at one instant, without a new request, indicate an endless loop. */
const TURNS_AT_ONE_TIME_MAX = 10_000;
/** This margin is added to deadlines, so that rounding never starts a turn too early. */
const ROUNDING_MS = 1e-6;
/** Lost frames are kept for display, for about as long as they would have travelled. `LOST_FRAMES_MAX` limits their number. */
const LOST_FRAME_MS = 5;
const LOST_FRAMES_MAX = 40;
const CONNECTION_REFUSED = createErrorReply('unavailable', 'Connection refused: the node is down');

export class Scheduler {
  readonly network: Network;
  readonly hash: RunHash = new RunHash();
  nowMs = 0;
  /** The number of events so far that had an effect. */
  events = 0;
  /**
   * The number of events taken from the queue so far, including those without an effect. Alarms do not count, because two runs
   * that are otherwise identical may have different alarms.
   */
  steps = 0;
  /** Lets scripts, tests and the demo hold, drop and duplicate single messages. */
  readonly messages: MessageControl<InFlightMessage> = new MessageControl({
    extract: (filter, which) => {
      const extractedMessages = removeMessages(this.#frames, filter, which);
      for (const { from, to } of extractedMessages) this.hash.text(`seize ${from}>${to}`);
      return extractedMessages;
    },
    deliver: (messages) => {
      for (const { from, to, envelope } of messages) this.deliver(from, to, [envelope]);
    },
  });
  readonly #nodes: ScheduledNodes;
  readonly #plan: Omit<NodePlan, 'id'>;
  readonly #tuneNode: ((id: NodeId) => NodePlan['raft']) | undefined;
  readonly #timing: NodeTiming;
  readonly #host: NodeHost;
  readonly #observer: SchedulerObserver;
  readonly #trace: ((line: string) => void) | undefined;
  readonly #queue: EventQueue<Event>;
  readonly #random: Random;
  readonly #pending: InFlightMap<PendingRequest> = new InFlightMap();
  #requestCount = 0;
  #turnsAtThisInstant = 0;
  #lostFrames: readonly Frame[] = [];

  /** The constructor does not start any node. The caller is responsible for closing the host. */
  constructor(options: {
    readonly nodes: readonly NodeId[];
    readonly plan: Omit<NodePlan, 'id'>;
    /** Seeds the nodes' own randomness. Default: derived from the seed of the plan. */
    readonly nodeSeed?: string;
    /** Returns the Raft settings in which a node differs from the plan. By default all nodes are alike. */
    readonly tuneNode?: (id: NodeId) => NodePlan['raft'];
    readonly pace: NodeTiming;
    readonly quality: LinkQuality;
    readonly host: NodeHost;
    readonly observer: SchedulerObserver;
    readonly trace?: ((line: string) => void) | undefined;
    /** See {@link ScheduledNodes}. Default 0. */
    readonly earlierBoots?: number;
  }) {
    const { nodes, plan, quality } = options;
    const { seed } = plan;
    this.#nodes = new ScheduledNodes(seed, options.earlierBoots ?? 0);
    this.#plan = { ...plan, seed: options.nodeSeed ?? `${seed}/node` };
    this.#tuneNode = options.tuneNode;
    this.#timing = options.pace;
    this.#host = options.host;
    this.#observer = options.observer;
    this.#trace = options.trace;
    this.#queue = new EventQueue(options.pace.isInstant === true ? undefined : new Random(`${seed}/ties`));
    this.#random = new Random(`${seed}/clients`);
    this.network = new Network({ nodes, seed, quality });
    for (const id of nodes) this.#nodes.add(id);
  }

  get nodes(): readonly ScheduledNode[] {
    return this.#nodes.present;
  }

  node(id: NodeId): ScheduledNode {
    return this.#nodes.get(id);
  }

  get up(): readonly ScheduledNode[] {
    return this.nodes.filter((node) => node.isUp);
  }

  /** See {@link ScheduledNodes.leader}. */
  get leader(): NodeId {
    return this.#nodes.leader;
  }

  /** See {@link ScheduledNodes.config}. */
  get config(): Config | undefined {
    return this.#nodes.config;
  }

  /** Adds a node with an empty disk, without starting it. The node is not an initial member, so the cluster must add it. */
  add(id: NodeId): void {
    if (this.#nodes.has(id)) this.#host.call(id, { kind: 'wipe' });
    else this.network.add(id);
    this.#nodes.add(id);
    this.node(id).joinedLater = true;
    this.hash.text(`add ${id}`);
  }

  /** Removes a stopped node. Messages to it are lost. */
  remove(id: NodeId): void {
    this.#nodes.remove(id);
    this.hash.text(`remove ${id}`);
  }

  /** The time of the next event, or Infinity if there is none. */
  get nextMs(): number {
    return this.#queue.nextMs;
  }

  /** Schedules `run` as an event of the run. */
  after(delayMs: number, run: () => void): void {
    this.#queue.push(this.nowMs + delayMs, { kind: 'call', run });
  }

  /**
   * Schedules code that is not part of the run, such as a client's timer. An alarm fires before all other events at the same
   * time, and does not change the run.
   */
  alarm(delayMs: number, run: () => void, isStopped: () => boolean = () => false): void {
    if (this.#timing.isInstant === true) this.#queue.prune(isCancelled);
    this.#queue.pushFirst(this.nowMs + delayMs, { kind: 'alarm', run, isCancelled: isStopped });
  }

  /** Runs events up to `untilMs`, or until `isDone` returns true after an event. Returns the last result of `isDone`. */
  run(untilMs: number, isDone: () => boolean = () => false): boolean {
    while (this.#queue.nextMs <= untilMs) {
      this.#step();
      if (isDone()) return true;
    }
    this.nowMs = Math.max(this.nowMs, untilMs);
    return isDone();
  }

  /**
   * Replays up to a point of an earlier run, given by its step count and time. Stops early if `isDone` returns true after a step.
   *
   * @returns whether the point was reached. The caller must compare the hashes, because the run may have diverged.
   */
  runTo({ step, atMs }: { readonly step: number; readonly atMs: number }, isDone: () => boolean): boolean {
    while (this.steps < step && this.#queue.nextMs <= atMs) {
      this.#step();
      if (isDone()) return false;
    }
    this.nowMs = Math.max(this.nowMs, atMs);
    return true;
  }

  /** The messages in flight, in order of arrival. */
  get inFlight(): readonly InFlightMessage[] {
    return this.#frames.flatMap(decodeFrameMessages);
  }

  /** The messages that the network lost a moment ago. Their `atMs` is roughly when they would have arrived. */
  get lost(): readonly InFlightMessage[] {
    return this.#lostFrames.filter(({ atMs = 0 }) => atMs > this.nowMs).flatMap(decodeFrameMessages);
  }

  get #frames(): readonly FrameInFlight[] {
    return this.#queue.inOrder.flatMap((event) => (event.kind === 'frame' ? [event] : []));
  }

  /** Sends a request to a node, and calls `done` with the response. Returns the id under which the observer sees the request. */
  submit(
    node: NodeId,
    request: Request,
    done: PendingRequest['done'] = () => undefined,
    options: SubmitOptions = { forward: true },
  ): number {
    if (this.#timing.isInstant === true) this.#queue.prune(isCancelled);
    this.#turnsAtThisInstant = 0;
    this.#requestCount += 1;
    const pending = { id: this.#requestCount, request, options, done };
    this.after(this.#generateClientLatencyMs(), () => this.#handleRequestArrival(node, pending));
    return pending.id;
  }

  /** Starts a node from its disk, and returns whether the node is running afterwards. */
  start(id: NodeId): boolean {
    const node = this.node(id);
    assert(!node.isUp, `n${id} is already running`);
    node.bootId += 1;
    node.clock.restart(this.nowMs, node.random.ratio() * 1000);
    this.#observer.started(id, node.bootId);
    const nowMs = node.clock.read(this.nowMs);
    const result = this.#host.call(id, {
      kind: 'start',
      plan: this.#buildPlan(node),
      bootId: node.bootId,
      nowMs,
      clockRate: node.clock.rate,
    });
    this.#trace?.(formatTraceLine(this.nowMs, `n${id}`, `process ${node.bootId} starts`));
    if (result.kind === 'up') {
      node.isUp = true;
      node.busyUntilMs = this.nowMs;
      for (const other of this.up) if (other !== node) this.#connect(node, other);
    }
    this.#finishTurn(node, result);
    return node.isUp;
  }

  #buildPlan({ id, joinedLater }: ScheduledNode): NodePlan {
    const { voters, raft } = this.#plan;
    const isInitialMember = voters.includes(id) && !joinedLater;
    return {
      ...this.#plan,
      id,
      voters: isInitialMember ? voters : [],
      raft: { ...raft, ...this.#tuneNode?.(id) },
    };
  }

  /** Ends the process of a node. Its memory is lost, and its disk stays as it is. */
  crash(id: NodeId): void {
    this.#endProcess(id, { kind: 'crash' });
  }

  /** Cuts the power of a node. Its memory is lost, and `mode` decides what happens to unsynced writes. */
  cutPower(id: NodeId, mode: CrashMode): void {
    this.#endProcess(id, { kind: 'cutPower', mode });
  }

  /**
   * Ends the process of a node and deletes its data directory. If `isReplaced` is true, the node waits to be added as a member
   * after its next start.
   */
  wipe(id: NodeId, isReplaced: boolean): void {
    this.node(id).joinedLater ||= isReplaced;
    this.#endProcess(id, { kind: 'wipe' });
  }

  /** Copies, swaps or damages a node's disk, and returns a description of what was done. */
  tamper(id: NodeId, call: Extract<HostCall, { readonly kind: 'damage' | 'copy' | 'swap' }>): string {
    const result = this.#host.call(id, call);
    assert(result.kind === 'done', 'Expected the result of a disk call');
    this.hash.text(result.what);
    return result.what;
  }

  setDisk(id: NodeId, state: DiskState): void {
    this.node(id).syncMs = state.syncMs;
    this.#host.call(id, { kind: 'disk', state });
  }

  /** Ends all faults of a node's disk. A call that blocks on the disk returns at once. */
  healDisk(id: NodeId): void {
    this.setDisk(id, HEALTHY_DISK);
    const node = this.node(id);
    node.busyUntilMs = Math.min(node.busyUntilMs, this.nowMs);
    for (const batch of node.delayed) this.#sendBatch(node, batch);
    if (node.isUp) this.#scheduleTurn(node);
  }

  /** Pauses a node, but not its clock. Its input is queued. */
  pause(id: NodeId, durationMs: number): void {
    const node = this.node(id);
    node.pausedUntilMs = Math.max(node.pausedUntilMs, this.nowMs + durationMs);
    node.wasPaused = true;
  }

  /**
   * Pauses a node in the middle of a turn, like a garbage collection. The node has already read its clock, so it continues with a
   * stale time. Requests that arrive meanwhile are still part of that turn, as `Node.turn` allows.
   */
  stall(id: NodeId, durationMs: number): void {
    const node = this.node(id);
    if (!node.isUp || node.nextTurnMs(this.nowMs) === Infinity) return;
    if (node.busyUntilMs > this.nowMs || node.pausedUntilMs > this.nowMs) return this.pause(id, durationMs);
    node.turnInput ??= node.takeInput(this.nowMs);
    node.pausedUntilMs = this.nowMs + durationMs;
    this.#scheduleTurn(node);
  }

  /** Ends a pause at once. */
  resume(id: NodeId): void {
    const node = this.node(id);
    node.pausedUntilMs = this.nowMs;
    this.#scheduleTurn(node);
  }

  /** Fires the election timer of a running node at once, or as soon as the node has finished its current turn. */
  fireElectionTimer(id: NodeId): void {
    const node = this.node(id);
    node.timesOut = true;
    this.#runTurn(node, (node.stamp += 1));
  }

  /** Breaks the connection between two nodes, and opens a new one. */
  reconnect(a: NodeId, b: NodeId): void {
    const one = this.node(a);
    const other = this.node(b);
    if (!one.isUp || !other.isUp) return;
    this.#disconnect(one, other);
    this.#connect(one, other);
  }

  /** Delivers messages to a node now, without the network. */
  deliver(from: NodeId, to: NodeId, envelopes: readonly Envelope[]): void {
    const node = this.node(to);
    if (!node.isUp || envelopes.length === 0) return;
    node.frames.push({
      from,
      bytes: encodeFrameMessages(envelopes.map((envelope) => ({ from, to, envelope }))),
    });
    this.#scheduleTurn(node);
  }

  /** Adds a comment to the trace and the hash. */
  annotate(what: string): void {
    this.hash.text(what);
    this.#trace?.(formatTraceLine(this.nowMs, '***', what));
  }

  #connect(one: ScheduledNode, other: ScheduledNode): void {
    if (this.#timing.dropsOldFrames) this.#disconnect(one, other);
    one.connected.add(other.id);
    other.connected.add(one.id);
    this.#scheduleTurn(one);
    this.#scheduleTurn(other);
  }

  /** Drops the messages in flight between two nodes, including those that wait for a slow sync. */
  #disconnect(one: ScheduledNode, other: ScheduledNode): void {
    this.network.reset(one.id, other.id);
    this.network.reset(other.id, one.id);
    for (const batch of one.delayed) batch.sent = batch.sent.filter(({ to }) => to !== other.id);
    for (const batch of other.delayed) batch.sent = batch.sent.filter(({ to }) => to !== one.id);
  }

  #step(): void {
    const atMs = this.#queue.nextMs;
    const event = defined(this.#queue.pop(), 'event');
    if (atMs > this.nowMs) this.#turnsAtThisInstant = 0;
    this.nowMs = Math.max(this.nowMs, atMs);
    if (event.kind !== 'alarm') this.steps += 1;
    if (event.kind === 'frame') this.#handleFrameArrival(event);
    else if (event.kind === 'turn') this.#runTurn(event.node, event.stamp);
    else event.run();
    if (event.kind !== 'alarm') this.#observer.stepped?.();
  }

  #countEvent(kind: number, detail: number): void {
    this.events += 1;
    this.hash.number(this.nowMs);
    this.hash.number(kind);
    this.hash.number(detail);
  }

  #handleFrameArrival({ from, to, frame, bytes }: FrameInFlight): void {
    const isDelivered = this.network.arrive(from, to, frame);
    const node = this.node(to);
    if (!isDelivered || bytes.length === 0 || !node.isUp) return;
    this.#countEvent(1, from * 256 + to);
    this.#trace?.(formatTraceLine(this.nowMs, `n${from}→n${to}`, formatFrame(bytes)));
    node.frames.push({ from, bytes });
    this.#scheduleTurn(node);
  }

  #handleRequestArrival(to: NodeId, pending: PendingRequest): void {
    const node = this.node(to);
    this.#countEvent(2, pending.id);
    if (!node.isUp) return this.#reply(pending, CONNECTION_REFUSED);
    this.#observer.submitted(pending.id, to, pending.request);
    this.#trace?.(
      formatTraceLine(this.nowMs, `n${to}`, `receives ${formatMessage(pending.request)} (#${pending.id})`),
    );
    this.#pending.set(pending.id, pending);
    node.unanswered.add(pending.id);
    const { id, request, options } = pending;
    node.requests.push({ id, request, options });
    this.#scheduleTurn(node);
  }

  #reply(pending: PendingRequest, response: ClientResponse): void {
    this.after(this.#generateClientLatencyMs(), () => {
      this.#countEvent(4, pending.id);
      pending.done(response);
    });
  }

  #generateClientLatencyMs(): number {
    return this.#timing.clientMs * (0.5 + this.#random.ratio());
  }

  #scheduleTurn(node: ScheduledNode): void {
    const turnMs = node.nextTurnMs(this.nowMs);
    // The queued turn is kept if the next one is due later, because most timers are reset before they fire.
    if (turnMs >= node.turnMs) return;
    node.turnMs = turnMs;
    this.#queue.push(turnMs, { kind: 'turn', node, stamp: (node.stamp += 1) });
  }

  #runTurn(node: ScheduledNode, stamp: number): void {
    if (stamp !== node.stamp || !node.isUp) return;
    this.#turnsAtThisInstant += 1;
    assert(
      this.#turnsAtThisInstant < TURNS_AT_ONE_TIME_MAX,
      'Too many turns at one moment: time does not advance',
    );
    node.turnMs = Infinity;
    if (node.nextTurnMs(this.nowMs) > this.nowMs) return this.#scheduleTurn(node);
    this.#countEvent(3, node.id);
    const isTimersOnly = node.wasPaused && this.#timing.timersFirst && node.hasInput;
    node.wasPaused = false;
    const call = isTimersOnly ? this.#buildTimersTurn(node) : this.#buildFullTurn(node);
    if (isTimersOnly) this.#trace?.(formatTraceLine(this.nowMs, `n${node.id}`, 'wakes up, timers first'));
    for (const peer of call.connected)
      this.#trace?.(formatTraceLine(this.nowMs, `n${node.id}`, `has a new connection to n${peer}`));
    this.#finishTurn(node, this.#host.call(node.id, call));
  }

  #buildTimersTurn({ clock }: ScheduledNode): Turn {
    const nowMs = clock.read(this.nowMs);
    const input = { connected: [], frames: [], requests: [] };
    return { kind: 'turn', nowMs, clockRate: clock.rate, stalledMs: 0, heardEverything: false, ...input };
  }

  #buildFullTurn(node: ScheduledNode): Turn {
    const { nowMs, connected, frames } = node.turnInput ?? node.takeInput(this.nowMs);
    node.turnInput = undefined;
    const { requests, timesOut } = node;
    node.requests = [];
    node.timesOut = false;
    const stalledMs = node.clock.read(this.nowMs) - nowMs;
    const input = { connected, frames, requests, timesOut };
    return { kind: 'turn', nowMs, clockRate: node.clock.rate, stalledMs, heardEverything: true, ...input };
  }

  #finishTurn(node: ScheduledNode, result: HostResult): void {
    assert(result.kind === 'up' || result.kind === 'down', 'Expected the result of a turn or a start');
    this.#record(node, result);
    for (const batch of groupOutputBatches(result)) {
      node.delayed.add(batch);
      if (batch.afterMs === 0) this.#sendBatch(node, batch);
      else this.after(batch.afterMs, () => this.#sendBatch(node, batch));
    }
    if (result.kind === 'down') {
      // The node sent these replies before it crashed.
      for (const { id } of result.replies) node.unanswered.delete(id);
      return this.#handleDown(node, result, true);
    }
    node.observation = result.seen;
    node.config = result.seen.raft.config;
    const { turnMs, turnJitterMs } = this.#timing;
    node.busyUntilMs = this.nowMs + turnMs + node.random.ratio() * turnJitterMs + result.diskMs;
    node.timerMs = Math.max(
      node.clock.toTrueTime(result.deadlineMs) + ROUNDING_MS,
      this.nowMs + TIMER_MS_MIN,
    );
    this.#scheduleTurn(node);
    this.#observer.observed(node.id, result);
  }

  #sendBatch(node: ScheduledNode, batch: OutputBatch): void {
    if (!node.delayed.delete(batch)) return;
    const { afterMs, sent, replies } = batch;
    if (afterMs > 0) this.#countEvent(5, node.id);
    for (const { to, bytes } of sent) this.#send(node.id, to, bytes);
    for (const { id, reply } of replies) {
      this.#observer.replied(id, reply);
      node.unanswered.delete(id);
      const pending = this.#pending.get(id);
      this.#pending.delete(id);
      if (pending !== undefined) this.#reply(pending, reply);
    }
  }

  #send(from: NodeId, to: NodeId, sent: Uint8Array): void {
    // A client may add any id as a member, without a node for it.
    if (!this.network.has(to)) return;
    const bytes = this.messages.isIdle ? sent : this.#filterFrame(from, to, sent);
    if (bytes.length === 0) return;
    const { frame, arrivals } = this.network.send(from, to, bytes, this.nowMs);
    for (const arrival of arrivals)
      this.#queue.push(arrival.atMs, { kind: 'frame', from, to, frame, sentMs: this.nowMs, ...arrival });
    if (arrivals.length > 0) return;
    const lost = { from, to, bytes, sentMs: this.nowMs, atMs: this.nowMs + LOST_FRAME_MS };
    this.#lostFrames = [...this.#lostFrames.slice(1 - LOST_FRAMES_MAX), lost];
  }

  /** Returns the frame without the messages that are held or dropped. */
  #filterFrame(from: NodeId, to: NodeId, bytes: Uint8Array): Uint8Array {
    const all = decodeFrameMessages({ from, to, bytes });
    const admittedMessages = all.filter((message) => this.messages.admit(message));
    return admittedMessages.length === all.length ? bytes : encodeFrameMessages(admittedMessages);
  }

  #endProcess(
    id: NodeId,
    call: { readonly kind: 'crash' | 'wipe' } | { readonly kind: 'cutPower'; readonly mode: CrashMode },
  ): void {
    const node = this.node(id);
    const result = this.#host.call(id, call);
    assert(result.kind === 'down', 'Expected the node to be down after a crash');
    if (!node.isUp) return;
    this.#record(node, result);
    node.delayed.clear();
    this.#handleDown(node, result, false);
  }

  #handleDown(
    node: ScheduledNode,
    result: Extract<HostResult, { readonly kind: 'down' }>,
    inTurn: boolean,
  ): void {
    const lost = [...node.unanswered];
    node.clear();
    for (const id of lost) {
      const pending = this.#pending.get(id);
      this.#pending.delete(id);
      this.#observer.lost(id);
      if (pending !== undefined) this.#reply(pending, 'lost');
    }
    this.#observer.wentDown(node.id, result, inTurn);
  }

  #record({ id }: ScheduledNode, result: RunResult): void {
    hashResult(this.hash, result);
    if (this.#trace === undefined) return;
    for (const text of describeResult(result)) this.#trace(formatTraceLine(this.nowMs, `n${id}`, text));
  }
}
