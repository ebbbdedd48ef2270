/** Records the steps that the diagram shows, and counts the others. Only the steps that are shown get worded. */

import type { ArrowRow } from '../../dashboard/state/message-rows.ts';
import type { Language } from '../languages.ts';
import type { Property } from '../search/safety.ts';
import type { LiveNode } from './live-node.ts';
import { compareTasks, type Step, type Task } from './mailbox.ts';
import { type Arrow, RECORDS_MAX, type StepRecord, type TrafficUpdate } from './protocol.ts';
import type { Scheduler } from './scheduler.ts';
import { createNote, describeCause, describeMessage, describeStep, formatName } from './step-text.ts';
import { TrafficClassifier, WEIGHT } from './traffic.ts';

/** This many of the steps that were only counted are kept, because one of them may turn out to cause a violation. */
const COUNTED_STEPS_MAX = 40;
/** At most this many messages are drawn as waiting, and as lost in one step. */
const ARROWS_MAX = 40;

/** The step that has set a timer, or sent a message. */
interface Origin {
  readonly id: number;
  readonly cause: string;
  /** The number of messages that its node had handled by then. */
  readonly receivedCount: number;
}

interface NumberedStep extends Pick<StepRecord, 'id' | 'causeId' | 'epoch'> {
  readonly step: Step;
  readonly messages: readonly Task[];
}

export class StepRecorder {
  /** The number of records so far. */
  recordCount = 0;
  /** The nodes that have a record in this epoch, and have sent nothing since. */
  readonly silentNodes: Set<number> = new Set();
  readonly #nodes: readonly LiveNode[];
  readonly #clock: Pick<Scheduler, 'nowMs' | 'isPaused'>;
  readonly #language: Language | undefined;
  readonly #classifier: TrafficClassifier;
  readonly #origins = new WeakMap<Task, Origin>();
  readonly #arrows = new WeakMap<Task, Arrow>();
  readonly #receivedCounts = new Map<number, number>();
  readonly #newRecords: StepRecord[] = [];
  readonly #countedSteps: NumberedStep[] = [];
  #lastId = 0;
  #epoch = 0;
  #heartbeatCount = 0;
  #loadCount = 0;
  #loadRow: ArrowRow | undefined;

  constructor(
    nodes: readonly LiveNode[],
    clock: Pick<Scheduler, 'nowMs' | 'isPaused'>,
    language: Language | undefined,
  ) {
    this.#nodes = nodes;
    this.#clock = clock;
    this.#language = language;
    this.#classifier = new TrafficClassifier(nodes);
  }

  beginEpoch(): void {
    this.#epoch += 1;
    this.silentNodes.clear();
  }

  addAction(node: number, text: string): void {
    this.beginEpoch();
    this.#classifier.forgetMessages();
    this.#addRecord({ ...this.#createRecord(node), notes: [createNote(text, 'action')] });
  }

  /** Adds a message whose link was cut while it was on its way. */
  addLoss(message: Task): void {
    if (this.isShown(message)) this.#addRecord({ ...this.#createRecord(0), lost: [this.#describeMessage(message)] });
  }

