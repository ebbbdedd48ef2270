/**
 * A simulated cluster of Raft cores, with models of disks, links and time. A core is the Raft state machine of a node,
 * without any I/O. The cluster passes each input to its core, executes the core's output, and reports everything to the
 * checker. The clients, the faults and the recovery check in healing.ts control the cluster through its methods.
 */

import { assert, at, defined } from '../../../lib/assert.ts';
import { Random } from '../../../lib/random.ts';
import { describeEvent, explainLogLoss } from '../../../node/event-text.ts';
import { type LogIndex, type NodeId } from '../../../raft/entry.ts';
import { type MemberChange, bootstrapConfig, listMembers } from '../../../raft/membership.ts';
import type { Event, Input, RequestOutcome, Output, Write } from '../../../raft/messages.ts';
import { Raft } from '../../../raft/raft.ts';
import type { MutantRegistry } from '../../engine/host.ts';
import { checkLease } from '../leadership.ts';
import { PathCoverage } from '../report.ts';
import { fail } from '../violation.ts';
import { CoreChecker } from './checker.ts';
import { ModelDisk } from './disk.ts';
import { CoreNetwork } from './links.ts';
import { encodeCommand } from './model-log.ts';
import type { ScriptHooks, OutputObserver } from './observers.ts';
import type { CorePlan } from './plan.ts';
import { RealLog } from './real-log.ts';
import { syncModelAfterPowerCut } from './recovery-check.ts';
import { Replica, rejectsHandshake } from './replica.ts';
import { type TrackedRequest, RequestTracker } from './requests.ts';
import { StabilityChecker } from './stability.ts';
import { DiskSyncs } from './syncs.ts';
import { Timeline } from './timeline.ts';
import { formatMessageLine, formatOutcome } from './trace.ts';
import { SnapshotTransfers } from './transfers.ts';

export class CoreCluster {
  readonly plan: CorePlan;
  readonly nodes: readonly Replica[];
  readonly network: CoreNetwork;
  readonly time: Timeline;
  readonly checker: CoreChecker;
  readonly paths: PathCoverage = new PathCoverage();
  readonly requests: RequestTracker = new RequestTracker();
  readonly transfers: SnapshotTransfers;
  readonly syncs: DiskSyncs;
  readonly watchers: Set<OutputObserver> = new Set();
  readonly trace: ((line: string) => void) | undefined;
  /** The maximum time by which a timer fires late. */
  timerDelayMsMax = 0;
  readonly #implementation: ReturnType<MutantRegistry>;
  readonly #hooks: ScriptHooks | undefined;
  readonly #stability: StabilityChecker;
  readonly #random: Random;

