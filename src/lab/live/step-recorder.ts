/** Records the steps that the diagram shows, and counts the others. Only the steps that are shown get worded. */

import type { AlarmKind } from '../../dashboard/state/message-log.ts';
import type { ArrowRow } from '../../dashboard/state/message-rows.ts';
import { at } from '../../lib/assert.ts';
import type { Language } from '../languages.ts';
import type { Tally } from './flood-meter.ts';
import type { LiveNode } from './live-node.ts';
import { compareTasks, getSender, type Step, type Task } from './mailbox.ts';
import { type Arrow, RECORDS_MAX, type StepRecord, type TrafficUpdate } from './protocol.ts';
import { RepeatCounter, type Series } from './repeats.ts';
import type { Routine } from './routine.ts';
import type { Scheduler } from './scheduler.ts';
import { createNote, describeCause, describeMessage, describeStep, formatName } from './step-text.ts';
import { TrafficClassifier, WEIGHT } from './traffic.ts';

/** This many of the steps that were only counted are kept, because one of them may turn out to cause an alarm. */
const COUNTED_STEPS_MAX = 40;
/** At most this many messages are drawn as waiting from one sender, and as lost in one step. */
const ARROWS_MAX = 20;
/** This is enough for a different request to each peer, and a different reply. */
const FLOOD_ROWS_MAX = 8;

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

export interface Alarm {
  readonly kind: AlarmKind;
  readonly lines: readonly string[];
  readonly flood?: readonly Tally[];
}

