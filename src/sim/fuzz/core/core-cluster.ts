/**
 * A simulated cluster of Raft cores, with models of disks, links and time. The cluster passes each event to its core, executes
 * the core's output, and reports everything to the checker. Clients, faults and the healing phase control it through its methods.
 */
import { assert, at, defined } from '../../../lib/assert.ts';
import { Random } from '../../../lib/random.ts';
import { type LogIndex, type NodeId } from '../../../raft/entry.ts';
import { type MemberChange, bootstrapConfig, listMembers } from '../../../raft/membership.ts';
import type { Event, Input, RequestOutcome, Output, Write } from '../../../raft/messages.ts';
import { Raft } from '../../../raft/raft.ts';
import { describeEvent } from '../../../node/events.ts';
import type { MutantRegistry } from '../../engine/host.ts';
import { CoreChecker } from './checker.ts';
import { encodeCommand } from './model-log.ts';
import { Replica, shouldReject } from './replica.ts';
import type { CorePlan } from './plan.ts';
import { CoreNetwork } from './links.ts';
import type { ScriptHooks, Watcher } from './observers.ts';
import { type TrackedRequest, RequestTracker } from './requests.ts';
import { StabilityChecker } from './stability.ts';
import { ModelDisk } from './disk.ts';
import { RealLog } from './real-log.ts';
import { compareLogs, adoptLog } from './recovery-check.ts';
import { Timeline } from './timeline.ts';
import { Transfers } from './transfers.ts';
import { formatMessageLine, formatOutcome } from './trace.ts';
import { PathCoverage } from '../report.ts';
import { checkLease } from '../leadership.ts';
import { fail } from '../violation.ts';

export class CoreCluster {
  readonly plan: CorePlan;
  readonly nodes: readonly Replica[];
  readonly network: CoreNetwork;
  readonly time: Timeline;
  readonly checker: CoreChecker;
  readonly paths: PathCoverage = new PathCoverage();
  readonly requests: RequestTracker = new RequestTracker();
  readonly transfers: Transfers;
  readonly watchers: Set<Watcher> = new Set();
  readonly trace: ((line: string) => void) | undefined;
  /** The maximum time by which a timer fires late. */
  timerLateMs = 0;
  /** The probability that the report of a finished sync is delayed until the next sync. */
  reportLateness = 0;
  readonly #implementation: ReturnType<MutantRegistry>;
  readonly #hooks: ScriptHooks | undefined;
  readonly #stability: StabilityChecker;
  readonly #random: Random;

