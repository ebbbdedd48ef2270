/**
 * Hands each step that a thread reports to the checker, to the router, which sets its timers and sends its messages,
 * and to the recorder. It also executes the user's faults and requests.
 */

import { NODE_ACTION_TEXTS } from '../../cluster/action-texts.ts';
import type { AlarmKind } from '../../dashboard/state/message-log.ts';
import { at, defined, unreachable } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { findLanguage, type Language } from '../languages.ts';
import { blameSnapshotIndex, explainRecursion } from '../load/code-error.ts';
import type { CodeError, NodeEvent, Stage } from '../protocol.ts';
import { seemsSnapshot } from '../search/trace.ts';
import { Breakpoints } from './breakpoints.ts';
import type { Tally } from './flood-meter.ts';
import { HealthWatch } from './health-watch.ts';
import { findLeader, LiveNode } from './live-node.ts';
import type { Step, Task } from './mailbox.ts';
import { inspectNode } from './node-details.ts';
import type { StepReport } from './node-runner.ts';
import type {
  Control,
  ControlResult,
  Inspection,
  LiveEvent,
  LiveView,
  MonitorConfig,
  MonitorInput,
  MonitorUpdate,
  NodeAction,
} from './protocol.ts';
import { Router } from './router.ts';
import { Scheduler } from './scheduler.ts';
import { StepChecker } from './step-checker.ts';
import { type Alarm, StepRecorder } from './step-recorder.ts';
import { describeException, describePlace, explainFlood, FLOOD_TEXT } from './step-text.ts';
import { Stepper } from './stepper.ts';
import type { LoadReport } from './thread.ts';
import { isOfLoad } from './traffic.ts';

