/**
 * Gives a message that repeats without effect one row with a count. Only the heartbeats of a leader and a follower that
 * agree get none, because a healthy cluster repeats nothing else.
 */

import { at } from '../../lib/assert.ts';
import type { NodeState } from '../protocol.ts';
import type { LiveNode } from './live-node.ts';
import { getSender, type Task } from './mailbox.ts';
import { areInAgreement } from './traffic.ts';

/** Under a load, a healthy follower is a little behind all the time. It is stuck only after this many and this long. */
const STUCK_MIN = { count: 4, ms: 250 };
const SERIES_MAX = 40;

/** The messages of one type on one link. */
export interface Series {
  /** The latest of the messages, and its time. */
  readonly message: Task;
  readonly atMs: number;
  readonly isLost: boolean;
  readonly count: number;
}

interface OpenSeries extends Series {
  readonly firstMs: number;
  /** The follower's fields at the first message. */
  readonly follower: NodeState;
}

export class RepeatCounter {
  readonly #nodes: readonly LiveNode[];
  readonly #openSeries = new Map<string, OpenSeries>();
  readonly #shownSeries = new Map<string, Series>();

  constructor(nodes: readonly LiveNode[]) {
    this.#nodes = nodes;
  }

  list(): readonly Series[] {
    return [...this.#shownSeries.values()];
  }

  /** After a fault or a repair, the counts begin again. */
  endSeries(): void {
    this.#openSeries.clear();
  }

  /** Counts a message without a row of its own that has arrived or was lost. Returns whether a series shows it. */
  add(message: Task, { isReply, isLost, atMs }: { isReply: boolean; isLost: boolean; atMs: number }): boolean {
    const { state: sender } = at(this.#nodes, getSender(message) - 1);
    const { state: receiver, status } = at(this.#nodes, message.node - 1);
    const [leader, follower] = isReply ? [receiver, sender] : [sender, receiver];
    if (status === 'crashed' || areInAgreement(leader, follower)) return false;

    const key = `${getSender(message)} ${message.node} ${message.type}`;
    const last = this.#openSeries.get(key);
    const goesOn = last?.follower.log === follower.log && last.follower.currentTerm === follower.currentTerm;
    const { count, firstMs } = goesOn ? last : { count: 0, firstMs: atMs };
    const series = { message, atMs, isLost, count: count + 1, firstMs, follower };
    setNewest(this.#openSeries, key, series);

    const isStuck = series.count >= STUCK_MIN.count && atMs - firstMs >= STUCK_MIN.ms;
    if (leader.role === 'leader' && !isStuck) return false;
    setNewest(this.#shownSeries, key, series);
    return true;
  }
}

/** A node may invent ever new types of messages, so the oldest series gives way. */
function setNewest<T>(map: Map<string, T>, key: string, series: T): void {
  map.delete(key);
  map.set(key, series);
  if (map.size > SERIES_MAX) map.delete(map.keys().next().value ?? key);
}