  /**
   * @param implementation the safety rules of Raft and of the storage layer. In a mutation test, one of them is
   *   disabled.
   * @param hooks set if a script controls the run, in which case the script delivers all messages
   */
  constructor(
    plan: CorePlan,
    implementation: ReturnType<MutantRegistry>,
    trace?: (line: string) => void,
    hooks?: ScriptHooks,
  ) {
    this.#hooks = hooks;
    this.plan = plan;
    this.trace = trace;
    this.#implementation = implementation;
    this.#random = new Random(`${plan.seedPrefix}/world`);
    this.time = new Timeline(this.#random.fork('order'));

    const voters = Array.from({ length: plan.voterCount }, (_, i) => i + 1);
    const initialConfig = bootstrapConfig(voters);
    const emptyConfig = bootstrapConfig([]);
    this.nodes = Array.from(
      { length: plan.nodeCount },
      (_, i) => new Replica(i + 1, i < plan.voterCount ? initialConfig : emptyConfig),
    );

    this.checker = new CoreChecker(this.nodes);
    this.network = new CoreNetwork(plan, this.nodes, this.time, (message) => {
      const from = this.node(message.from);
      const to = this.node(message.to);
      if (!rejectsHandshake(from, to) && !rejectsHandshake(to, from)) this.#deliver(to, { kind: 'message', message });
    });
    this.transfers = new SnapshotTransfers(plan, this.network, this.time, (node, input, delayMs) =>
      this.enqueueInput(node, input, delayMs),
    );
    this.#stability = new StabilityChecker(plan.nodeCount);
    this.syncs = new DiskSyncs(this, this.#stability, this.#random);

    for (const node of this.nodes) {
      node.syncSpeed = plan.syncSpeed;
      node.disk.realLog = this.#createLog(node);
      hooks?.prepare(node);
      this.start(node);
    }
  }

  node(id: NodeId): Replica {
    return at(this.nodes, id - 1);
  }

  get runningNodes(): readonly Replica[] {
    return this.nodes.filter((node) => node.raft !== undefined);
  }

  /** The running leader of the highest term, if there is one. */
  get leader(): Replica | undefined {
    let best: Replica | undefined;
    for (const node of this.nodes) {
      if (node.role === 'leader' && (best === undefined || node.term > best.term)) best = node;
    }
    return best;
  }

  traceLine(text: () => string): void {
    this.trace?.(`${this.time.nowMs.toFixed(3).padStart(10)}  ${text()}`);
  }

  /** Passes an input to a core, after a delay or in its next turn. The input is dropped if the node crashes first. */
  enqueueInput(node: Replica, input: Input, delayMs = 0): void {
    if (delayMs > 0) this.scheduleUnlessCrashed(node, delayMs, () => this.#deliver(node, input));
    else this.#deliver(node, input);
  }

  /** Starts a node from its disk. */
  start(node: Replica): void {
    assert(node.raft === undefined, 'The node is already running');
    const { disk } = node;
    const { position, hash, config } = disk.snapshot;
    disk.log.compact(position.index);
    node.bootId += 1;
    node.memoryLog = disk.log.copy();
    node.effectiveConfig = node.memoryLog.config;
    node.term = disk.hardState.term;
    node.commitIndex = position.index;
    node.hasDiskFailed = false;

    const nowMs = node.clock.read(this.time.nowMs);
    this.traceLine(() => `n${node.id} starts in term ${node.term}, its log ends at ${disk.log.lastIndex}`);
    const random = new Random(`${this.plan.seedPrefix}/n${node.id}/${node.bootId}`);
    node.raft = new Raft({
      id: node.id,
      voters: config.voters,
      nowMs,
      hardState: disk.hardState,
      lostLog: disk.lostLog,
      base: position,
      baseConfig: config,
      entries: disk.realLog?.recoveredState.entries ?? disk.log.entries,
      random,
      ids: random,
      settings: { ...this.plan.raft, timeoutOffset: at(this.plan.timeoutOffsets, node.id - 1) },
      rules: this.#implementation.rules,
    });

    node.appliedIndex = position.index;
    node.stateHash = hash;
    node.appliedConfig = config;
    this.#stability.recordStart(node, nowMs);

    // A mutant (a deliberately buggy core) may start with an applied index beyond its snapshot. The state machine must
    // then apply the entries up to that index.
    const { applied } = node.raft.status;
    const replayedEntries = disk.log.entries.filter((entry) => entry.index <= applied);
    for (const entry of replayedEntries) this.checker.applyEntry(node, entry);
    if (replayedEntries.length > 0) this.#hooks?.onApplied(node, replayedEntries);

    this.#finishTurn(node, true);
  }

  /** Crashes a node. The oldest `survivingWriteCount` of its pending writes become durable, and the others are lost. */
  crash(node: Replica, survivingWriteCount: number): void {
    const { disk } = node;
    if (node.raft === undefined) return;
    const { realLog } = disk;
    if (realLog === undefined) {
      for (let remaining = Math.min(survivingWriteCount, disk.pendingCount); remaining > 0; remaining--) {
        this.syncs.persistOldestWrite(node);
      }
    } else {
      realLog.cutPower(disk.listPendingUpTo(Infinity));
      this.checker.checkPersisted(node, syncModelAfterPowerCut(node, realLog, this.checker));
    }
    this.traceLine(() => `n${node.id} crashes, ${disk.pendingCount} writes are lost`);
    disk.dropPending();
    node.crash();
    // Clients learn that their connections broke.
    for (const id of node.pendingRequestIds) this.requests.end(id, 'unknown');
    node.pendingRequestIds.clear();
  }

  /**
   * Replaces the disk of a node with an empty one, and restarts the node, which then waits to be added to the cluster.
   * If the node's removal is not yet committed, this method does nothing and returns false.
   */
  wipe(node: Replica): boolean {
    const { leader, checker } = this;
    if (leader === undefined || leader.commitIndex < checker.committedIndex) return false;
    const { memoryLog, commitIndex, term } = leader;
    const isConfigCommitted = memoryLog.configIndex <= commitIndex && memoryLog.termAt(commitIndex) === term;
    if (!isConfigCommitted || listMembers(memoryLog.config).includes(node.id)) return false;

    this.crash(node, 0);
    this.traceLine(() => `n${node.id} gets an empty disk`);
    node.disk = new ModelDisk(bootstrapConfig([]), checker.lastCommitted);
    node.disk.realLog = this.#createLog(node);
    checker.recordWipe(node);
    this.network.clearRecent();

    // Drop the queued messages that the node sent before it was wiped, so that they are not attributed to the new
    // member with the same id. A real node is safe from this confusion for two reasons. It handles queued messages
    // before the request that adds the member, and it accepts no message from the new member before their handshake.
    for (const other of this.nodes) {
      other.inbox = other.inbox.filter((input) => input.kind !== 'message' || input.message.from !== node.id);
    }

    this.start(node);
    return true;
  }

  /** Pauses a node. Its timers do not fire and its inputs are queued, but its disk keeps working. */
  pause(node: Replica): void {
    if (node.raft !== undefined) node.isPaused = true;
  }

  /**
   * Ends a pause. With `runsTimersFirst`, the node handles its expired timer before its queued inputs, as a naive event
   * loop would.
   */
  resume(node: Replica, runsTimersFirst: boolean): void {
    if (node.raft === undefined || !node.isPaused) return;
    node.isPaused = false;
    const nowMs = node.clock.read(this.time.nowMs);
    this.#stability.resetDeadlines(node, nowMs);
    if (runsTimersFirst) node.core.step(nowMs, { kind: 'tick' });
    this.#processInbox(node);
    if (node.raft === undefined) return;
    if (!runsTimersFirst) node.core.step(nowMs, { kind: 'tick' });
    // Finish a turn even if there was no input, because the timer may have produced output.
    this.#finishTurn(node, false);
  }

  /** Sends `count` client requests to a node, batched into one input. Does nothing if the node is down. */
  sendRequests(node: Replica, kind: 'propose' | 'read', count: number, payloadBytes: number): void {
    if (node.raft === undefined) return;
    const ids = Array.from({ length: count }, () => this.registerRequest(kind, node));
    this.traceLine(() => `a client sends n${node.id}: ${kind} ${ids.join(' ')}`);
    if (kind === 'read') {
      const mode = this.plan.raft.leaseReads === true && count === 1 ? 'lease' : 'index';
      return this.#deliver(node, { kind: 'read', ids, mode });
    }
    const proposals = ids.map((id) => ({
      id,
      payload: encodeCommand(id, new Uint8Array(Math.max(0, payloadBytes - 4))),
    }));
    this.#deliver(node, { kind: 'propose', proposals });
  }

  /** Sends an operator's request for a membership change to `node`. */
  changeMembers(node: Replica, changes: readonly MemberChange[]): void {
    if (node.raft === undefined) return;
    this.#deliver(node, { kind: 'changeMembers', id: this.registerRequest('change', node), changes });
  }

  /** Asks `node` to transfer its leadership to `to`, or to any voter if `to` is 0. */
  transferLeadership(node: Replica, to: NodeId): void {
    if (node.raft === undefined) return;
    this.#deliver(node, { kind: 'transfer', id: this.registerRequest('transfer', node), to });
  }

  /**
   * Takes a snapshot of the applied state and compacts the log. The last `trailingEntries` entries that the snapshot
   * covers stay in the log.
   */
  compact(node: Replica, trailingEntries: number): void {
    if (!node.isPaused) this.compactAt(node, node.appliedIndex, trailingEntries);
  }

  /** Like {@link compact}, but takes the snapshot at `index`. */
  compactAt(node: Replica, index: LogIndex, trailingEntries: number): void {
    const { disk } = node;
    const term = disk.log.termAt(index);
    // Do not compact while the disk is full, because a newer snapshot from the leader may be waiting to be written.
    if (node.raft === undefined || node.hasDiskFailed || node.isDiskFull) return;
    if (index <= disk.snapshot.position.index || term === undefined || index < node.memoryLog.baseIndex) return;
    const hash = defined(disk.log.hashAt(index), 'hash of the applied log');
    const config = index === node.appliedIndex ? node.appliedConfig : node.core.log.configAt(index);
    const compactIndex = Math.max(0, index - trailingEntries);
    disk.saveSnapshot({ position: { index, term }, hash, config }, compactIndex);
    disk.realLog?.compact({ index, term }, compactIndex);
    node.memoryLog.compact(compactIndex);
    this.traceLine(() => `n${node.id} takes a snapshot at ${index}`);
    node.core.step(node.clock.read(this.time.nowMs), { kind: 'compact', index: compactIndex });
  }

  /** Gives inputs to a core in one turn. */
  runTurn(node: Replica, inputs: readonly Input[]): void {
    for (const input of inputs) this.#step(node, input, inputs.length === 1);
    this.#finishTurn(node, false);
  }

  /**
   * Changes the rate of a node's clock. A pending timer keeps its deadline on that clock, so it fires earlier or later.
   */
  setClockRate(node: Replica, rate: number): void {
    node.clock.setRate(rate, this.time.nowMs);
    if (node.raft !== undefined) this.#scheduleTimer(node);
  }

  /** Lets the timer of a node fire again. */
  unfreezeTimer(node: Replica): void {
    node.isTimerFrozen = false;
    this.#scheduleTimer(node);
  }

  /** Registers a request and returns its id. */
  registerRequest(kind: TrackedRequest['kind'], node: Replica): number {
    const { id } = this.requests.begin(kind, node.id, this.checker.committedIndex);
    node.pendingRequestIds.add(id);
    return id;
  }

  /** Creates the production log store for a new disk, if the plan uses it instead of a model. */
  #createLog(node: Replica): RealLog | undefined {
    const { seedPrefix, segmentBytesMax } = this.plan;
    if (segmentBytesMax === undefined) return undefined;
    const random = new Random(`${seedPrefix}/log${node.id}/${node.bootId}`);
    return new RealLog({ segmentBytesMax, safetyHooks: this.#implementation.safetyHooks, random });
  }

  /** Calls `callback` after a delay, unless the node crashes first. Returns the time at which the call is due. */
  scheduleUnlessCrashed(node: Replica, delayMs: number, callback: () => void): number {
    const { bootId } = node;
    return this.time.schedule(delayMs, () => {
      if (node.raft !== undefined && node.bootId === bootId) callback();
    });
  }

  #deliver(node: Replica, input: Input): void {
    if (node.raft === undefined) return;
    if (node.isPaused || this.plan.inputBatchDelayMsMax > 0) {
      node.inbox.push(input);
      if (node.isTurnScheduled || node.isPaused) return;
      node.isTurnScheduled = true;
      this.scheduleUnlessCrashed(node, this.plan.inputBatchDelayMsMax * this.#random.fraction(), () => {
        node.isTurnScheduled = false;
        if (!node.isPaused) this.#processInbox(node);
      });
      return;
    }
    this.#step(node, input, true);
    this.#finishTurn(node, false);
  }

  #processInbox(node: Replica): void {
    const { inbox } = node;
    if (inbox.length === 0) return;
    node.inbox = [];
    this.runTurn(node, inbox);
  }

  #step(node: Replica, input: Input, isOnlyInput: boolean): void {
    const nowMs = node.clock.read(this.time.nowMs);
    if (input.kind === 'message') {
      const { message } = input;
      if (this.trace !== undefined) this.traceLine(() => formatMessageLine(message, '→'));
      // This message may change a leader's match index without producing output.
      if (message.kind === 'appendReply') node.mayHaveChangedSilently = true;
      this.#stability.recordMessage(node, message, nowMs, isOnlyInput, this.plan.raft.electionMs);
    } else if (input.kind === 'connectionRefused') {
      this.traceLine(() => `n${input.peer} refuses a connection from n${node.id}`);
      if (input.peer === node.core.leader) this.#stability.recordRefusal(node);
    } else if (input.kind === 'persisted') {
      node.persistedSeq = Math.max(node.persistedSeq, input.seq);
      this.#stability.recordPersisted(node, input.seq);
      this.#applyUpTo(node, input.seq);
    }
    node.core.step(nowMs, input);
  }