/** Further events of a tick are left out, except for an alarm. Printed lines may use only half of this number. */
const EVENTS_PER_TICK_MAX = 100;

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
  /** Called when the user waits for the next output. */
  onResult(): void;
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
  readonly #stepper: Stepper;
  /** Each command and each election may add an entry to a correct log. */
  #entryCount = 0;
  readonly #optionalStages: readonly Stage[];
  #hasFaultyLinks = false;
  #exception: CodeError | undefined;
  #flood: CodeError | undefined;
  /** The nodes that have thrown, in the order of their latest exceptions. */
  #thrownNodes: readonly LiveNode[] = [];
  #alarmCount = 0;
  #inspectedId = 0;
  readonly #events: LiveEvent[] = [];
  readonly #results: ControlResult[] = [];
  /**
   * Finishes the steps that were under way at an alarm. They wait until the user goes on, or the logs on the screen
   * would contradict its text. It is undefined at all other times.
   */
  #heldSteps: (() => void)[] | undefined;

  /** Starts the nodes. */
  constructor(
    { path, pauseMode, nodeIds, seed, optionalStages, routine }: MonitorConfig & Omit<LoadReport, 'snapshot'>,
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
    this.#breakpoints = new Breakpoints(nodes);
    this.#healthWatch = new HealthWatch(nodes);
    const mailboxes = nodes.map(({ mailbox }) => mailbox);
    const scheduler = new Scheduler(mailboxes, (task) => this.#deliver(task), pauseMode === 'atStart');
    this.#scheduler = scheduler;
    this.#router = new Router(mailboxes, seed);
    this.#checker = new StepChecker(nodes, language, (node, text, tone) => this.#log(node, text, tone));
    this.#recorder = new StepRecorder(nodes, scheduler, language, routine);
    this.#stepper = new Stepper({ nodes, scheduler, recorder: this.#recorder, breakpoints: this.#breakpoints });
    for (const node of nodes) this.#start(node);
  }

  get haveAllStarted(): boolean {
    return this.#nodes.every(({ stepCount }) => stepCount > 0);
  }

  receive(input: MonitorInput): void {
    if (input.kind === 'control') return void this.#control(input.id, input.control);
    if (input.kind !== 'load') {
      this.#releaseHeldSteps();
      this.#stepper.noteMove();
    }
    if (input.kind === 'links') {
      this.#recorder.addAction(input.node, input.text);
      this.#healthWatch.forgetElections();
      this.#hasFaultyLinks = input.faultyLinks.length > 0;
      return this.#router.setLinks(input.faultyLinks);
    }

    const node = at(this.#nodes, input.node - 1);
    switch (input.kind) {
      case 'act':
        node.lastAction = node.lastAction.then(() => this.#act(input.action, node));
        return;
      case 'load':
      case 'command':
        if (input.kind === 'load' && !this.#takesLoad(node)) return;
        if (input.kind === 'command') this.#breakpoints.addWrite(input.command);
        this.#countEntry();
        return this.#submit(node, { kind: 'command', command: input.command });
      case 'snapshot':
        return this.#submit(node, this.#checker.offerSnapshot(node));
      case 'read':
        return this.#submit(node, this.#checker.beginRead(input.key));
      default:
        return unreachable(input);
    }
  }

  #takesLoad({ id }: LiveNode): boolean {
    return !this.#scheduler.isPaused && !this.#healthWatch.isOverloaded(id, this.#scheduler.nowMs);
  }

  #releaseHeldSteps(): void {
    const heldSteps = this.#heldSteps ?? [];
    this.#heldSteps = undefined;
    for (const finish of heldSteps) finish();
  }

  async #control(id: number, control: Control | Inspection): Promise<void> {
    if (control.kind === 'inspect') this.#inspectedId = control.node;
    else this.#releaseHeldSteps();
    if (control.kind === 'timeout') this.#healthWatch.forgetElections();
    const progress = { advanceCount: 0, isCutShort: false };
    try {
      const text = control.kind === 'inspect' ? '' : await this.#stepper.control(control, progress);
      this.#results.push({ id, text, isFailure: false, progress });
    } catch (error) {
      this.#results.push({ id, text: getErrorMessage(error), isFailure: true, progress });
    }
    this.#listener.onResult();
  }

  #submit(node: LiveNode, event: NodeEvent | undefined): void {
    if (event === undefined) return;
    const { nowMs, isPaused } = this.#scheduler;
    const task = { node: node.id, event, createdAtMs: nowMs, dueMs: nowMs };
    node.mailbox.add(task);
    if (isPaused) void this.#stepper.handleRequest(task).then(() => this.#listener.onResult());
    else this.#scheduler.pump();
  }

  async #act(action: NodeAction, node: LiveNode): Promise<void> {
    if (node.threadId === undefined && action !== 'restart') return;
    this.#log(node.id, NODE_ACTION_TEXTS[action], 'action');
    this.#recorder.addAction(node.id, NODE_ACTION_TEXTS[action]);
    this.#healthWatch.forgetElections();
    if (action === 'freeze' || action === 'thaw') {
      node.mailbox.status = action === 'freeze' ? 'frozen' : 'running';
      return this.#scheduler.pump();
    }

    node.mailbox.status = 'crashed';
    await this.#threads.stop(node.id);
    // The crash must not overtake a report that is held.
    this.#releaseHeldSteps();
    this.#takeDown(node);
    for (const { mailbox } of this.#nodes) mailbox.dropMessagesFrom(node.id);
    if (action === 'restart') this.#start(node);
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
    // Threads that start together report in any order. A pause takes them by their ids, so that it can be repeated.
    const task = node.mailbox.current;
    const isOrdered = this.#scheduler.isPaused && isStarting(node);
    const earlierNode = isOrdered ? this.#nodes.slice(0, node.id - 1).find(isStarting) : undefined;
    if (earlierNode !== undefined) {
      void earlierNode.mailbox
        .waitForStep()
        .then(() => node.mailbox.current === task && this.#takeReport(node, report));
      return;
    }

    // Nothing is shown before all nodes have started, so the user could never release a first step.
    if (this.#heldSteps === undefined || node.stepCount === 0) this.#finishStep(node, report);
    else this.#heldSteps.push(() => this.#finishStep(node, report));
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
    if (error !== undefined) return this.#finishFailedStep(node, unchecked, error);

    const oldViolation = this.#checker.violation;
    this.#checker.check(node, task.event.kind === 'start', report);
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
    this.#healthWatch.observe(step, this.#hasFaultyLinks);
    if (flood !== undefined) this.#reportFlood(node, flood);
    if (violation !== undefined) this.#raiseAlarm('violation');
    node.mailbox.finish(step);
    this.#scheduler.pump();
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
  }

  #concernsSnapshot(node: LiveNode, { event, type = '' }: Task): boolean {
    if (event.kind !== 'message') return event.kind === 'start' ? node.hadSnapshotAtWrite : event.kind === 'snapshot';
    const { snapshot } = at(this.#nodes, event.from - 1).state;
    return snapshot !== undefined && seemsSnapshot({ type, json: event.json });
  }

  #raiseAlarm(kind: AlarmKind): void {
    this.#alarmCount += 1;
    if (!this.#pausesAtAlarm) return;
    if (!this.#scheduler.isPaused) this.#heldSteps = [];
    this.#stepper.stopAt(kind);
  }

  #log(node: number, text: string, tone: LiveEvent['tone']): void {
    const hasRoom = this.#events.length < EVENTS_PER_TICK_MAX / (tone === 'muted' ? 2 : 1);
    if (hasRoom || tone === 'bad') this.#events.push({ node, text, tone });
  }

  /** Returns the present state, and all that has happened since the previous call. */
  takeUpdate(): MonitorUpdate {
    const { nowMs: atMs, isPaused } = this.#scheduler;
    const inspectedNode = this.#nodes[this.#inspectedId - 1];
    const view: LiveView = {
      atMs,
      isPaused,
      nodes: this.#nodes.map((node) => node.toView(isPaused ? atMs : undefined)),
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