  /**
   * @param code the Raft rules and safety hooks, one of which may be broken
   * @param hooks the hooks of a script that delivers all messages itself
   */
  constructor(
    plan: CorePlan,
    code: ReturnType<MutantRegistry>,
    trace?: (line: string) => void,
    hooks?: ScriptHooks,
  ) {
    this.#hooks = hooks;
    this.plan = plan;
    this.trace = trace;
    this.#implementation = code;
    this.#random = new Random(`${plan.name}/world`);
    this.time = new Timeline(this.#random.fork('order'));
    const voters = Array.from({ length: plan.voters }, (_, i) => i + 1);
    const initialConfig = bootstrapConfig(voters);
    const emptyConfig = bootstrapConfig([]);
    this.nodes = Array.from(
      { length: plan.nodes },
      (_, i) => new Replica(i + 1, i < plan.voters ? initialConfig : emptyConfig),
    );
    this.checker = new CoreChecker(this.nodes);
    this.network = new CoreNetwork(plan, this.nodes, this.time, (message) => {
      const [from, to] = [this.node(message.from), this.node(message.to)];
      if (!shouldReject(from, to) && !shouldReject(to, from)) this.#deliver(to, { kind: 'message', message });
    });
    this.transfers = new Transfers(plan, this.network, this.time, (node, input, delayMs) =>
      this.enqueueInput(node, input, delayMs),
    );
    this.#stability = new StabilityChecker(plan.nodes);
    for (const node of this.nodes) {
      node.sync = plan.sync;
      node.disk.real = this.#createLog(node);
      hooks?.prepare(node);
      this.start(node);
    }
  }

  node(id: NodeId): Replica {
    return at(this.nodes, id - 1);
  }

  get running(): readonly Replica[] {
    return this.nodes.filter((node) => node.raft !== undefined);
  }

  /** The running leader of the highest term, if there is one. */
  get leader(): Replica | undefined {
    let best: Replica | undefined;
    for (const node of this.nodes)
      if (node.role === 'leader' && (best === undefined || node.term > best.term)) best = node;
    return best;
  }

  traceLine(text: () => string): void {
    this.trace?.(`${this.time.nowMs.toFixed(3).padStart(10)}  ${text()}`);
  }

  /** Gives a core an input, after a delay or in the next turn, unless the node crashes first. */
  enqueueInput(node: Replica, input: Input, delayMs = 0): void {
    if (delayMs > 0) this.#scheduleUnlessCrashed(node, delayMs, () => this.#deliver(node, input));
    else this.#deliver(node, input);
  }

  /** Starts a node from its disk. */
  start(node: Replica): void {
    assert(node.raft === undefined, 'The node is running');
    const { disk } = node;
    const { position, hash, config } = disk.snapshot;
    disk.log.compact(position.index);
    node.bootId += 1;
    node.memory = disk.log.copy();
    node.effectiveConfig = node.memory.config;
    node.term = disk.hard.term;
    node.commit = position.index;
    node.hasFailed = false;
    const nowMs = node.clock.read(this.time.nowMs);
    this.traceLine(() => `n${node.id} starts in term ${node.term}, its log ends at ${disk.log.lastIndex}`);
    const random = new Random(`${this.plan.name}/n${node.id}/${node.bootId}`);
    node.raft = new Raft({
      id: node.id,
      voters: config.voters,
      nowMs,
      hardState: disk.hard,
      lostLog: disk.lost,
      base: position,
      baseConfig: config,
      entries: disk.real?.recovered.entries ?? disk.log.entries,
      random,
      ids: random,
      config: { ...this.plan.raft, timeoutOffset: at(this.plan.timeoutOffsets, node.id - 1) },
      rules: this.#implementation.rules,
    });
    node.applied = position.index;
    node.stateHash = hash;
    node.config = config;
    this.#stability.started(node, nowMs);
    // With a broken rule, a core may count more than its snapshot as applied: then the state machine applies those entries.
    const { applied } = node.raft.status;
    const replayed = disk.log.entries.filter((entry) => entry.index <= applied);
    for (const entry of replayed) this.checker.applied(node, entry);
    if (replayed.length > 0) this.#hooks?.applied(node, replayed);
    this.#finishTurn(node, true);
  }

  /** Crashes a node. The oldest `survivingWrites` of its pending writes become durable, the others are lost. */
  crash(node: Replica, survivingWrites: number): void {
    const { disk } = node;
    if (node.raft === undefined) return;
    const { real } = disk;
    if (real === undefined)
      for (let left = Math.min(survivingWrites, disk.pendingCount); left > 0; left--) this.#writeOldest(node);
    else {
      real.cutPower(disk.listPendingUpTo(Infinity));
      this.checker.persisted(node, adoptLog(node, real, this.checker));
    }
    this.traceLine(() => `n${node.id} crashes, ${disk.pendingCount} writes are lost`);
    disk.dropPending();
    node.die();
    // Clients learn that their connections broke.
    for (const id of node.pendingRequests) this.requests.end(id, 'unknown');
    node.pendingRequests.clear();
  }

  /**
   * Replaces the disk of a node with an empty one, and restarts the node, which then waits to be added. Does nothing and returns
   * false unless the node's removal is committed.
   */
  wipe(node: Replica): boolean {
    const { leader, checker } = this;
    if (leader === undefined || leader.commit < checker.committedIndex) return false;
    const { memory, commit, term } = leader;
    const isConfigCommitted = memory.configIndex <= commit && memory.termAt(commit) === term;
    if (!isConfigCommitted || listMembers(memory.config).includes(node.id)) return false;
    this.crash(node, 0);
    this.traceLine(() => `n${node.id} gets an empty disk`);
    node.disk = new ModelDisk(bootstrapConfig([]), checker.end);
    node.disk.real = this.#createLog(node);
    checker.wiped(node);
    this.network.forget();
    // A real node handles messages before requests, and accepts no message from a newly added member before their handshake.
    for (const other of this.nodes)
      other.inbox = other.inbox.filter((input) => input.kind !== 'message' || input.message.from !== node.id);
    this.start(node);
    return true;
  }

  /** Pauses a node. Its timers do not fire and its input waits, but its disk keeps working. */
  pause(node: Replica): void {
    if (node.raft !== undefined) node.isPaused = true;
  }

  /** Ends a pause. With `timersFirst`, the node handles its timer before its input, as a naive host would. */
  resume(node: Replica, timersFirst: boolean): void {
    if (node.raft === undefined || !node.isPaused) return;
    node.isPaused = false;
    const nowMs = node.clock.read(this.time.nowMs);
    this.#stability.resetDeadlines(node, nowMs);
    if (timersFirst) node.core.step(nowMs, { kind: 'tick' });
    this.#processInbox(node);
    if (node.raft === undefined) return;
    if (!timersFirst) node.core.step(nowMs, { kind: 'tick' });
    // This is needed even without input, because the timer may have produced output.
    this.#finishTurn(node, false);
  }

  /** Sends `count` requests of a client in one input. A node that is down refuses the connection. */
  request(node: Replica, kind: 'propose' | 'read', count: number, payloadBytes: number): void {
    if (node.raft === undefined) return;
    const ids = Array.from({ length: count }, () => this.begin(kind, node));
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
  change(node: Replica, changes: readonly MemberChange[]): void {
    if (node.raft === undefined) return;
    this.#deliver(node, { kind: 'changeMembers', id: this.begin('change', node), changes });
  }

  /** Asks `node` to transfer its leadership to `to`, or to any voter if `to` is 0. */
  transfer(node: Replica, to: NodeId): void {
    if (node.raft === undefined) return;
    this.#deliver(node, { kind: 'transfer', id: this.begin('transfer', node), to });
  }

  /** Takes a snapshot of the applied state, and compacts the log, except for the last `trailingEntries` entries before it. */
  compact(node: Replica, trailingEntries: number): void {
    if (!node.isPaused) this.compactAt(node, node.applied, trailingEntries);
  }

  /** Like {@link compact}, but takes the snapshot at `index`. */
  compactAt(node: Replica, index: LogIndex, trailingEntries: number): void {
    const { disk } = node;
    const term = disk.log.termAt(index);
    // While the disk is full, a newer snapshot may be waiting for space.
    if (node.raft === undefined || node.hasFailed || node.isDiskFull) return;
    if (index <= disk.snapshot.position.index || term === undefined || index < node.memory.baseIndex) return;
    const hash = defined(disk.log.hashAt(index), 'hash of the applied log');
    const config = index === node.applied ? node.config : node.core.log.configAt(index);
    const from = Math.max(0, index - trailingEntries);
    disk.keepSnapshot({ position: { index, term }, hash, config }, from);
    disk.real?.compact({ index, term }, from);
    node.memory.compact(from);
    this.traceLine(() => `n${node.id} takes a snapshot at ${index}`);
    node.core.step(node.clock.read(this.time.nowMs), { kind: 'compact', index: from });
  }

  /** Gives inputs to a core in one turn. */
  runTurn(node: Replica, inputs: readonly Input[]): void {
    for (const input of inputs) this.#step(node, input, inputs.length === 1);
    this.#finishTurn(node, false);
  }

  /** Makes the oldest `count` writes of a disk durable. */
  persist(node: Replica, count: number): void {
    const { oldest, pendingCount } = node.disk;
    const done = Math.min(count, pendingCount);
    if (oldest === undefined || done === 0) return;
    for (let left = done; left > 0; left--) this.#writeOldest(node);
    this.runTurn(node, [{ kind: 'persisted', seq: oldest.seq + done - 1 }]);
  }

  /** Lets the timer of a node fire again. */
  thaw(node: Replica): void {
    node.isFrozen = false;
    this.#scheduleTimer(node);
  }

  /** Begins a sync of all pending writes of a node, if its disk works and is idle. */
  sync(node: Replica): void {
    const { disk, sync } = node;
    const isIdle = !node.isSyncing && !node.isStuck && !node.hasFailed;
    if (node.raft === undefined || !isIdle || disk.pendingCount === 0) return;
    node.isSyncing = true;
    const delayMs = sync.minMs + sync.spanMs * this.#random.ratio();
    const { submittedSeq } = disk;
    this.#scheduleUnlessCrashed(node, delayMs, () => this.#finishSync(node, submittedSeq));
  }

  /** Lets the syncs of a disk complete again. */
  unstick(node: Replica): void {
    node.isStuck = false;
    this.sync(node);
  }

  /** Registers a request and returns its id. */
  begin(kind: TrackedRequest['kind'], node: Replica): number {
    const { id } = this.requests.begin(kind, node.id, this.checker.committedIndex);
    node.pendingRequests.add(id);
    return id;
  }

  /** Creates the real log for a new disk, if the plan uses real logs. */
  #createLog(node: Replica): RealLog | undefined {
    const { name, segmentBytesMax } = this.plan;
    if (segmentBytesMax === undefined) return undefined;
    const random = new Random(`${name}/log${node.id}/${node.bootId}`);
    return new RealLog({ segmentBytesMax, safetyHooks: this.#implementation.safetyHooks, random });
  }

  /** Calls `callback` after a delay, unless the node crashes first. Returns the time at which the call is due. */
  #scheduleUnlessCrashed(node: Replica, delayMs: number, callback: () => void): number {
    const { bootId } = node;
    return this.time.after(delayMs, () => {
      if (node.raft !== undefined && node.bootId === bootId) callback();
    });
  }

  #deliver(node: Replica, input: Input): void {
    if (node.raft === undefined) return;
    if (node.isPaused || this.plan.turnMs > 0) {
      node.inbox.push(input);
      if (node.isTurnDue || node.isPaused) return;
      node.isTurnDue = true;
      this.#scheduleUnlessCrashed(node, this.plan.turnMs * this.#random.ratio(), () => {
        node.isTurnDue = false;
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

  #step(node: Replica, input: Input, isAlone: boolean): void {
    const nowMs = node.clock.read(this.time.nowMs);
    if (input.kind === 'message') {
      const { message } = input;
      if (this.trace !== undefined) this.traceLine(() => formatMessageLine(message, '→'));
      // This message may change a leader's match index without producing output.
      if (message.kind === 'appendReply') node.mayHaveChanged = true;
      this.#stability.recordMessage(node, message, nowMs, isAlone, this.plan.raft.electionMs);
    } else if (input.kind === 'persisted') {
      node.persistedSeq = Math.max(node.persistedSeq, input.seq);
      this.#stability.persisted(node, input.seq);
      this.#applyUpTo(node, input.seq);
    }
    node.core.step(nowMs, input);
  }

  #tick(node: Replica): void {
    if (this.time.nowMs < node.tickAtMs) return;
    node.tickAtMs = Infinity;
    if (node.isPaused || node.isFrozen) return;
    node.lateness = this.#random.ratio();
    const nowMs = node.clock.read(this.time.nowMs);
    const { deadlineMs } = node.core;
    // The conversion between clocks has rounding errors.
    if (nowMs + 1e-6 < deadlineMs) return this.#scheduleTimer(node);
    node.core.step(Math.max(nowMs, deadlineMs), { kind: 'tick' });
    this.#finishTurn(node, false);
    if (node.raft !== undefined) this.#stability.checkTick(node, nowMs, this.plan.raft, this.timerLateMs);
  }

  /** Schedules the timer of a node. */
  #scheduleTimer(node: Replica): void {
    const { deadlineMs } = node.core;
    if (deadlineMs === Infinity || node.isPaused) return;
    const delayMs = Math.max(0, node.clock.toTrueTime(deadlineMs) - this.time.nowMs);
    const lateMs = this.timerLateMs * node.lateness;
    if (this.time.nowMs + delayMs + lateMs >= node.tickAtMs) return;
    node.tickAtMs = this.#scheduleUnlessCrashed(node, delayMs + lateMs, () => this.#tick(node));
  }

