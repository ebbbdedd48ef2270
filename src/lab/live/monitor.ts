/**
 * Hands each step that a thread reports to the checker, to the router, which sets its timers and sends its messages,
 * and to the recorder. It also executes the user's faults and requests.
 */

import { NODE_ACTION_TEXTS } from '../../cluster/action-texts.ts';
import { at, defined, unreachable } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { findLanguage } from '../languages.ts';
import type { CodeError, NodeEvent, Stage } from '../protocol.ts';
import { Breakpoints } from './breakpoints.ts';
import { findLeader, LiveNode } from './live-node.ts';
import type { Step, Task } from './mailbox.ts';
import type {
  Control,
  ControlResult,
  LiveEvent,
  LiveView,
  MonitorConfig,
  MonitorInput,
  MonitorOutput,
  NodeAction,
} from './protocol.ts';
import { NODE_IDS } from './protocol.ts';
import { Router } from './router.ts';
import { Scheduler } from './scheduler.ts';
import { StepChecker } from './step-checker.ts';
import { StepRecorder } from './step-recorder.ts';
import { Stepper } from './stepper.ts';
import type { LoadReport, StepReport } from './thread.ts';
import { isOfLoad } from './traffic.ts';

/** Further events of a tick are left out, except for a violation. Printed lines may use only half of this number. */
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
  readonly #nodes = NODE_IDS.map((id) => new LiveNode(id));
  readonly #threads: Threads;
  readonly #listener: MonitorListener;
  readonly #pausesAtViolation: boolean;
  readonly #scheduler: Scheduler;
  readonly #router: Router;
  readonly #checker: StepChecker;
  readonly #recorder: StepRecorder;
  readonly #breakpoints = new Breakpoints(this.#nodes);
  readonly #stepper: Stepper;
  /** Each command and each election may add an entry to a correct log. */
  #entryCount = 0;
  #optionalStages: readonly Stage[] = [];
  readonly #events: LiveEvent[] = [];
  readonly #results: ControlResult[] = [];
  /**
   * Finishes the steps that were under way at a violation. They wait until the user goes on, or the logs on the screen
   * would contradict the violation's text. It is undefined at all other times.
   */
  #heldSteps: (() => void)[] | undefined;

  constructor({ path, pauseMode }: MonitorConfig, threads: Threads, listener: MonitorListener) {
    this.#threads = threads;
    this.#listener = listener;
    this.#pausesAtViolation = pauseMode !== 'never';

    const nodes = this.#nodes;
    const language = findLanguage(path);
    const mailboxes = nodes.map(({ mailbox }) => mailbox);
    const scheduler = new Scheduler(mailboxes, (task) => this.#deliver(task), pauseMode === 'atStart');
    this.#scheduler = scheduler;
    this.#router = new Router(mailboxes);
    this.#checker = new StepChecker(nodes, language, (node, text, tone) => this.#log(node, text, tone));
    this.#recorder = new StepRecorder(nodes, scheduler, language);
    this.#stepper = new Stepper({ nodes, scheduler, recorder: this.#recorder, breakpoints: this.#breakpoints });
  }

  get haveAllStarted(): boolean {
    return this.#nodes.every(({ stepCount }) => stepCount > 0);
  }

  start({ optionalStages }: Omit<LoadReport, 'snapshot'>): void {
    this.#optionalStages = optionalStages;
    for (const node of this.#nodes) this.#start(node);
  }

  receive(input: MonitorInput): void {
    if (input.kind !== 'load') this.#releaseHeldSteps();
    if (input.kind === 'control') return void this.#control(input.id, input.control);
    if (input.kind === 'links') {
      this.#recorder.addAction(input.node, input.text);
      return this.#router.setLinks(input.faultyLinks);
    }

    const node = at(this.#nodes, input.node - 1);
    switch (input.kind) {
      case 'act':
        node.lastAction = node.lastAction.then(() => this.#act(input.action, node));
        return;
      case 'load':
      case 'command':
        if (input.kind === 'load' && this.#scheduler.isPaused) return;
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

  #releaseHeldSteps(): void {
    const heldSteps = this.#heldSteps ?? [];
    this.#heldSteps = undefined;
    for (const finish of heldSteps) finish();
  }

  async #control(id: number, control: Control): Promise<void> {
    try {
      this.#results.push({ id, text: await this.#stepper.control(control), isFailure: false });
    } catch (error) {
      this.#results.push({ id, text: getErrorMessage(error), isFailure: true });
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
    if (action === 'freeze' || action === 'thaw') {
      node.mailbox.status = action === 'freeze' ? 'frozen' : 'running';
      return this.#scheduler.pump();
    }

    node.mailbox.status = 'crashed';
    await this.#threads.stop(node.id);
    // The crash must not overtake a report that is held.
    this.#releaseHeldSteps();
    node.threadId = undefined;
    for (const { event } of node.mailbox.inbox) this.#recordLostRequest(node.id, event, 'has crashed');
    node.mailbox.clear();
    for (const { mailbox } of this.#nodes) mailbox.dropMessagesFrom(node.id);
    if (action === 'restart') this.#start(node);
  }

  #start(node: LiveNode): void {
    const { id, mailbox } = node;
    node.hasStarted = false;
    node.threadId = this.#threads.start(id, (report) => {
      if (this.#heldSteps === undefined) this.#finishStep(node, report);
      else this.#heldSteps.push(() => this.#finishStep(node, report));
    });

    // A thread makes its own first event, from the file that it has persisted.
    const { nowMs } = this.#scheduler;
    const event = { kind: 'start', peers: [], savedState: undefined } as const;
    mailbox.status = 'running';
    mailbox.current = { node: id, event, createdAtMs: nowMs, dueMs: nowMs };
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
    const { state: before } = node;
    const oldViolation = this.#checker.violation;
    this.#checker.check(node, task.event.kind === 'start', report);
    node.hasStarted = true;
    node.stepCount += 1;
    if (node.state.role === 'leader' && before.role !== 'leader') this.#countEntry();

    const step: Step = { task, atMs: this.#scheduler.nowMs, before, after: node.state, effects: report.effects };
    const routed = this.#router.route(step, this.#entryCount);
    if ('error' in routed) return this.#listener.onFailure(routed.error);

    const violation = oldViolation === undefined ? this.#checker.violation : undefined;
    this.#recorder.addStep(step, routed.tasks, violation?.property);
    this.#breakpoints.observe(step);
    if (violation !== undefined && this.#pausesAtViolation) {
      if (!this.#scheduler.isPaused) this.#heldSteps = [];
      this.#stepper.stopAtViolation();
    }
    node.mailbox.finish(step);
    this.#scheduler.pump();
  }

  #log(node: number, text: string, tone: LiveEvent['tone']): void {
    const hasRoom = this.#events.length < EVENTS_PER_TICK_MAX / (tone === 'muted' ? 2 : 1);
    if (hasRoom || tone === 'bad') this.#events.push({ node, text, tone });
  }

  /** Returns the present state, and all that has happened since the previous call. */
  takeOutput(): Omit<MonitorOutput, 'failure'> {
    const { nowMs: atMs, isPaused } = this.#scheduler;
    const view: LiveView = {
      atMs,
      isPaused,
      nodes: this.#nodes.map((node) => node.toView(isPaused ? atMs : undefined)),
      leader: findLeader(this.#nodes),
      stepCount: this.#nodes.reduce((sum, { stepCount }) => sum + stepCount, 0),
      committedCount: this.#checker.committedCount,
      optionalStages: this.#optionalStages,
      violation: this.#checker.violation,
    };
    return {
      view,
      events: this.#events.splice(0),
      traffic: this.#recorder.takeUpdate(),
      results: this.#results.splice(0),
    };
  }
}

function isRequest({ kind }: NodeEvent): boolean {
  return kind === 'command' || kind === 'read';
}