  /**
   * @param tasks the timers and messages of the step
   * @param violation the property that the step has violated, if any
   */
  addStep(step: Step, tasks: readonly Task[], violation: Property | undefined): void {
    const { task } = step;
    const isMessage = task.event.kind === 'message';
    const receivedCount = (this.#receivedCounts.get(task.node) ?? 0) + (isMessage ? 1 : 0);
    this.#receivedCounts.set(task.node, receivedCount);

    const origin = { id: ++this.#lastId, cause: describeCause(task), receivedCount };
    for (const each of tasks) this.#origins.set(each, origin);
    const messages = tasks.filter(({ event }) => event.kind === 'message');
    const weight = this.#classifier.classify(step, messages);
    const causeId = isMessage ? this.#origins.get(task)?.id : undefined;
    const numberedStep = { id: origin.id, causeId, epoch: this.#epoch, step, messages };

    if (violation !== undefined) {
      this.#addViolation(numberedStep, violation);
    } else if (this.#isWorthShowing(weight)) {
      this.#addRecord(this.#describe(numberedStep));
      this.silentNodes.add(task.node);
    } else {
      this.#count(numberedStep, weight);
    }
    if (messages.length > 0) this.silentNodes.delete(task.node);
  }

  /** Whether a task is a message that gets a row, and in a pause costs a step. */
  isShown(task: Task): boolean {
    return this.#isWorthShowing(this.#classifier.getClass(task).weight);
  }

  /** Lists the messages that wait for a step, in their order. A step delivers nothing to a node that does not run. */
  listWaiting(): readonly Task[] {
    const tasks = this.#nodes.flatMap(({ mailbox }) => (mailbox.status === 'running' ? mailbox.inbox : []));
    return tasks.filter((task) => this.isShown(task)).toSorted(compareTasks);
  }

  takeUpdate(): TrafficUpdate {
    const waiting = this.#clock.isPaused ? this.listWaiting().slice(0, ARROWS_MAX) : [];
    return {
      newRecords: this.#newRecords.splice(0),
      epoch: this.#epoch,
      waiting: waiting.map((task) => this.#describeMessage(task)),
      loadRow: this.#loadRow,
      heartbeatCount: this.#heartbeatCount,
      loadCount: this.#loadCount,
    };
  }

  /** A pause adds no load, so what is left of it can be stepped through like any other write. */
  #isWorthShowing(weight: number): boolean {
    return weight >= (this.#clock.isPaused ? WEIGHT.load : WEIGHT.news);
  }

  #count(numberedStep: NumberedStep, weight: number): void {
    if (this.#countedSteps.push(numberedStep) > COUNTED_STEPS_MAX) this.#countedSteps.shift();
    const { task, atMs, after } = numberedStep.step;
    if (task.event.kind === 'message' && weight === WEIGHT.load) this.#loadCount += 1;
    else if (task.event.kind === 'message') this.#heartbeatCount += 1;

    const messages = numberedStep.messages.filter(({ dueMs }) => dueMs !== Infinity);
    const receivers = messages.map(({ node }) => node).filter((id) => this.#nodes[id - 1]?.status === 'running');
    if (weight !== WEIGHT.load || after.role !== 'leader' || receivers.length === 0) return;
    const name = formatName(messages[0]?.type ?? '');
    const text = { name, isReply: false, text: `of the load, up to entry ${after.log.length}`, tone: 'muted' } as const;
    const countByPeer = new Map(receivers.map((id) => [id, 1]));
    this.#loadRow = { kind: 'arrows', atMs, caller: task.node, countByPeer, lostPeers: [], ...text };
  }

  /** The steps that have led to a violation get their rows now, even if they had looked like routine. */
  #addViolation(numberedStep: NumberedStep, property: Property): void {
    let { causeId } = numberedStep;
    for (const countedStep of this.#countedSteps.toReversed()) {
      if (countedStep.id !== causeId) continue;
      this.#addRecord(this.#describe(countedStep));
      causeId = countedStep.causeId;
    }
    const record = this.#describe(numberedStep);
    const notes = [...record.notes, createNote(`violates "${property}"`, 'bad')];
    this.#addRecord({ ...record, notes, isViolation: true });
  }

  #describe({ step, messages, ...ids }: NumberedStep): StepRecord {
    const { task, atMs } = step;
    const origin = this.#origins.get(task);
    const receivedCount = this.#receivedCounts.get(task.node) ?? 0;
    const timerOrigin = origin && { cause: origin.cause, messageCount: receivedCount - origin.receivedCount };
    const lost = messages.filter(({ dueMs }) => dueMs === Infinity).slice(0, ARROWS_MAX);
    return {
      ...ids,
      atMs,
      node: task.node,
      received: task.event.kind === 'message' ? this.#describeMessage(task) : undefined,
      notes: describeStep(step, timerOrigin, this.#language),
      lost: lost.map((message) => this.#describeMessage(message)),
    };
  }

  #describeMessage(task: Task): Arrow {
    return this.#arrows.getOrInsertComputed(task, () => describeMessage(task, this.#classifier.getClass(task).isReply));
  }

  #createRecord(node: number): StepRecord {
    return { id: ++this.#lastId, epoch: this.#epoch, atMs: this.#clock.nowMs, node, notes: [], lost: [] };
  }

  #addRecord(record: StepRecord): void {
    this.recordCount += 1;
    if (this.#newRecords.push(record) > RECORDS_MAX) this.#newRecords.shift();
  }
}