  /** Executes all output of a core, and checks its state if it may have changed. */
  #finishTurn(node: Replica, isFirst: boolean): void {
    const raft = node.core;
    let isChanged = isFirst || node.mayHaveChanged;
    node.mayHaveChanged = false;
    for (let output = raft.drain(); output !== undefined; output = raft.drain()) {
      isChanged ||= output.write !== undefined || output.events.length > 0 || output.apply.length > 0;
      if (!this.#execute(node, output)) return;
    }
    if (isChanged) this.checker.checkTurn(node, raft.status);
    this.#scheduleTimer(node);
  }

  /** Executes one output of a core. Returns false if the node crashed in the process. */
  #execute(node: Replica, output: Output): boolean {
    const { write } = output;
    let shouldCrash = false;
    if (write !== undefined) this.#submitWrite(node, write);
    const installedIndex = write?.snapshot?.position.index;
    for (const event of output.events)
      shouldCrash = this.#handleEvent(node, event, installedIndex) || shouldCrash;
    if (output.apply.length > 0) {
      this.checker.checkToApply(node, output.apply);
      node.waiting.push({ seq: node.disk.submittedSeq, entries: output.apply, snapshot: undefined });
    }
    for (const message of output.send) {
      this.checker.checkMessage(node, message);
      if (this.#hooks === undefined) this.network.send(message);
      else this.#hooks.send(message);
      for (const watcher of this.watchers)
        shouldCrash = watcher.sent?.(node, message) === true || shouldCrash;
    }
    if (shouldCrash) {
      // Usually, the node crashes before the write of the same output is durable.
      this.crash(node, this.#random.chance(0.25) ? Infinity : 0);
      return false;
    }
    for (const to of output.snapshotRecipients)
      if (this.#hooks === undefined) this.transfers.send(node, this.node(to));
      else this.#hooks.sendSnapshot(node, to);
    for (const outcome of output.outcomes) this.#handleOutcome(node, outcome);
    if (write !== undefined) this.#persist(node);
    if (node.persistedSeq >= node.disk.submittedSeq) this.#applyUpTo(node, node.disk.submittedSeq);
    return true;
  }

  /** Gives a write to the disk, and updates the checker's copy of the core's log. */
  #submitWrite(node: Replica, write: Write): void {
    const snapshot = this.transfers.findInstalled(write);
    node.disk.submit(write, snapshot);
    if (node.isStuck) this.#hooks?.onStuckWrite(node, write);
    this.#stability.wrote(node, write.seq, node.clock.read(this.time.nowMs));
    node.memory.write(write, snapshot);
    if (snapshot !== undefined) node.effectiveConfig = node.memory.config;
    node.term = write.hardState?.term ?? node.term;
    if (snapshot !== undefined) node.waiting.push({ seq: write.seq, entries: [], snapshot });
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
    this.paths.add(node.disk.pendingCount > 0 ? `${text}, its disk behind` : text);
    this.#hooks?.event(node, event, text);
    this.#stability.event(node, event, node.clock.read(this.time.nowMs));
    if (event.kind === 'corruption') fail('committed is immutable', `n${node.id}: ${event.reason}`);
    if (event.kind === 'logLoss' && !this.node(event.node).disk.isDamaged)
      fail('durable before reply', `n${event.node}: ${event.reason}`);
    if (event.kind === 'config') node.configChanged(event, installedIndex);
    if (event.kind === 'commit')
      this.checker.committed(node, event.index, (id, index) => this.requests.committed(id, index));
    if (event.kind === 'role') {
      node.role = event.to;
      node.term = Math.max(node.term, event.term);
      if (event.to === 'leader') {
        this.checker.checkWinner(node, event.term);
        const election = { winner: node.id, term: event.term };
        for (const { raft, clock } of this.running)
          if (raft !== node.raft) checkLease(election, raft?.status, clock.read(this.time.nowMs));
      }
    }
    let shouldCrash = false;
    for (const watcher of this.watchers) shouldCrash = watcher.event(node, event) || shouldCrash;
    return shouldCrash;
  }

  #handleOutcome(node: Replica, outcome: RequestOutcome): void {
    const text = formatOutcome(outcome);
    this.traceLine(() => `n${node.id} answers: ${text}`);
    this.paths.add(text);
    node.pendingRequests.delete(outcome.id);
    this.#hooks?.onOutcome(node, outcome);
    this.requests.settle(node.id, outcome, (index) => this.checker.proposalAt(index));
  }

