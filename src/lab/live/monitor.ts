/**
 * Hands each step that a thread reports to the checker, to the router, which sets its timers and sends its messages,
 * and to the recorder. It also starts and ends the threads, and answers the controls of its parent.
 */

import { NODE_ACTION_TEXTS } from '../../cluster/action-texts.ts';
import { NetworkFaults } from '../../cluster/network-faults.ts';
import type { EventLine } from '../../dashboard/state/dashboard-state.ts';
import type { AlarmKind } from '../../dashboard/state/message-log.ts';
import { at, defined, unreachable } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { findLanguage, type Language } from '../languages.ts';
import { blameSnapshotIndex, explainRecursion } from '../load/code-error.ts';
import type { CodeError, NodeEvent, Stage } from '../protocol.ts';
import { seemsSnapshot } from '../search/trace.ts';
import { Breakpoints } from './breakpoints.ts';
import { LiveCommands } from './commands.ts';
import type { Tally } from './flood-meter.ts';
import { HealthWatch } from './health-watch.ts';
import { findLeader, LiveNode } from './live-node.ts';
import type { Step, Task } from './mailbox.ts';
import { inspectNode } from './node-details.ts';
import type { StepReport } from './node-runner.ts';
import type {
  Control,
  ControlResult,
  LiveView,
  MonitorConfig,
  MonitorInput,
  MonitorUpdate,
  NodeAction,
} from './protocol.ts';
import { Router } from './router.ts';
import { Scheduler } from './scheduler.ts';
import { Sequencer } from './sequencer.ts';
import { StepChecker } from './step-checker.ts';
import { type Alarm, StepRecorder } from './step-recorder.ts';
import { describeException, describePlace, explainFlood, FLOOD_TEXT } from './step-text.ts';
import type { LoadReport } from './thread.ts';
import { isOfLoad } from './traffic.ts';

/** Further events of a tick are left out, except for an alarm. Printed lines may use only half of this number. */
const EVENTS_PER_TICK_MAX = 100;
/** The parent counts writes and events by its views, so a run at full speed has one this often, in its own time. */
const VIEW_GAP_MS_MAX = 250;

const STATUS_AFTER = { crash: 'crashed', restart: 'crashed', freeze: 'frozen', thaw: 'running' } as const;

/** Runs the student's nodes, each of which reports one step for its start, and one for each event. */
export interface Threads {
  /** Returns the id of the new thread. */
  start(node: number, onStep: (report: StepReport) => void): number;
  post(node: number, event: NodeEvent): void;
  /** Resolves when all reports of the thread have arrived. */
  stop(node: number): Promise<void>;
  /** Raises the limits on a step, because a correct log may now have this many entries. */
  setEntryCount(count: number): void;
}

interface MonitorListener {
  /** Called for each result, and for each change of a fault, a role or a term, by which the parent times outcomes. */
  onNews(): void;
  onFailure(error: CodeError): void;
}

export class Monitor {
  readonly #nodes: readonly LiveNode[];
  readonly #language: Language | undefined;
  readonly #threads: Threads;
  readonly #listener: MonitorListener;
  readonly #pausesAtAlarm: boolean;
  readonly #scheduler: Scheduler;
  readonly #router: Router;
  readonly #checker: StepChecker;
  readonly #recorder: StepRecorder;
  readonly #breakpoints: Breakpoints;
  readonly #healthWatch: HealthWatch;
  readonly #network: NetworkFaults;
  readonly #commands: LiveCommands;
  readonly #sequencer: Sequencer;
  /** Each command and each election may add an entry to a correct log. */
  #entryCount = 0;
  readonly #optionalStages: readonly Stage[];
  #hasWarnedOfEmptyLog = false;
  #lastViewMs = 0;
  #exception: CodeError | undefined;
  #flood: CodeError | undefined;
  /** The nodes that have thrown, in the order of their latest exceptions. */
  #thrownNodes: readonly LiveNode[] = [];
  #alarmCount = 0;
  #inspectedId = 0;
  readonly #events: EventLine[] = [];
  readonly #results: ControlResult[] = [];

