/**
 * Simulates Raft cores for scripts and tests. Nothing happens by itself. The caller delivers, drops, duplicates and
 * reorders each message, lets time pass, and completes disk writes. It uses the same `CoreCluster` and checks the same
 * invariants as the fuzzer.
 */

import { assert, at, defined, unreachable } from '../../src/lib/assert.ts';
import { encodeUtf8 } from '../../src/lib/bytes.ts';
import { SAFETY_HOOKS } from '../../src/node/safety-hooks.ts';
import { type Entry, type LogIndex, type NodeId, type Term, makeEntry } from '../../src/raft/entry.ts';
import type { MemberChange } from '../../src/raft/membership.ts';
import type { Event, Input, ReadMode } from '../../src/raft/messages.ts';
import { RULES, type Rules } from '../../src/raft/rules.ts';
import { RAFT_SETTINGS, type RaftSettings } from '../../src/raft/settings.ts';
import { type MessageFilter, MessageControl } from '../../src/sim/engine/message-control.ts';
import { ExpectationFailure, type PartitionGroups } from '../../src/sim/engine/selectors.ts';
import { CoreCluster } from '../../src/sim/fuzz/core/core-cluster.ts';
import { encodeCommand } from '../../src/sim/fuzz/core/model-log.ts';
import type { ScriptHooks } from '../../src/sim/fuzz/core/observers.ts';
import type { CorePlan } from '../../src/sim/fuzz/core/plan.ts';
import type { Replica } from '../../src/sim/fuzz/core/replica.ts';
import type { TrackedRequest } from '../../src/sim/fuzz/core/requests.ts';
import { formatOutcome } from '../../src/sim/fuzz/core/trace.ts';
import { type Packet, formatPacket, formatPayload, formatWrite } from './raft-trace.ts';

/** Receives a line of text for each event, with the packet or event itself. */
export type TraceListener = (
  line: string,
  subject: { readonly packet?: Packet; readonly node?: NodeId; readonly event?: Event },
) => void;

/** The contents of a disk before the first start. */
export interface InitialDisk {
  /** The node's current term. It is raised to the term of the last log entry if it is lower. */
  readonly term?: Term;
  /** The term of each entry. Entries with the same index and term have the same command. */
  readonly entryTerms?: readonly Term[];
}

export interface NetworkOptions {
  readonly nodes: number;
  readonly seed: number | string;
  readonly settings?: Partial<RaftSettings>;
  /** The speed of each node's clock, 1 by default. */
  readonly clockRates?: ReadonlyMap<NodeId, number>;
  /** The election timeout offset of each node. The default comes from `settings`. */
  readonly timeoutOffsets?: ReadonlyMap<NodeId, number>;
  readonly rules?: Rules;
  /** The number of initial voters. By default all nodes are voters. */
  readonly voters?: number;
  readonly disks?: ReadonlyMap<NodeId, InitialDisk>;
  readonly onTrace?: TraceListener;
}

const DELIVERIES_MAX = 100_000;

export class RaftNetwork {
  /**
   * The caller controls all packets, and none arrives by itself. Consecutive packets to the same node arrive in one
   * turn.
   */
  readonly messages: MessageControl<Packet> = new MessageControl<Packet>({
    extract: () => [],
    deliver: (packets) => this.#deliver(packets),
  });
  readonly #cluster: CoreCluster;
  readonly #onTrace: TraceListener | undefined;
  /** Applied entries by index. */
  readonly #history: Entry[] = [];
  readonly #namesById: Map<number, string> = new Map();
  readonly #idsByName: Map<string, number> = new Map();

