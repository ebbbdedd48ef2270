/** The events that wait for one node: its timers, and the messages and requests that are on their way to it. */

import type { Effect, NodeEvent, NodeState } from '../protocol.ts';
import type { LiveNodeView } from './protocol.ts';

/** A link loses messages while this many KiB are on their way. Each message counts as at least 1 KiB. */
const QUEUED_KIB_MAX = 256;
const SHORT_TIMER_MS_MAX = 30;

/** An event that waits for its time. Times are those of the cluster's clock. */
export interface Task {
  readonly node: number;
  readonly event: NodeEvent;
  readonly createdAtMs: number;
  /** This is Infinity for a message that is lost. A forced timeout makes the timers of its node due sooner. */
  dueMs: number;
  /** The type of a message. */
  readonly type?: string;
  /** Orders the events that are due at the same time, so that the copies of a broadcast arrive together. */
  readonly serial?: number;
  /** Whether a timer fires before its time. */
  isForced?: boolean;
}

/** What is shown of a node, but not checked: all its fields, and its disk. Both are parsed only if they are shown. */
export interface Memory {
  readonly fieldsJson: string;
  readonly savedJson: string | undefined;
}

/** An event that a node has handled. */
export interface Step {
  readonly task: Task;
  readonly atMs: number;
  readonly before: NodeState;
  readonly after: NodeState;
  readonly memoryBefore: Memory;
  readonly memoryAfter: Memory;
  readonly effects: readonly Effect[];
  /** After an exception, the fields that the lab checks cannot be read, and `after` is only a copy of `before`. */
  readonly hasThrown?: boolean;
}

export class Mailbox {
  status: LiveNodeView['status'] = 'crashed';
  readonly timers: Map<string, Task> = new Map();
  /** The messages and requests, in the order in which they are due. */
  inbox: Task[] = [];
  /** The event that the node's thread is handling. It gets the next one only after it has reported this one. */
  current: Task | undefined;
  /** The key is the sender, where 0 is the client. */
  readonly #queuedKib = new Map<number, number>();
  #finished: PromiseWithResolvers<Step | undefined> | undefined;

  /** A timer replaces the one with the same name. Any other event is lost if the node is down or does not keep up. */
  add(task: Task): void {
    if (task.event.kind === 'timer') return void this.timers.set(task.event.name, task);
    const queuedKib = this.#queuedKib.get(getSender(task)) ?? 0;
    if (this.status === 'crashed' || queuedKib >= QUEUED_KIB_MAX) return;
    this.#queuedKib.set(getSender(task), queuedKib + measureKib(task));
    this.inbox.splice(this.inbox.findLastIndex(({ dueMs }) => dueMs <= task.dueMs) + 1, 0, task);
  }

  remove(task: Task): void {
    if (task.event.kind === 'timer') return void this.timers.delete(task.event.name);
    this.inbox.splice(this.inbox.indexOf(task), 1);
    this.#queuedKib.set(getSender(task), (this.#queuedKib.get(getSender(task)) ?? 0) - measureKib(task));
  }

  findNextTimer(): Task | undefined {
    let next: Task | undefined;
    for (const task of this.timers.values()) if (next === undefined || task.dueMs < next.dueMs) next = task;
    return next;
  }

  /**
   * Finds the event that the node gets next, or returns undefined if it can take none now. A timer that is due goes
   * first, so that the long inbox of a node that thaws does not delay its heartbeats.
   *
   * @param isHeld says whether a message must wait, and with it those behind it
   */
  findNext(nowMs: number, isHeld?: (task: Task) => boolean): Task | undefined {
    if (this.status !== 'running') return undefined;
    const timer = this.findNextTimer();
    const [first] = this.inbox;
    if (first === undefined || isHeld?.(first) === true) return timer;
    return timer !== undefined && timer.dueMs <= Math.max(nowMs, first.dueMs) ? timer : first;
  }

  /** Resolves with the step that the thread is making, or with undefined if it makes none or crashes. */
  async waitForStep(): Promise<Step | undefined> {
    if (this.current === undefined) return undefined;
    this.#finished ??= Promise.withResolvers();
    return await this.#finished.promise;
  }

  finish(step: Step | undefined): void {
    this.#finished?.resolve(step);
    this.#finished = undefined;
    this.current = undefined;
  }

  /** Forgets all events, because the node's thread has ended. */
  clear(): void {
    this.timers.clear();
    this.inbox = [];
    this.#queuedKib.clear();
    this.finish(undefined);
  }

  dropMessagesFrom(node: number): void {
    this.inbox = this.inbox.filter((task) => getSender(task) !== node);
    this.#queuedKib.delete(node);
  }
}

/** Orders events by their time, and then by the order in which they were sent. */
export function compareTasks(a: Task, b: Task): number {
  return a.dueMs - b.dueMs || (a.serial ?? 0) - (b.serial ?? 0);
}

/** Whether a timer is a tick, or empties an outbox. It is then neither a heartbeat's nor an election's. */
export function isShortTimer({ createdAtMs, dueMs }: Task): boolean {
  return dueMs - createdAtMs <= SHORT_TIMER_MS_MAX;
}

/** Returns 0 for anything but a message. */
export function getSender({ event }: Task): number {
  return event.kind === 'message' ? event.from : 0;
}

function measureKib({ event }: Task): number {
  return event.kind === 'message' ? Math.ceil(event.json.length / 1024) : 1;
}