  /** Starts the nodes. */
  constructor(
    { path, pauseMode, nodeIds, seed, isHeld, optionalStages, routine }: MonitorConfig & Omit<LoadReport, 'snapshot'>,
    threads: Threads,
    listener: MonitorListener,
  ) {
    this.#threads = threads;
    this.#listener = listener;
    this.#pausesAtAlarm = pauseMode !== 'never';
    this.#optionalStages = optionalStages;

    const nodes = nodeIds.map((id) => new LiveNode(id, nodeIds));
    const language = findLanguage(path);
    this.#nodes = nodes;
    this.#language = language;
    const mailboxes = nodes.map(({ mailbox }) => mailbox);
    const scheduler = (this.#scheduler = new Scheduler(mailboxes, (task) => this.#deliver(task)));
    const recorder = (this.#recorder = new StepRecorder(nodes, scheduler, language, routine));
    const checker = (this.#checker = new StepChecker(nodes, language, (...event) => this.#log(...event)));
    const breakpoints = (this.#breakpoints = new Breakpoints(nodes));
    const healthWatch = (this.#healthWatch = new HealthWatch(nodes));
    this.#router = new Router(mailboxes, seed);
    const network = (this.#network = new NetworkFaults((node, _, text) => {
      this.#addAction(node, text);
      this.#router.setLinks(this.#network.faultyLinks);
    }));
    for (const id of nodeIds) network.add(id);

    const parts = { nodes, scheduler, recorder, checker, breakpoints, healthWatch, network, optionalStages, language };
    const commands = (this.#commands = new LiveCommands({
      ...parts,
      act: (action, targets) => this.#act(action, targets),
      onCommand: () => this.#countEntry(),
    }));
    const canRest = (quietSinceMs: number): boolean =>
      this.#pausesAtAlarm &&
      commands.loadRate === 0 &&
      healthWatch.isSettled(network.faultyLinks, quietSinceMs, scheduler.nowMs);
    for (const node of nodes) this.#start(node);
    this.#sequencer = new Sequencer({ ...parts, commands, canRest }, pauseMode === 'atStart', isHeld);
  }

  get haveAllStarted(): boolean {
    return this.#nodes.every(({ stepCount }) => stepCount > 0);
  }

  async receive({ id, control }: MonitorInput): Promise<void> {
    try {
      this.#results.push({ id, text: '', isFailure: false, ...(await this.#control(control)) });
    } catch (error) {
      this.#results.push({ id, text: getErrorMessage(error), isFailure: true });
    }
    this.#listener.onNews();
  }

  async #control(control: Control): Promise<Partial<ControlResult> | void> {
    switch (control.kind) {
      case 'make':
        return { text: await this.#sequencer.make(control.move) };
      case 'hold':
        return { recording: await this.#sequencer.hold() };
      case 'settle':
      case 'release':
        return await this.#sequencer[control.kind]();
      case 'advance':
        return await this.#sequencer.advance(control.span);
      case 'inspect':
        return void (this.#inspectedId = control.node);
      default:
        return unreachable(control);
    }
  }

  #addAction(node: number, text: string): void {
    this.#log(node, text, 'action');
    this.#recorder.addAction(node, text);
    this.#healthWatch.noteAction();
    this.#listener.onNews();
  }

  async #act(action: NodeAction, nodes: readonly LiveNode[]): Promise<void> {
    for (const { id, mailbox } of nodes) {
      mailbox.status = STATUS_AFTER[action];
      this.#addAction(id, NODE_ACTION_TEXTS[action]);
    }
    if (action === 'freeze' || action === 'thaw') return;

    await Promise.all(nodes.map(({ id }) => this.#threads.stop(id)));
    for (const node of nodes) {
      this.#takeDown(node);
      for (const { mailbox } of this.#nodes) mailbox.dropMessagesFrom(node.id);
      if (action === 'restart') this.#start(node);
    }
    await this.#scheduler.settle();
  }

  #takeDown(node: LiveNode): void {
    node.threadId = undefined;
    node.mailbox.status = 'crashed';
    for (const { event } of node.mailbox.inbox) this.#recordLostRequest(node.id, event, 'has crashed');
    node.mailbox.clear();
  }

  #start(node: LiveNode): void {
    const { id, mailbox } = node;
    node.hasStarted = false;
    node.exception = undefined;
    node.threadId = this.#threads.start(id, (report) => this.#takeReport(node, report));

    // A thread makes its own first event, from the file that it has persisted.
    const { nowMs } = this.#scheduler;
    const event = { kind: 'start', peers: [], savedState: undefined } as const;
    mailbox.status = 'running';
    mailbox.current = { node: id, event, createdAtMs: nowMs, dueMs: nowMs };
  }

  #takeReport(node: LiveNode, report: StepReport): void {
    // Threads that start together report in any order. They are taken by their ids, so that the run can be repeated.
    const earlierNode = isStarting(node) ? this.#nodes.slice(0, node.id - 1).find(isStarting) : undefined;
    if (earlierNode === undefined) this.#finishStep(node, report);
    else void earlierNode.mailbox.waitForStep().then(() => this.#takeReport(node, report));
  }

  #countEntry(): void {
    this.#entryCount += 1;
    this.#threads.setEntryCount(this.#entryCount);
  }

  /** Hands an event to its thread, or returns false if the event is lost. */
  #deliver(task: Task): boolean {
    const { event } = task;
    const { id, state } = at(this.#nodes, task.node - 1);
    if (event.kind === 'message' && this.#router.isBlocked(event.from, id)) {
      this.#recorder.addLoss(task);
      return false;
    }
    if (isRequest(event) && state.role !== 'leader') {
      this.#recordLostRequest(id, event, 'no longer leads');
      return false;
    }
    this.#threads.post(id, event);
    return true;
  }

  #recordLostRequest(id: number, event: NodeEvent, reason: string): void {
    if (isRequest(event) && !isOfLoad(event)) this.#recorder.addAction(id, `${reason}, so the ${event.kind} is lost`);
  }