  constructor(options: NetworkOptions) {
    this.#onTrace = options.onTrace;
    this.#cluster = new CoreCluster(
      createPlan(options),
      { rules: options.rules ?? RULES, safetyHooks: SAFETY_HOOKS },
      undefined,
      this.#createHooks(options),
    );
  }

  get nodes(): readonly Replica[] {
    return this.#cluster.nodes;
  }

  get runningNodes(): readonly Replica[] {
    return this.#cluster.runningNodes;
  }

  /** The leader of the highest term among running nodes. */
  get leader(): Replica | undefined {
    return this.#cluster.leader;
  }

  get nowMs(): number {
    return this.#cluster.time.nowMs;
  }

  get committedIndex(): LogIndex {
    return this.#cluster.checker.committedIndex;
  }

  node(id: NodeId): Replica {
    return this.#cluster.node(id);
  }

  getAppliedEntries(node: Replica): readonly Entry[] {
    return this.#history.slice(1, node.appliedIndex + 1);
  }

  /** Steps a running node with all inputs in one turn, and then handles all its output. */
  step(id: NodeId, ...inputs: readonly Input[]): void {
    this.#cluster.runTurn(this.node(id), inputs);
  }

  #deliver(packets: readonly Packet[]): void {
    for (let i = 0; i < packets.length;) {
      const { to } = at(packets, i);
      const inputs: Input[] = [];
      for (; i < packets.length && at(packets, i).to === to; i++) {
        inputs.push(...this.#receivePacket(this.node(to), at(packets, i)));
      }
      if (inputs.length > 0) this.step(to, ...inputs);
    }
  }

  /**
   * Drops packets, except for snapshot reports (see {@link Packet}). The sender of a dropped snapshot gets a report of
   * the failure.
   */
  drop(packets: readonly Packet[]): void {
    this.messages.drop(packets.filter(({ kind }) => kind !== 'report'));
    for (const packet of packets) if (packet.kind === 'snapshot') this.#sendSnapshotReport(packet, false);
  }

  /** Cuts every link between different groups, in addition to earlier cuts. */
  partition(groups: PartitionGroups): void {
    const findGroup = (node: NodeId): number => groups.findIndex((group) => group.includes(node));
    this.messages.startDropping(({ from, to }) => findGroup(from) !== findGroup(to));
  }

  /** Repairs every link. */
  heal(): void {
    this.messages.stopDropping();
  }

  /**
   * Returns the time at which the timer of a running node fires, in simulation time rather than on the node's own
   * clock.
   */
  getDeadlineMs(node: Replica): number {
    return node.clock.toTrueTime(node.core.deadlineMs);
  }

  /** Fires the timers of every running node up to `untilMs`, in order, and calls `onTimer` after each. */
  advance(untilMs: number, onTimer: () => void = () => undefined): void {
    while (this.#cluster.time.runNext(untilMs)) onTimer();
  }

  /** Delivers matching packets, the oldest first, until none is left except held ones. */
  deliverAll(matches: MessageFilter<Packet> = () => true): void {
    const { messages } = this;
    for (let steps = 0; steps < DELIVERIES_MAX; steps++) {
      const nextPacket = messages.heldMessages.find((packet) => matches(packet) && !messages.shouldHold(packet));
      if (nextPacket === undefined) return;
      messages.deliver([nextPacket]);
    }
    throw new ExpectationFailure('The network never becomes quiet');
  }

  /** Lets time pass up to `untilMs`, and delivers each packet without delay. */
  run(untilMs: number): void {
    this.deliverAll();
    this.advance(untilMs, () => this.deliverAll());
  }

  /**
   * Like {@link run}, but stops when `isDone` holds after a timer. Returns false if that takes longer than `withinMs`.
   */
  runUntil(isDone: () => boolean, withinMs: number): boolean {
    const limitMs = this.nowMs + withinMs;
    this.deliverAll();
    while (!isDone()) {
      const running = this.runningNodes.filter((node) => !node.isTimerFrozen);
      const nextMs = Math.min(...running.map((node) => this.getDeadlineMs(node)));
      if (nextMs > limitMs) return false;
      this.advance(Math.max(nextMs, this.nowMs), () => this.deliverAll());
    }
    return true;
  }

  /** Lets time pass without firing timers, as if all threads were stopped. */
  wait(ms: number): void {
    this.#cluster.time.nowMs += ms;
  }

  /** Proposes each name as a command. Names must be unique. */
  propose(id: NodeId, ...names: readonly string[]): void {
    const proposals = names.map((name) => {
      const proposal = this.#trackRequest(id, 'propose', name);
      return { id: proposal, payload: encodeCommand(proposal, encodeUtf8(name)) };
    });
    this.step(id, { kind: 'propose', proposals });
  }

  /** Asks a node to change the members. */
  changeMembers(id: NodeId, name: string, ...changes: readonly MemberChange[]): void {
    this.step(id, { kind: 'changeMembers', id: this.#trackRequest(id, 'change', name), changes });
  }

  read(mode: ReadMode, id: NodeId, ...names: readonly string[]): void {
    this.step(id, { kind: 'read', ids: names.map((name) => this.#trackRequest(id, 'read', name)), mode });
  }

  /** Asks a node to transfer its leadership to node `to`, or to any voter if `to` is 0. */
  transfer(id: NodeId, name: string, to: NodeId): void {
    this.step(id, { kind: 'transfer', id: this.#trackRequest(id, 'transfer', name), to });
  }

  getRequest(name: string): TrackedRequest {
    return this.#cluster.requests.get(defined(this.#idsByName.get(name), `request ${name}`));
  }

  /**
   * While `isHeld` is set, the writes of the node stay pending until {@link persist} is called. Otherwise they become
   * durable at once.
   */
  holdWrites(id: NodeId, isHeld: boolean): void {
    this.node(id).isDiskStalled = isHeld;
    if (!isHeld) this.persist(id);
  }

  /** Makes the oldest `count` writes of a node durable and tells its core. */
  persist(id: NodeId, count: number = Infinity): void {
    const node = this.node(id);
    const writes = node.disk.listPendingUpTo(Infinity).slice(0, count);
    const seq = writes.at(-1)?.seq;
    if (seq === undefined) return;
    for (let remaining = writes.length; remaining > 0; remaining--) this.#cluster.syncs.persistOldestWrite(node);
    this.#cluster.runTurn(node, [{ kind: 'persisted', seq }]);
  }

  /** Makes the disk of a node fail. */
  failDisk(id: NodeId): void {
    this.node(id).hasDiskFailed = true;
    this.step(id, { kind: 'persistFailed' });
  }

  /** Stops the timer of a node, or lets it fire again. */
  freeze(id: NodeId, isFrozen: boolean): void {
    if (isFrozen) this.node(id).isTimerFrozen = true;
    else this.#cluster.unfreezeTimer(this.node(id));
  }

  /** Crashes a node. Of its pending writes, the oldest `keptWrites` become durable, and the others are lost. */
  crash(id: NodeId, keptWrites = 0): void {
    const node = this.node(id);
    const lostWrites = node.disk.pendingCount - keptWrites;
    if (lostWrites > 0) this.#onTrace?.(`n${id} loses ${lostWrites} ${lostWrites === 1 ? 'write' : 'writes'}`, {});
    for (const requestId of node.pendingRequestIds) {
      this.#cluster.requests.get(requestId).outcome = {
        id: requestId,
        ok: false,
        reason: { kind: 'lostLeadership', mayCommit: true },
      };
    }
    this.#cluster.crash(node, keptWrites);
  }

  /** Starts a node from its disk. */
  restart(id: NodeId): void {
    this.#cluster.start(this.node(id));
  }

  /** Gives a removed node an empty disk, so that it waits to be added. */
  wipe(id: NodeId): void {
    assert(this.#cluster.wipe(this.node(id)), 'The removal is not committed');
  }

  /** Takes a snapshot at `index`, or at the applied index if that is lower, and compacts the log up to the snapshot. */
  compact(id: NodeId, index: LogIndex): void {
    const node = this.node(id);
    this.#cluster.compactAt(node, Math.min(index, node.appliedIndex), 0);
  }

  #createHooks(options: NetworkOptions): ScriptHooks {
    return {
      prepare: (node) => setUpReplica(node, options),
      send: (message) => this.#send({ kind: 'message', from: message.from, to: message.to, message }),
      sendSnapshot: (node, to) => {
        const { snapshot } = node.disk;
        this.#send({ kind: 'snapshot', from: node.id, to, term: node.core.status.term, snapshot });
      },
      onEvent: ({ id }, event, eventText) => {
        // In a joint configuration a voter may be in both groups.
        const holders = event.kind === 'commit' ? [...new Set(event.holders.flat())] : [];
        const votersText = event.kind === 'commit' ? ` (${holders.map((voter) => `n${voter}`).join(' ')})` : '';
        this.#onTrace?.(`n${id} ${eventText}${votersText}`, { node: id, event });
      },
      onOutcome: (node, outcome) => {
        this.#onTrace?.(`n${node.id} ${this.#namesById.get(outcome.id)}: ${formatOutcome(outcome)}`, {});
      },
      onApplied: (node, entries) => {
        for (const entry of entries) this.#history[entry.index] = entry;
        this.#onTrace?.(
          `n${node.id} applies ${entries.map((entry) => `${entry.index}=${formatPayload(entry)}`).join(' ')}`,
          {},
        );
      },
      onStuckWrite: ({ id }, write) => this.#onTrace?.(`n${id} begins write ${write.seq}: ${formatWrite(write)}`, {}),
    };
  }

  #trackRequest(node: NodeId, kind: TrackedRequest['kind'], name: string): number {
    assert(!this.#idsByName.has(name), `A request named ${name} was made before`);
    const id = this.#cluster.registerRequest(kind, this.node(node));
    this.#namesById.set(id, name);
    this.#idsByName.set(name, id);
    return id;
  }

  #receivePacket(node: Replica, packet: Packet): readonly Input[] {
    if (node.raft === undefined) {
      if (packet.kind === 'snapshot') this.#sendSnapshotReport(packet, false);
      return [];
    }
    switch (packet.kind) {
      case 'message':
        return [{ kind: 'message', message: packet.message }];
      case 'snapshot': {
        const { from, term, snapshot } = packet;
        const { position, config } = snapshot;
        this.#cluster.transfers.storeReceived(snapshot);
        this.#sendSnapshotReport(packet, true);
        return [{ kind: 'snapshotArrived', snapshot: { from, term, position, config } }];
      }
      case 'report':
        return packet.bootId === node.bootId ? [{ kind: 'snapshotSent', peer: packet.from, ok: packet.ok }] : [];
      default:
        return unreachable(packet);
    }
  }

  #sendSnapshotReport({ from, to }: Packet, ok: boolean): void {
    const report: Packet = { kind: 'report', from: to, to: from, ok, bootId: this.node(from).bootId };
    this.messages.holdMessage(report);
  }

  #send(packet: Packet): void {
    const isLost = this.messages.shouldDrop(packet);
    this.#onTrace?.(formatPacket(packet, isLost ? '⇥' : '→'), { packet });
    if (!isLost) this.messages.holdMessage(packet);
    else if (packet.kind === 'snapshot') this.#sendSnapshotReport(packet, false);
  }
}

/** Sets up the clock and disk of a node. */
function setUpReplica({ id, clock, disk }: Replica, { disks, clockRates }: NetworkOptions): void {
  clock.setRate(clockRates?.get(id) ?? 1, 0);
  const { term = 0, entryTerms = [] } = disks?.get(id) ?? {};
  for (const [i, entryTerm] of entryTerms.entries()) {
    const payload = encodeCommand(0, encodeUtf8(`${i + 1}@${entryTerm}`));
    disk.log.push(makeEntry({ term: entryTerm, index: i + 1, kind: 'command', payload }));
  }
  disk.hardState = { term: Math.max(term, entryTerms.at(-1) ?? 0), vote: 0, commit: 0 };
}

/** Builds a plan without randomness. */
function createPlan({
  nodes: nodeCount,
  seed,
  settings,
  timeoutOffsets,
  voters: voterCount = nodeCount,
}: NetworkOptions): CorePlan {
  const getTimeoutOffset = (id: NodeId): number => timeoutOffsets?.get(id) ?? settings?.timeoutOffset ?? 0;
  return {
    seed: 0,
    seedPrefix: String(seed),
    nodeCount,
    voterCount,
    raft: { ...RAFT_SETTINGS, ...settings },
    timeoutOffsets: Array.from({ length: nodeCount }, (_, i) => getTimeoutOffset(i + 1)),
    clockDriftMax: 0,
    snapshotEntries: Infinity,
    trailingEntries: 0,
    inputBatchDelayMsMax: 0,
    hasOrderedLinks: true,
    linkLatencyMsMin: 0,
    linkJitterMs: 0,
    syncSpeed: { latencyMsMin: 0, jitterMs: 0 },
    snapshotTransferMsMax: 0,
    snapshotTransferFailureChance: 0,
    clientCount: 0,
    thinkTimeMs: 0,
    readFraction: 0,
    payloadBytesMax: 0,
    newLeaderRequestChance: 0,
    staleLeaderChance: 0,
    faultPhaseMs: 0,
    faults: [],
  };
}