export class StepRecorder {
  /** The number of records so far. */
  recordCount = 0;
  lastRecordMs = 0;
  /** Whether the cluster is running, freely or until a condition. */
  isInRun = false;
  /** The nodes that have a record in this epoch, and have sent nothing since. */
  readonly silentNodes: Set<number> = new Set();
  readonly #nodes: readonly LiveNode[];
  readonly #clock: Pick<Scheduler, 'nowMs' | 'isPaused'>;
  readonly #language: Language | undefined;
  readonly #routine: Routine;
  readonly #classifier: TrafficClassifier;
  readonly #repeats: RepeatCounter;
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
    routine: Routine,
  ) {
    this.#nodes = nodes;
    this.#clock = clock;
    this.#language = language;
    this.#routine = routine;
    this.#classifier = new TrafficClassifier(nodes, routine);
    this.#repeats = new RepeatCounter(nodes);
  }

  beginEpoch(): void {
    this.#epoch += 1;
    this.silentNodes.clear();
  }

  addAction(node: number, text: string): void {
    this.beginEpoch();
    this.#classifier.forgetMessages();
    this.#repeats.endSeries();
    this.#addRecord({ ...this.#createRecord(node), notes: [createNote(text, 'action')] });
  }

  /** Adds a message whose link was cut while it was on its way. */
  addLoss(message: Task): void {
    if (this.isShown(message)) this.#addRecord({ ...this.#createRecord(0), lost: [this.#describeMessage(message)] });
    else this.#countRepeat(message, true);
  }

  /** @param tasks the timers and messages of the step */
  addStep(step: Step, tasks: readonly Task[], alarm?: Alarm): void {
    const { task } = step;
    const isMessage = task.event.kind === 'message';
    const receivedCount = (this.#receivedCounts.get(task.node) ?? 0) + (isMessage ? 1 : 0);
    this.#receivedCounts.set(task.node, receivedCount);

    const origin = { id: ++this.#lastId, cause: describeCause(task), receivedCount };
    for (const each of tasks) this.#origins.set(each, origin);
    const messages = tasks.filter(({ event }) => event.kind === 'message');
    const weight = this.#classifier.classify(step, messages);
    const causeId = isMessage ? this.#origins.get(task)?.id : undefined;
    // The messages of a flood need the room more than the rows before it.
    if (alarm?.flood !== undefined) this.beginEpoch();
    const numberedStep = { id: origin.id, causeId, epoch: this.#epoch, step, messages };

    if (alarm !== undefined) {
      this.#addAlarm(numberedStep, alarm);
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
    const waitingBySender = Map.groupBy(this.#clock.isPaused ? this.listWaiting() : [], getSender);
    const waiting = [...waitingBySender.values()].flatMap((tasks) => tasks.slice(0, ARROWS_MAX)).toSorted(compareTasks);
    return {
      newRecords: this.#newRecords.splice(0),
      epoch: this.#epoch,
      waiting: waiting.map((task) => this.#describeMessage(task)),
      summaryRows: [
        ...(this.#loadRow === undefined ? [] : [this.#loadRow]),
        ...this.#drawRepeats(this.#repeats.list()),
      ],
      heartbeatCount: this.#heartbeatCount,
      loadCount: this.#loadCount,
    };
  }

  /** Draws the messages of a flood. Their steps must have been added, which tells requests from replies. */
  drawFlood(tallies: readonly Tally[]): readonly ArrowRow[] {
    const series = tallies.map(({ message, count }) => {
      const isLost = message.dueMs === Infinity || at(this.#nodes, message.node - 1).status === 'crashed';
      return { message, count, isLost, atMs: this.#clock.nowMs };
    });
    return this.#drawRepeats(series).slice(0, FLOOD_ROWS_MAX);
  }

  /** A pause adds no load, so what is left of it can be stepped through like any other write. */
  #isWorthShowing(weight: number): boolean {
    return weight >= (this.#clock.isPaused ? WEIGHT.load : WEIGHT.news);
  }

  #count(numberedStep: NumberedStep, weight: number): void {
    if (this.#countedSteps.push(numberedStep) > COUNTED_STEPS_MAX) this.#countedSteps.shift();
    const { task, atMs, after } = numberedStep.step;
    if (task.event.kind === 'message' && !this.#countRepeat(task, false)) {
      if (weight === WEIGHT.load) this.#loadCount += 1;
      else this.#heartbeatCount += 1;
    }
    for (const message of numberedStep.messages) if (message.dueMs === Infinity) this.#countRepeat(message, true);

    const messages = numberedStep.messages.filter(({ dueMs }) => dueMs !== Infinity);
    const receivers = messages.map(({ node }) => node).filter((id) => this.#nodes[id - 1]?.status === 'running');
    if (weight !== WEIGHT.load || after.role !== 'leader' || receivers.length === 0) return;
    const name = formatName(messages[0]?.type ?? '');
    const text = { name, isReply: false, text: `of the load, up to entry ${after.log.length}`, tone: 'muted' } as const;
    const countByPeer = new Map(receivers.map((id) => [id, 1]));
    this.#loadRow = { kind: 'arrows', atMs, caller: task.node, countByPeer, lostPeers: [], ...text };
  }

  #countRepeat(message: Task, isLost: boolean): boolean {
    const { isReply } = this.#classifier.getClass(message);
    return this.#repeats.add(message, { isReply, isLost, atMs: this.#clock.nowMs });
  }

  /** A message that repeats on several links has one row for all of them. */
  #drawRepeats(series: readonly Series[]): readonly ArrowRow[] {
    const rows = new Map<string, ArrowRow>();
    for (const { message, atMs, isLost, count } of series) {
      const { from, to, ...text } = this.#describeMessage(message);
      const [caller, peer] = text.isReply ? [to, from] : [from, to];
      const key = JSON.stringify([caller, text, isLost]);
      const countByPeer = new Map(rows.get(key)?.countByPeer).set(peer, count);
      const lostPeers = isLost ? [...countByPeer.keys()] : [];
      rows.set(key, { kind: 'arrows', atMs, caller, countByPeer, lostPeers, ...text, tone: 'warning' });
    }
    return [...rows.values()];
  }

  /** The steps that have led to an alarm get their rows now, even if they had looked like routine. */
  #addAlarm(numberedStep: NumberedStep, { kind, lines, flood = [] }: Alarm): void {
    let { causeId } = numberedStep;
    for (const countedStep of this.#countedSteps.toReversed()) {
      if (countedStep.id !== causeId) continue;
      this.#addRecord(this.#describe(countedStep));
      causeId = countedStep.causeId;
    }
    const record = this.#describe(numberedStep);
    const notes = [...record.notes, ...lines.map((line) => createNote(line, 'bad'))];
    this.#addRecord({ ...record, notes, alarm: kind, floodRows: this.drawFlood(flood) });
  }

  #describe({ step, messages, ...ids }: NumberedStep): StepRecord {
    const { task, atMs } = step;
    const origin = this.#origins.get(task);
    const receivedCount = this.#receivedCounts.get(task.node) ?? 0;
    const timerOrigin = origin && { cause: origin.cause, messageCount: receivedCount - origin.receivedCount };
    const { peers } = at(this.#nodes, task.node - 1);
    const lost = messages.filter(({ dueMs }) => dueMs === Infinity).slice(0, ARROWS_MAX);
    return {
      ...ids,
      atMs,
      node: task.node,
      received: task.event.kind === 'message' ? this.#describeMessage(task) : undefined,
      notes: describeStep(step, { language: this.#language, routine: this.#routine, peers, origin: timerOrigin }),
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
    this.lastRecordMs = this.#clock.nowMs;
    if (this.#newRecords.push({ ...record, isOfRun: this.isInRun }) > RECORDS_MAX) this.#newRecords.shift();
  }
}