  #finishStep(node: LiveNode, report: StepReport): void {
    const task = defined(node.mailbox.current, 'the event of a step');
    const { state: before, memory: memoryBefore } = node;
    const { effects, error, fieldsJson = memoryBefore.fieldsJson, savedJson = memoryBefore.savedJson } = report;
    node.memory = { fieldsJson, savedJson };
    const atMs = this.#scheduler.nowMs;
    const unchecked = { task, atMs, before, after: before, memoryBefore, memoryAfter: node.memory, effects };
    if (error !== undefined) return this.#finishFailedStep(node, { ...unchecked, hasThrown: true }, error);

    const oldViolation = this.#checker.violation;
    const isStart = task.event.kind === 'start';
    this.#checker.check(node, isStart, report);
    if (report.savedJson !== undefined) node.hadSnapshotAtWrite = node.state.snapshot !== undefined;
    node.hasStarted = true;
    node.stepCount += 1;
    if (node.state.role === 'leader' && before.role !== 'leader') this.#countEntry();

    const step: Step = { ...unchecked, after: node.state };
    const routed = this.#router.route(step, this.#entryCount);
    if ('error' in routed) return this.#listener.onFailure(routed.error);

    const violation = oldViolation === undefined ? this.#checker.violation : undefined;
    const { tasks, flood } = routed;
    let alarm: Alarm | undefined = flood && { kind: 'flood', lines: [FLOOD_TEXT], flood };
    if (violation !== undefined) alarm = { kind: 'violation', lines: [`violates "${violation.property}"`] };
    this.#recorder.addStep(step, tasks, alarm);
    this.#breakpoints.observe(step);
    this.#healthWatch.observe(step, this.#network.faultyLinks.length > 0);
    if (!this.#hasWarnedOfEmptyLog && this.#healthWatch.ignoresCommands(step)) {
      this.#hasWarnedOfEmptyLog = true;
      this.#log(node.id, 'got a command, but its log is still empty (stage 2)', 'warning');
    }
    if (flood !== undefined) this.#reportFlood(node, flood);
    if (violation !== undefined) this.#raiseAlarm('violation');
    node.mailbox.finish(step);
    const hasChanged = isStart || node.state.role !== before.role || node.state.currentTerm !== before.currentTerm;
    if (hasChanged || atMs - this.#lastViewMs >= VIEW_GAP_MS_MAX) this.#listener.onNews();
  }

