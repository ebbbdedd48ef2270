/**
 * A simulated cluster for scripts and tests, which send requests, inject faults and control individual messages. It
 * uses the same simulated nodes, disks, links and clocks as the fuzzer, but injects no random faults.
 */

import { assert, at, defined } from '../../src/lib/assert.ts';
import { CorruptionError } from '../../src/lib/errors.ts';
import { InFlightMap } from '../../src/lib/in-flight.ts';
import type { Reply, Request, SubmitOptions } from '../../src/net/protocol.ts';
import type { NodeEvent } from '../../src/node/events.ts';
import type { Node } from '../../src/node/node.ts';
import { SAFETY_HOOKS, type SafetyHooks } from '../../src/node/safety-hooks.ts';
import type { NodeId } from '../../src/raft/entry.ts';
import type { LogPosition } from '../../src/raft/messages.ts';
import { RULES, type Rules } from '../../src/raft/rules.ts';
import type { CrashFileSystem, CrashMode } from '../../src/sim/engine/disk.ts';
import type { HostResult, SimNodeSettings } from '../../src/sim/engine/host.ts';
import type { InFlightMessage } from '../../src/sim/engine/in-flight-message.ts';
import { InProcessHost } from '../../src/sim/engine/in-process-host.ts';
import type { MessageControl } from '../../src/sim/engine/message-control.ts';
import { FAULTLESS_LINK, type LinkQuality } from '../../src/sim/engine/network.ts';
import { type ClientResponse, Scheduler } from '../../src/sim/engine/scheduler.ts';
import type { SimNode } from '../../src/sim/engine/sim-node.ts';
import { InvariantChecker } from '../../src/sim/fuzz/invariants.ts';
import { ResponseChecker } from '../../src/sim/fuzz/responses.ts';

/** By default, all nodes are voters and use the in-memory storage engine. */
export interface NodeNetworkOptions extends Partial<Omit<SimNodeSettings, 'id' | 'seed'>> {
  readonly nodes: number;
  readonly seed: number | string;
  readonly rules?: Rules;
  readonly safetyHooks?: SafetyHooks;
}

/** A request that was sent to a node. */
export interface Submission {
  readonly node: NodeId;
  readonly request: Request;
  /** The outcome is undefined until the response arrives. It is `'lost'` if the node crashed before it responded. */
  outcome: ClientResponse | undefined;
}

/** By default, a link has no faults, and delays each frame by up to about a millisecond. */
const DEFAULT_QUALITY: LinkQuality = {
  latencyMsMin: 0.02,
  jitterMs: 1,
  ...FAULTLESS_LINK,
  framesMax: Infinity,
};
/** The number of nodes that can be added later. */
const SPARE_NODES = 4;
const DEFAULT_SETTINGS: Omit<SimNodeSettings, 'id' | 'voters' | 'seed' | 'raft'> = {
  cluster: 'simulation',
  isStoreNew: true,
  requestTimeoutMs: 2000,
  snapshotEntries: 100_000,
  trailingEntries: 10_000,
  segmentBytesMax: 16_777_216,
  historyRevisions: 100_000,
  storage: { kind: 'memory' },
  reserveBytes: 4 * 2 ** 20,
  mutantName: undefined,
};

/** A simulated machine. It has a disk, and a node that may be running or down. */
export class TestHost {
  readonly id: NodeId;
  /** Why the node is down. The text completes a sentence that starts with "it", as in "it was never started". */
  downReason = 'was never started';
  /** The time until which a disk call blocks the node. */
  stalledUntilMs = 0;
  /** The events since the last {@link takeEvents}. */
  readonly events: NodeEvent[] = [];
  readonly #sim: SimNode;

  constructor(id: NodeId, sim: SimNode) {
    this.id = id;
    this.#sim = sim;
  }

  get fs(): CrashFileSystem {
    return this.#sim.fs;
  }

  get isUp(): boolean {
    return this.#sim.node !== undefined;
  }

  get runningNode(): Node {
    return defined(this.#sim.node, `running node ${this.id} (it ${this.downReason})`);
  }

  /** All key-values of the running node as one string, for comparing stores. */
  get keyValueText(): string {
    return this.#sim.dumpKeyValues();
  }

  takeEvents(): readonly NodeEvent[] {
    return this.events.splice(0);
  }
}

/** Time passes only in {@link NodeNetwork.run} and the methods that use it. */
export class NodeNetwork {
  readonly #hosts: readonly TestHost[];
  readonly #inProcessHost: InProcessHost;
  readonly #scheduler: Scheduler;
  readonly #invariants: InvariantChecker;
  readonly #responseChecker: ResponseChecker = new ResponseChecker();
  #shouldCheckInvariants = true;
  #nodeCount: number;
  /** The requests that have no response yet. */
  readonly #pendingRequests: InFlightMap<Submission> = new InFlightMap();
  #isStarting = false;
  #lastDownResult: Extract<HostResult, { readonly kind: 'down' }> | undefined;
  /** Called after each turn (one batch of input that a node handles), unless the node went down in that turn. */
  afterTurn: (host: TestHost) => void = () => undefined;

