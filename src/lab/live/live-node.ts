/** What the monitor knows of one node: its thread, its fields after its last step, and its state machine. */

import { makePrintable } from '../../dashboard/terminal/text.ts';
import type { CodeError, NodeState } from '../protocol.ts';
import { INITIAL_STATE } from '../search/simulation.ts';
import { Mailbox, type Memory } from './mailbox.ts';
import type { LiveNodeView } from './protocol.ts';

export class LiveNode {
  readonly id: number;
  readonly peers: readonly number[];
  readonly mailbox: Mailbox = new Mailbox();
  state: NodeState = INITIAL_STATE;
  /** The log as the thread has reported it, without the entries that a snapshot covers. */
  reportedLog: NodeState['log'] = [];
  memory: Memory = { fieldsJson: '[]', savedJson: undefined };
  /** Whether the node had a snapshot when it last changed what is on its disk. */
  hadSnapshotAtWrite = false;
  /** The exception that has ended the node's thread. A restart clears it. */
  exception: CodeError | undefined;
  threadId: number | undefined;
  /** Whether the present thread has run the constructor. */
  hasStarted = false;
  stepCount = 0;
  readonly values: Map<string, string> = new Map();
  appliedCount = 0;

  constructor(id: number, nodeIds: readonly number[]) {
    this.id = id;
    this.peers = nodeIds.filter((peer) => peer !== id);
  }

  /** Applies a command such as `x=3` to the node's state machine. */
  apply(command: string): void {
    const [key = '', ...value] = command.split('=');
    this.values.set(key, value.join('='));
    this.appliedCount += 1;
  }

  /** Replaces the node's state machine with the result of these commands. */
  restore(commands: readonly string[]): void {
    this.values.clear();
    this.appliedCount = 0;
    for (const command of commands) this.apply(command);
  }

  /** Until its first step, a restarted node must not count as the leader that it may have been. */
  get status(): LiveNodeView['status'] {
    return this.hasStarted ? this.mailbox.status : 'crashed';
  }

  /** Lists the first entry of each term in the log. */
  listTerms(): LiveNodeView['terms'] {
    const { log } = this.state;
    const terms = [];
    for (const [i, { term }] of log.entries()) if (term !== log[i - 1]?.term) terms.push({ index: i + 1, term });
    return terms;
  }

  /** @param pausedAtMs the cluster's time, if it stands still */
  toView(pausedAtMs: number | undefined): Omit<LiveNodeView, 'isIsolated' | 'group'> {
    const { id, status, values, appliedCount } = this;
    const { log, ...fields } = this.state;
    const threadId = status === 'crashed' ? undefined : this.threadId;
    const logView = { lastIndex: log.length, terms: this.listTerms() };
    const namedTimer = pausedAtMs === undefined ? undefined : this.#describeLastTimer(pausedAtMs);
    const timerCount = this.mailbox.timers.size;
    const hasThrown = this.exception !== undefined;
    return { ...fields, ...logView, hasThrown, id, status, threadId, values, appliedCount, timerCount, namedTimer };
  }

  #describeLastTimer(nowMs: number): LiveNodeView['namedTimer'] {
    const [last] = [...this.mailbox.timers].toSorted(([, a], [, b]) => b.dueMs - a.dueMs);
    if (last === undefined) return undefined;
    const [name, { dueMs }] = last;
    return { name: makePrintable(name), remainingMs: Math.max(0, dueMs - nowMs) };
  }
}

/** Finds the leader with the highest term that has not crashed, or returns 0. */
export function findLeader(nodes: readonly LiveNode[]): number {
  const leaders = nodes.filter(({ status, state }) => status !== 'crashed' && state.role === 'leader');
  return leaders.toSorted((a, b) => b.state.currentTerm - a.state.currentTerm)[0]?.id ?? 0;
}
