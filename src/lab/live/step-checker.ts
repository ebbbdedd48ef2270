/**
 * Checks the safety properties on the steps that the threads report, and says in events what the steps have done. A
 * message leaves only after the step that sent it was reported, so the steps arrive here in an order that a simulation
 * could have produced.
 */

import type { Tone } from '../../dashboard/state/event-text.ts';
import { unreachable } from '../../lib/assert.ts';
import { sanitize } from '../../lib/text.ts';
import { type Language, spell } from '../languages.ts';
import { type NodeEvent, type NodeState, type StateMachineCall, isStateMachineCall } from '../protocol.ts';
import { countCommonEntries, SafetyChecker, Violation } from '../search/safety.ts';
import type { LiveNode } from './live-node.ts';
import type { StepReport } from './node-runner.ts';
import type { LiveView } from './protocol.ts';

type LogEvent = (node: number, text: string, tone: Tone) => void;

export class StepChecker {
  violation: LiveView['violation'];
  /** The highest number of commands that any node has applied. */
  committedCount = 0;
  readonly #safety: SafetyChecker;
  readonly #language: Language | undefined;
  readonly #log: LogEvent;
  readonly #keyByRead = new Map<number, string>();
  /** Says which node last lost state in a restart. */
  #lossText = '';

  constructor(nodes: readonly LiveNode[], language: Language | undefined, log: LogEvent) {
    this.#safety = new SafetyChecker(nodes, 4);
    this.#language = language;
    this.#log = log;
  }

  /** Returns the event that offers a node all that it has applied. */
  offerSnapshot({ appliedCount }: LiveNode): NodeEvent {
    return this.#safety.offerSnapshot(appliedCount);
  }

  beginRead(key: string): NodeEvent {
    const event = this.#safety.beginRead();
    this.#keyByRead.set(event.id, key);
    return event;
  }

  /** Brings the node's fields and state machine up to date with a step, and checks them. */
  check(node: LiveNode, isStart: boolean, { fields, keptCount, newEntries, effects }: StepReport): void {
    const { id, state: before } = node;
    const isLogKept = keptCount === node.reportedLog.length && newEntries.length === 0;
    if (!isLogKept) node.reportedLog = node.reportedLog.slice(0, keptCount).concat(newEntries);
    node.state = this.#safety.expand({ ...fields, log: node.reportedLog });
    if (isStart) this.#describeStart(node, before);
    else this.#describeStep(node, before);
    this.#check(() => this.#safety.checkState(node, isStart ? undefined : before));
    for (const effect of effects) {
      if (effect.kind === 'print') this.#log(id, effect.text, 'muted');
      else if (isStateMachineCall(effect)) this.#executeCall(node, effect);
    }
    this.committedCount = Math.max(this.committedCount, node.appliedCount);
  }

  #executeCall(node: LiveNode, call: StateMachineCall): void {
    this.#check(() => this.#safety.checkCall(node, call, node.appliedCount));
    switch (call.kind) {
      case 'apply':
        if (call.command !== null) node.apply(call.command);
        return;
      case 'restore':
        return node.restore(this.#safety.listSnapshotCommands(call.data) ?? []);
      case 'answer': {
        const key = this.#keyByRead.get(call.id);
        if (key === undefined) return;
        const value = node.values.get(key);
        const text = value === undefined ? `${key} is not set` : `${key}=${value}`;
        return this.#log(node.id, `answers read ${call.id}: ${sanitize(text)}`, 'good');
      }
      default:
        return unreachable(call);
    }
  }

  /** Losing state is not a violation in itself, because a node need not persist what it has told nobody. */
  #describeStart(node: LiveNode, before: NodeState): void {
    const { currentTerm, votedFor, log } = node.state;
    node.restore([]);
    const losses = [
      currentTerm < before.currentTerm && `term ${before.currentTerm}`,
      currentTerm <= before.currentTerm && before.votedFor !== null && votedFor !== before.votedFor && 'its vote',
      log.length < before.log.length && `${before.log.length - log.length} of its entries`,
    ].filter((loss) => loss !== false);
    if (losses.length === 0) return;
    const text = `forgot ${new Intl.ListFormat('en').format(losses)}`;
    this.#log(node.id, spell(`${text} (io.persist is stage 4)`, this.#language), 'warning');
    this.#lossText = ` Earlier, n${node.id} ${text} in a restart: only what it gives to io.persist survives (stage 4).`;
  }

  #describeStep({ id, state: { role, currentTerm, log, snapshot } }: LiveNode, before: NodeState): void {
    if (snapshot !== undefined && snapshot.index !== before.snapshot?.index) {
      this.#log(id, `has a snapshot up to index ${snapshot.index}`, 'plain');
    }
    const keptCount = countCommonEntries(before.log, log);
    if (keptCount < before.log.length) this.#log(id, `overwrites its log from index ${keptCount + 1}`, 'warning');
    if (role === before.role) return;
    if (before.role === 'leader') this.#log(id, `steps down in term ${currentTerm}`, 'warning');
    if (role === 'candidate') this.#log(id, `is a candidate in term ${currentTerm}`, 'warning');
    if (role === 'leader') this.#log(id, `wins term ${currentTerm}`, 'good');
  }

  #check(runCheck: () => void): void {
    try {
      if (this.violation === undefined) runCheck();
    } catch (error) {
      if (!(error instanceof Violation)) throw error;
      this.violation = {
        property: error.property,
        text: spell(error.message + this.#lossText, this.#language),
      };
      this.#log(0, `${error.property}: ${this.violation.text}`, 'bad');
    }
  }
}