  #reportFlood({ id }: LiveNode, flood: readonly Tally[]): void {
    const error = explainFlood(id, this.#recorder.drawFlood(flood));
    if (!this.#pausesAtAlarm) return this.#listener.onFailure(error);
    this.#flood ??= error;
    this.#log(id, FLOOD_TEXT, 'bad');
    this.#raiseAlarm('flood');
  }

  /** An exception crashes its node, as it would a process. The step's messages never leave, but its writes stay. */
  #finishFailedStep(node: LiveNode, step: Step, stepError: CodeError): void {
    const { remedy = '' } = this.#concernsSnapshot(node, step.task) ? blameSnapshotIndex(stepError) : stepError;
    const error = { ...stepError, remedy: `${describePlace(step.task)} ${remedy}`.trimEnd() };
    for (const effect of step.effects) if (effect.kind === 'print') this.#log(node.id, effect.text, 'muted');
    if (!this.#pausesAtAlarm || node.stepCount === 0 || !isException(error)) return this.#listener.onFailure(error);

    const [message = '', ...place] = describeException(error);
    this.#exception ??= error;
    node.exception = error;
    this.#thrownNodes = [...this.#thrownNodes.filter((each) => each !== node), node];
    this.#log(node.id, `throws ${message}`, 'bad');
    node.mailbox.finish(step);
    this.#takeDown(node);
    this.#recorder.addStep(step, [], { kind: 'exception', lines: [`throws ${message}`, ...place] });
    this.#raiseAlarm('exception');
    this.#listener.onNews();
  }

  #concernsSnapshot(node: LiveNode, { event, type = '' }: Task): boolean {
    if (event.kind !== 'message') return event.kind === 'start' ? node.hadSnapshotAtWrite : event.kind === 'snapshot';
    const { snapshot } = at(this.#nodes, event.from - 1).state;
    return snapshot !== undefined && seemsSnapshot({ type, json: event.json });
  }

  #raiseAlarm(kind: AlarmKind): void {
    this.#alarmCount += 1;
    if (this.#pausesAtAlarm) void this.#sequencer.stopAt(kind);
  }

  #log(node: number, text: string, tone: EventLine['tone']): void {
    const hasRoom = this.#events.length < EVENTS_PER_TICK_MAX / (tone === 'muted' ? 2 : 1);
    if (hasRoom || tone === 'bad') this.#events.push({ atMs: this.#scheduler.nowMs, node, text, tone });
  }

  /** Returns the present state, and all that has happened since the previous call. */
  takeUpdate(): MonitorUpdate {
    const { nowMs: atMs, isPaused } = this.#scheduler;
    const inspectedNode = this.#nodes[this.#inspectedId - 1];
    const network = this.#network;
    this.#lastViewMs = atMs;
    const view: LiveView = {
      atMs,
      isPaused,
      isResting: this.#sequencer.isResting,
      lowSpeed: this.#sequencer.pacer.lowSpeed,
      loadRate: this.#commands.loadRate,
      faultyLinks: network.faultyLinks,
      nodes: this.#nodes.map((node) => ({
        ...node.toView(isPaused ? atMs : undefined),
        isIsolated: network.isIsolated(node.id),
        group: network.getGroupName(node.id),
      })),
      leader: findLeader(this.#nodes),
      stepCount: this.#nodes.reduce((sum, { stepCount }) => sum + stepCount, 0),
      committedCount: this.#checker.committedCount,
      optionalStages: this.#optionalStages,
      violation: this.#checker.violation,
      exception: this.#exception,
      flood: this.#flood,
      lastThrownId: this.#thrownNodes.findLast(({ exception }) => exception !== undefined)?.id ?? 0,
      alarmCount: this.#alarmCount,
      ...this.#healthWatch.read(atMs, isPaused),
      inspectedNode: inspectedNode && inspectNode(inspectedNode, atMs, this.#language),
    };
    return {
      view,
      events: this.#events.splice(0),
      traffic: this.#recorder.takeUpdate(),
      results: this.#results.splice(0),
    };
  }
}

/** A breach of a convention and an overflow of the stack are thrown too. Any other limit of a step ends the run. */
function isException({ kind, message }: CodeError): boolean {
  return kind === 'exception' || kind === 'convention' || message === explainRecursion([]).message;
}

function isStarting({ mailbox }: LiveNode): boolean {
  return mailbox.current?.event.kind === 'start';
}

function isRequest({ kind }: NodeEvent): boolean {
  return kind === 'command' || kind === 'read';
}