  /** Starts all nodes. */
  constructor(options: NodeNetworkOptions) {
    const { nodes, seed, rules = RULES, safetyHooks = SAFETY_HOOKS, raft = {}, ...settings } = options;
    const ids = Array.from({ length: nodes + SPARE_NODES }, (_, i) => i + 1);
    const { voters = ids.slice(0, nodes) } = settings;
    this.#invariants = new InvariantChecker({ voters });
    this.#inProcessHost = new InProcessHost({ seed: String(seed), mutantRegistry: () => ({ rules, safetyHooks }) });
    this.#scheduler = new Scheduler({
      nodes: ids,
      nodeSettings: { ...DEFAULT_SETTINGS, ...settings, voters, seed: String(seed), raft },
      nodeSeed: String(seed),
      timing: {
        turnMs: 0.05,
        turnJitterMs: 0.5,
        clientMs: 0,
        runsTimersFirst: false,
        dropsFramesOnRestart: false,
      },
      quality: DEFAULT_QUALITY,
      host: this.#inProcessHost,
      observer: {
        onNodeStarted: (node, bootId) => {
          if (this.#shouldCheckInvariants) this.#invariants.recordStart(node, bootId);
        },
        onTurnFinished: (node, result) => {
          const host = this.host(node);
          host.events.push(...result.events);
          if (this.#shouldCheckInvariants) this.#invariants.checkNode(node, result);
          if (!this.#isStarting) this.afterTurn(host);
        },
        onNodeDown: (node, result, inTurn) => this.#handleNodeDown(this.host(node), result, inTurn),
        onRequestSubmitted: (id, _node, request) => this.#responseChecker.recordRequest(id, request),
        onReply: (id, reply) => {
          this.#responseChecker.checkResponse(id, reply);
          this.#recordOutcome(id, reply);
        },
        onRequestLost: (id) => {
          this.#responseChecker.forgetRequest(id);
          this.#recordOutcome(id, 'lost');
        },
      },
    });
    this.#hosts = this.#scheduler.nodes.map(({ id }) => new TestHost(id, this.#inProcessHost.node(id)));
    this.#nodeCount = nodes;
    for (const { id } of this.hosts) this.start(id);
  }

  /** Lets a test hold, drop, duplicate and reorder individual messages. */
  get messages(): MessageControl<InFlightMessage> {
    return this.#scheduler.messages;
  }

  get nowMs(): number {
    return this.#scheduler.nowMs;
  }

  /** Returns the time on the clock of a node. */
  readClock(id: NodeId): number {
    return this.#scheduler.node(id).clock.read(this.nowMs);
  }

  get hosts(): readonly TestHost[] {
    return this.#hosts.slice(0, this.#nodeCount);
  }

  get upHosts(): readonly TestHost[] {
    return this.hosts.filter((host) => host.isUp);
  }

  host(id: NodeId): TestHost {
    return at(this.#hosts, id - 1);
  }

  /** The leader of the highest term among running nodes. */
  get leader(): TestHost | undefined {
    const { leader } = this.#scheduler;
    return leader === 0 ? undefined : this.host(leader);
  }

  /** Sets which unsynced writes survive a power cut that is injected into a disk call. */
  set crashMode(mode: CrashMode) {
    for (const { id } of this.#hosts) this.#inProcessHost.node(id).crashMode = mode;
  }

  /** Runs until a leader is elected, and returns its host. */
  runUntilElected(): TestHost {
    assert(
      this.runUntil(() => this.leader !== undefined, 20_000),
      'No leader was elected',
    );
    return defined(this.leader, 'leader');
  }

  /** Starts another node, which waits to be added, and returns its id. */
  join(): NodeId {
    assert(this.#nodeCount < this.#hosts.length, `No more than ${SPARE_NODES} nodes can join`);
    this.#nodeCount += 1;
    this.start(this.#nodeCount);
    return this.#nodeCount;
  }

  /** Sets the quality of a link in one direction. By default a link has no faults. */
  link(from: NodeId, to: NodeId, quality: Partial<LinkQuality> & { readonly isCut?: boolean }): void {
    const { network } = this.#scheduler;
    const { isCut = false, ...rest } = quality;
    if (from === to) return;
    while (network.isCut(from, to)) network.restore(from, to);
    if (isCut) network.cut(from, to);
    network.setQuality(from, to, { ...DEFAULT_QUALITY, ...rest });
  }

  /** Cuts every link between different groups in both directions, and repairs the links within each group. */
  partition(groups: readonly (readonly NodeId[])[]): void {
    for (const { id: from } of this.#hosts) {
      for (const { id: to } of this.#hosts) {
        this.link(from, to, { isCut: !groups.some((group) => group.includes(from) && group.includes(to)) });
      }
    }
  }

  /** Cuts one node off, both ways. */
  isolate(id: NodeId): void {
    this.partition([[id], this.#hosts.map((host) => host.id).filter((other) => other !== id)]);
  }

  /** Repairs every link, and stops dropping messages. */
  heal(): void {
    this.messages.stopDropping();
    this.#scheduler.network.heal(DEFAULT_QUALITY);
  }

  /**
   * Starts a node from its disk.
   *
   * @returns true if the node is running, or false if the disk failed or lost power during startup
   * @throws CorruptionError if the disk is damaged
   */
  start(id: NodeId): boolean {
    this.#isStarting = true;
    const isUp = this.#scheduler.start(id);
    this.#isStarting = false;
    if (!isUp && this.#lastDownResult?.cause === 'corruption') throw new CorruptionError(this.#lastDownResult.reason);
    return isUp;
  }

  /** Ends the process of a node. Its memory is lost, and its disk stays as it is. */
  crash(id: NodeId): void {
    this.#scheduler.crash(id);
  }

  /** Cuts the power of a node, which loses its memory and its unsynced writes. */
  cutPower(id: NodeId, mode: CrashMode = 'random'): void {
    this.#scheduler.cutPower(id, mode);
  }

  /** Ends the process of a node and deletes its data directory. */
  wipe(id: NodeId): void {
    this.stopChecking();
    this.#scheduler.wipe(id, false);
  }

  /** Decides whether the next starts of an initial member have `--join`. */
  setJoinOption(id: NodeId, hasOption: boolean): void {
    this.#scheduler.node(id).joinedLater = hasOption;
  }

  /**
   * Stops checking invariants. This is needed when a disk loses durable data, which the invariants assume never
   * happens.
   */
  stopChecking(): void {
    this.#shouldCheckInvariants = false;
  }

  /** See {@link InvariantChecker.recordRestore}. */
  recordRestore(position: LogPosition): void {
    this.#invariants.recordRestore(position);
  }

  /** Makes a copy of a node's disk. */
  backUp(id: NodeId): void {
    this.#scheduler.tamperWithDisk(id, { kind: 'copy' });
  }

  /** Replaces the disk of a stopped node with the copy that `backUp()` made. */
  restoreBackup(id: NodeId): void {
    this.stopChecking();
    this.#scheduler.tamperWithDisk(id, { kind: 'swap' });
  }

  /**
   * Pauses a node until `untilMs`, and queues its input meanwhile. With `isInTurn`, the node stalls in the middle of a
   * turn (see {@link Scheduler.pauseMidTurn}).
   */
  freeze(id: NodeId, untilMs: number, isInTurn = false): void {
    if (isInTurn) this.#scheduler.pauseMidTurn(id, untilMs - this.nowMs);
    else this.#scheduler.pause(id, untilMs - this.nowMs);
  }

  /** See {@link Scheduler.reportRefusal}. */
  reportRefusal(id: NodeId, peer: NodeId): void {
    this.#scheduler.reportRefusal(id, peer);
  }

  /** See {@link Scheduler.reconnect}. */
  reconnect(a: NodeId, b: NodeId): void {
    this.#scheduler.reconnect(a, b);
  }

  /** Makes the current disk call of a node last until `untilMs`. Must be called during that call. */
  stall(id: NodeId, untilMs: number): void {
    this.host(id).stalledUntilMs = untilMs;
    this.#inProcessHost.node(id).disk.busyMs += untilMs - this.nowMs;
  }

  /** Sends a request to a node. */
  submit(node: NodeId, request: Request, options: SubmitOptions = { forward: true }): Submission {
    const submission: Submission = { node, request, outcome: undefined };
    const id = this.#scheduler.submit(node, request, (response) => this.#recordOutcome(id, response), options);
    this.#pendingRequests.set(id, submission);
    return submission;
  }

  /** Sends a request to a node and runs until the response arrives. */
  submitAndWait(id: NodeId, request: Request, withinMs = 20_000): Reply {
    const submission = this.submit(id, request);
    this.runUntil(() => submission.outcome !== undefined, withinMs);
    const { outcome } = submission;
    assert(outcome !== undefined && outcome !== 'lost', `No response from n${id} to ${request.kind}`);
    return outcome;
  }

  /** Runs events up to `untilMs`. */
  run(untilMs: number): void {
    this.#scheduler.run(untilMs);
  }

  /**
   * Runs until `isDone` returns true, checking after each event. Returns false if that takes longer than `withinMs`.
   */
  runUntil(isDone: () => boolean, withinMs: number): boolean {
    return isDone() || this.#scheduler.run(this.nowMs + withinMs, isDone);
  }

  /** Called when the response leaves the node, because scripts do not wait until it reaches a client. */
  #recordOutcome(id: number, response: ClientResponse): void {
    const submission = this.#pendingRequests.get(id);
    if (submission !== undefined) submission.outcome = response;
    this.#pendingRequests.delete(id);
  }

  #handleNodeDown(host: TestHost, result: Extract<HostResult, { readonly kind: 'down' }>, isInTurn: boolean): void {
    host.stalledUntilMs = 0;
    if (this.#shouldCheckInvariants) this.#invariants.recordDown(host.id, result, isInTurn);
    this.#lastDownResult = result;
    const { cause, reason } = result;
    if (!isInTurn) host.downReason = reason;
    else host.downReason = cause === 'powerCut' ? 'lost power during a disk call' : `stopped: ${reason}`;
    if (cause === 'bug') throw new Error(reason);
  }
}