  #tick(node: Replica): void {
    if (this.time.nowMs < node.tickAtMs) return;
    node.tickAtMs = Infinity;
    if (node.isPaused || node.isTimerFrozen) return;
    node.timerLatenessFraction = this.#random.fraction();
    const nowMs = node.clock.read(this.time.nowMs);
    const { deadlineMs } = node.core;
    // The clock may have slowed down since the timer was set. The margin covers rounding errors.
    if (nowMs + 1e-6 < deadlineMs) return this.#scheduleTimer(node);
    node.core.step(Math.max(nowMs, deadlineMs), { kind: 'tick' });
    this.#finishTurn(node, false);
    if (node.raft !== undefined) this.#stability.checkTick(node, nowMs, this.plan.raft, this.timerDelayMsMax);
  }

  #scheduleTimer(node: Replica): void {
    const { deadlineMs } = node.core;
    if (deadlineMs === Infinity || node.isPaused) return;
    const delayMs = Math.max(0, node.clock.toTrueTime(deadlineMs) - this.time.nowMs);
    const lateMs = this.timerDelayMsMax * node.timerLatenessFraction;
    if (this.time.nowMs + delayMs + lateMs >= node.tickAtMs) return;
    node.tickAtMs = this.scheduleUnlessCrashed(node, delayMs + lateMs, () => this.#tick(node));
  }

  /** Executes all output of a core, and checks the core's state if that state may have changed. */
  #finishTurn(node: Replica, isFirstTurn: boolean): void {
    const raft = node.core;
    let hasChanged = isFirstTurn || node.mayHaveChangedSilently;
    node.mayHaveChangedSilently = false;
    for (let output = raft.drain(); output !== undefined; output = raft.drain()) {
      hasChanged ||= output.write !== undefined || output.events.length > 0 || output.apply.length > 0;
      if (!this.#execute(node, output)) return;
    }
    if (hasChanged) this.checker.checkTurn(node, raft.status);
    this.#scheduleTimer(node);
  }

  /** Executes one output of a core. Returns false if the node crashed in the process. */
  #execute(node: Replica, output: Output): boolean {
    const { write } = output;
    let shouldCrash = false;
    if (write !== undefined) this.#submitWrite(node, write);

    const installedIndex = write?.snapshot?.position.index;
    for (const event of output.events) {
      const isCrashPoint = this.#handleEvent(node, event, installedIndex);
      shouldCrash ||= isCrashPoint;
    }
    if (output.apply.length > 0) {
      this.checker.checkEntriesToApply(node, output.apply);
      node.pendingApplies.push({ seq: node.disk.submittedSeq, entries: output.apply, snapshot: undefined });
    }

    for (const message of output.send) {
      this.checker.checkMessage(node, message);
      if (this.#hooks === undefined) this.network.send(message);
      else this.#hooks.send(message);
      for (const watcher of this.watchers) {
        const isCrashPoint = watcher.onMessageSent?.(node, message) === true;
        shouldCrash ||= isCrashPoint;
      }
    }
    if (shouldCrash) {
      // In most cases, the crash loses all pending writes, including the write in this output.
      this.crash(node, this.#random.chance(0.25) ? Infinity : 0);
      return false;
    }

    for (const to of output.snapshotRecipients) {
      if (this.#hooks === undefined) this.transfers.send(node, this.node(to));
      else this.#hooks.sendSnapshot(node, to);
    }
    for (const outcome of output.outcomes) this.#handleOutcome(node, outcome);

    if (write !== undefined) {
      for (const report of this.syncs.persistPending(node)) this.#step(node, report, true);
    }
    if (node.persistedSeq >= node.disk.submittedSeq) this.#applyUpTo(node, node.disk.submittedSeq);
    return true;
  }

  /** Gives a write to the disk, and updates the checker's copy of the core's log. */
  #submitWrite(node: Replica, write: Write): void {
    const snapshot = this.transfers.findInstalledSnapshot(write);
    node.disk.submit(write, snapshot);
    if (node.isDiskStalled) this.#hooks?.onStuckWrite(node, write);
    this.#stability.recordWrite(node, write.seq, node.clock.read(this.time.nowMs));
    node.memoryLog.write(write, snapshot);
    if (snapshot !== undefined) node.effectiveConfig = node.memoryLog.config;
    node.term = write.hardState?.term ?? node.term;
    if (snapshot !== undefined) node.pendingApplies.push({ seq: write.seq, entries: [], snapshot });
    this.checker.checkWrite(node, write);
  }

  /**
   * Traces and checks an event of a core. Returns true if a watcher wants the node to crash.
   *
   * @param installedIndex the last index of a snapshot that the same output installs
   */
  #handleEvent(node: Replica, event: Event, installedIndex: LogIndex | undefined): boolean {
    const text = describeEvent(event, node.role === 'leader');
    this.traceLine(() => `n${node.id} ${text}`);
    this.paths.add(node.disk.pendingCount > 0 ? `${text}, with unsynced writes` : text);
    this.#hooks?.onEvent(node, event, text);
    this.#stability.recordEvent(node, event, node.clock.read(this.time.nowMs));

    if (event.kind === 'corruption') fail('committed is immutable', `n${node.id}: ${text}`);
    if (event.kind === 'logLoss' && !this.node(event.node).disk.isDamaged) {
      fail('durable before reply', `n${event.node}: ${explainLogLoss(event)}`);
    }

    if (event.kind === 'config') node.handleConfigEvent(event, installedIndex);
    if (event.kind === 'commit') {
      this.checker.checkCommit(node, event.index, (id, index) => this.requests.recordCommit(id, index));
    }
    if (event.kind === 'role') {
      node.role = event.to;
      node.term = Math.max(node.term, event.term);
      if (event.to === 'leader') {
        this.checker.checkWinner(node, event.term);
        const election = { winner: node.id, term: event.term };
        for (const { raft, clock } of this.runningNodes) {
          if (raft !== node.raft) checkLease(election, raft?.status, clock.read(this.time.nowMs));
        }
      }
    }

    let shouldCrash = false;
    for (const watcher of this.watchers) {
      const isCrashPoint = watcher.onEvent(node, event);
      shouldCrash ||= isCrashPoint;
    }
    return shouldCrash;
  }

  #handleOutcome(node: Replica, outcome: RequestOutcome): void {
    const text = formatOutcome(outcome);
    this.traceLine(() => `n${node.id} answers: ${text}`);
    this.paths.add(text);
    node.pendingRequestIds.delete(outcome.id);
    this.#hooks?.onOutcome(node, outcome);
    this.requests.recordOutcome(node.id, outcome, (index) => this.checker.getProposalId(index));
  }

  /** Applies the entries and snapshots whose writes are durable now. */
  #applyUpTo(node: Replica, seq: number): void {
    const { pendingApplies, appliedIndex } = node;
    let doneCount = 0;
    for (const { seq: requiredSeq, entries, snapshot } of pendingApplies) {
      if (requiredSeq > seq) break;
      doneCount += 1;
      if (snapshot !== undefined) this.checker.installSnapshot(node, snapshot);
      for (const entry of entries) this.checker.applyEntry(node, entry);
      if (entries.length > 0) this.#hooks?.onApplied(node, entries);
    }
    if (doneCount === 0) return;
    pendingApplies.splice(0, doneCount);
    if (node.appliedIndex === appliedIndex) return;
    node.core.step(node.clock.read(this.time.nowMs), { kind: 'applied', index: node.appliedIndex });
    if (node.appliedIndex - node.disk.snapshot.position.index >= this.plan.snapshotEntries) {
      this.compact(node, this.plan.trailingEntries);
    }
  }
}
