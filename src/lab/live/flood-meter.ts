/**
 * Tells when a node floods the network. A flood slows the clock down, so a student would wait long for its end. The
 * answers to a message that goes round in a circle therefore count several times.
 */

import { getSender, type Step, type Task } from './mailbox.ts';

/** A node may send at this rate for ever, and exceed the rate by a burst. */
export const SENDS_MAX = { perMs: 2, burst: 10_000 } as const;
/** With this weight, a leader may still answer each reply of four followers with the next request, for ever. */
const CIRCULAR_WEIGHT = 4;
/** A correct node may send a request again, but hardly this often in a row without the help of a timer. */
const ECHOES_MAX = 4;
/** A node may invent ever new types of messages. */
const TALLIES_MAX = 100;
/** A message is no part of a flood if another one is this many times as frequent. */
const FREQUENCY_RATIO_MAX = 20;

/** The number of messages of one type on one link, and the latest of them. */
export interface Tally {
  readonly message: Task;
  readonly count: number;
}

/** How a message came about, in a series of messages each of which has caused the next. */
interface Chain {
  /** The number of messages in the series. */
  readonly length: number;
  /** The message that its receiver has last sent in the series. */
  readonly ownJson: string | undefined;
  /** For how many steps in a row the nodes have only sent the same again. */
  readonly echoCount: number;
}

export class FloodMeter {
  /** For each node, the time at which all its messages so far would have left, at the allowed rate. */
  readonly #sentUntilMs = new Map<number, number>();
  readonly #chains = new WeakMap<Task, Chain>();
  /** For each node that is ahead of the allowed rate, what it has sent and received since. */
  readonly #tallies = new Map<number, Map<string, Tally>>();

  /**
   * Returns by how many messages the step's node is now ahead of the allowed rate.
   *
   * @param tasks the timers and messages of the step
   * @param entryCount bounds the length of a correct log
   */
  addStep({ task, atMs }: Pick<Step, 'task' | 'atMs'>, tasks: readonly Task[], entryCount: number): number {
    const { node, event } = task;
    const messages = tasks.filter((each) => each.event.kind === 'message');
    const sentJson = getJson(messages[0]);
    const chain = this.#chains.get(task) ?? { length: 0, ownJson: undefined, echoCount: 0 };
    const echoCount = sentJson === chain.ownJson ? chain.echoCount + 1 : 0;
    if (event.kind === 'message') {
      for (const next of messages) this.#chains.set(next, { length: chain.length + 1, ownJson: event.json, echoCount });
    }

    // A leader may go back through its log entry by entry, and forward again, with two messages for each.
    const isCircular = echoCount > ECHOES_MAX || chain.length > 4 * (entryCount + ECHOES_MAX);
    const count = messages.length * (isCircular ? CIRCULAR_WEIGHT : 1);
    const oldUntilMs = this.#sentUntilMs.get(node) ?? 0;
    if (oldUntilMs <= atMs) this.#tallies.delete(node);
    this.#tally(node, event.kind === 'message' ? [...messages, task] : messages);

    const sentUntilMs = Math.max(oldUntilMs, atMs) + count / SENDS_MAX.perMs;
    this.#sentUntilMs.set(node, sentUntilMs);
    return (sentUntilMs - atMs) * SENDS_MAX.perMs;
  }

  /** Lists the messages that make up the flood of a node, beginning with those that it sends. */
  listRepeated(node: number): readonly Tally[] {
    const tallies = [...(this.#tallies.get(node)?.values() ?? [])];
    const countMax = Math.max(...tallies.map(({ count }) => count));
    return tallies
      .filter(({ count }) => count * FREQUENCY_RATIO_MAX >= countMax)
      .toSorted((a, b) => Number(a.message.node === node) - Number(b.message.node === node));
  }

  #tally(node: number, messages: readonly Task[]): void {
    for (const message of messages) {
      const tallies = this.#tallies.getOrInsertComputed(node, () => new Map());
      const key = `${getSender(message)} ${message.node} ${message.type}`;
      const count = (tallies.get(key)?.count ?? 0) + 1;
      if (count > 1 || tallies.size < TALLIES_MAX) tallies.set(key, { message, count });
    }
  }
}

function getJson(task: Task | undefined): string | undefined {
  return task?.event.kind === 'message' ? task.event.json : undefined;
}