  /** Makes the pending writes durable, either at once or with a later sync. */
  #persist(node: Replica): void {
    const isInstant = node.sync.minMs + node.sync.spanMs === 0;
    if (!isInstant || node.isSyncing || node.isStuck || node.failsNextSync || node.isPaused)
      return this.sync(node);
    for (const report of this.#flush(node, node.disk.submittedSeq)) this.#step(node, report, true);
  }

  /** Completes a sync of all writes up to `seq`. */
  #finishSync(node: Replica, seq: number): void {
    node.isSyncing = false;
    if (node.isStuck) return;
    if (node.failsNextSync) {
      node.hasFailed = true;
      node.failsNextSync = false;
      node.disk.real?.failSync(node.disk.listPendingUpTo(seq));
      this.traceLine(() => `the disk of n${node.id} fails`);
      return this.#deliver(node, { kind: 'persistFailed' });
    }
    const reports = this.#flush(node, seq);
    this.sync(node);
    // A delayed report arrives with the next one, or alone after a while.
    const isLate = this.reportLateness > 0 && this.#random.chance(this.reportLateness);
    for (const report of reports)
      if (report.kind !== 'persisted' || !isLate) this.#deliver(node, report);
      else if (!node.isSyncing)
        this.enqueueInput(node, report, 1 + this.#random.ratio() * this.plan.raft.electionMs);
  }

  /**
   * Makes all writes up to `seq` durable, or schedules a retry if the disk is full. Returns the inputs that report the result to
   * the core.
   */
  #flush(node: Replica, seq: number): readonly Input[] {
    const { disk } = node;
    const wasDiskFull = node.isDiskFull;
    node.isDiskFull = disk.real?.write(disk.listPendingUpTo(seq)) === false;
    if (node.isDiskFull || wasDiskFull)
      this.#stability.resetDeadlines(node, node.clock.read(this.time.nowMs));
    if (node.isDiskFull) {
      node.isSyncing = true;
      this.#scheduleUnlessCrashed(node, this.plan.raft.electionMs / 4, () =>
        this.#finishSync(node, disk.submittedSeq),
      );
      return [{ kind: 'exhaustion', isExhausted: true }];
    }
    for (let write = disk.oldest; write !== undefined && write.seq <= seq; write = disk.oldest)
      this.#writeOldest(node);
    if (disk.real?.shouldTryRestart === true) compareLogs(node, disk.real.tryRestart());
    const persisted: Input = { kind: 'persisted', seq };
    return wasDiskFull ? [{ kind: 'exhaustion', isExhausted: false }, persisted] : [persisted];
  }

  #writeOldest(node: Replica): void {
    this.checker.persisted(node, node.disk.sync());
  }

  /** Applies the entries and snapshots whose writes are durable now. */
  #applyUpTo(node: Replica, seq: number): void {
    const { waiting, applied } = node;
    let done = 0;
    for (const { seq: needed, entries, snapshot } of waiting) {
      if (needed > seq) break;
      done += 1;
      if (snapshot !== undefined) this.checker.installed(node, snapshot);
      for (const entry of entries) this.checker.applied(node, entry);
      if (entries.length > 0) this.#hooks?.applied(node, entries);
    }
    if (done === 0) return;
    waiting.splice(0, done);
    if (node.applied === applied) return;
    node.core.step(node.clock.read(this.time.nowMs), { kind: 'applied', index: node.applied });
    if (node.applied - node.disk.snapshot.position.index >= this.plan.snapshotEntries)
      this.compact(node, this.plan.snapshotKeeps);
  }
}
