/** Injects the user's faults and requests, and writes the load. Each is checked against the cluster as it is then. */

import type { NetworkFaults } from '../../cluster/network-faults.ts';
import { createUnknownNodeError } from '../../cluster/options.ts';
import type { Action } from '../../script/action.ts';
import type { Condition } from '../../script/conditions.ts';
import { checkCanTimeOut } from '../../script/stepping.ts';
import { LOAD_KEYS } from '../../script/workload.ts';
import { type Language, spell } from '../languages.ts';
import type { NodeEvent, Stage } from '../protocol.ts';
import { type Breakpoints, checkIsObservable } from './breakpoints.ts';
import { forceTimeout } from './forced-timeout.ts';
import type { HealthWatch } from './health-watch.ts';
import { findLeader, type LiveNode } from './live-node.ts';
import { getSender } from './mailbox.ts';
import type { Move } from './moves.ts';
import type { NodeAction } from './protocol.ts';
import type { StepChecker } from './step-checker.ts';
import type { StepperParts } from './stepper.ts';

interface CommandParts extends StepperParts {
  readonly network: NetworkFaults;
  readonly checker: StepChecker;
  readonly breakpoints: Breakpoints;
  readonly healthWatch: HealthWatch;
  readonly optionalStages: readonly Stage[];
  readonly language: Language | undefined;
  /** Resolves when the threads have ended or started. */
  act(action: NodeAction, nodes: readonly LiveNode[]): Promise<void>;
  onCommand(): void;
}

export class LiveCommands {
  /** The rate of the write load, in commands per second. */
  loadRate = 0;
  /** The time of the load's next write. A pause lets that time pass, and the write then follows its end. */
  nextLoadMs = Infinity;
  readonly #parts: CommandParts;
  #writeCount = 0;

  constructor(parts: CommandParts) {
    this.#parts = parts;
  }

  /** Resolves with the response, which may be empty. It rejects before it has changed anything. */
  async perform(action: Action, move: Move): Promise<string> {
    const { nodes, network, scheduler, recorder, healthWatch } = this.#parts;
    const { kind } = action;
    if (kind === 'request') return await this.#request(action);
    if (kind === 'change' && action.change.kind === 'snapshot') {
      return await this.#offerSnapshot(this.#getNode(action.change.node));
    }
    if (kind === 'timeout') {
      const node = this.#getNode(action.node);
      // A student's leader may well have an election timer, so its role is no reason to refuse.
      checkCanTimeOut(node.id, node.status, undefined);
      if (node.mailbox.timers.size === 0) throw new Error(`n${node.id} has no running timer`);
      healthWatch.noteAction();
      return await forceTimeout(node, scheduler, recorder);
    }

    if (kind === 'crash' || kind === 'restart' || kind === 'freeze' || kind === 'thaw') {
      const node = this.#getNode(action.node);
      const isDown = node.status === 'crashed';
      if (isDown && kind !== 'restart') throw new Error(`n${node.id} is down. Restart it with r`);
      if (!isDown && move.wasDown === true) throw new Error(`n${node.id} is not down`);
      if (kind === 'thaw' && node.status !== 'frozen') throw new Error(`n${node.id} is not frozen`);
      move.wasDown ??= isDown;
      await this.#parts.act(kind, [node]);
    } else if (kind === 'crashAll' || kind === 'restartAll') {
      const isRestart = kind === 'restartAll';
      const targets = nodes.filter(({ status }) => (status === 'crashed') === isRestart);
      if (targets.length === 0) throw new Error(isRestart ? 'no node is down' : 'every node is down');
      await this.#parts.act(isRestart ? 'restart' : 'crash', targets);
    } else if (kind === 'isolate' || kind === 'rejoin') {
      network[kind](this.#getNode(action.node).id);
    } else if (kind === 'partition') {
      network.partition(action.groups);
    } else if (kind === 'link') {
      network.link(this.#getNode(action.from).id, this.#getNode(action.to).id, action.faults);
    } else if (kind === 'heal') {
      network.heal();
    } else if (kind === 'workload') {
      this.loadRate = action.isOn ? (action.rate ?? 20) : 0;
      this.nextLoadMs = scheduler.nowMs + 1000 / this.loadRate;
    } else {
      throw createUnknownCommandError();
    }
    return '';
  }

  checkCondition(condition: Condition): void {
    checkIsObservable(condition);
    for (const id of condition.nodeIds) this.#getNode(id);
  }

  /** Adds the write that is due to the leader's mailbox. It is left out if no leader can keep up with it. */
  writeLoad(): void {
    const { nodes, network, scheduler, healthWatch } = this.#parts;
    this.nextLoadMs = scheduler.nowMs + 1000 / this.loadRate;
    const leader = nodes[findLeader(nodes) - 1];
    if (leader === undefined || healthWatch.isOverloaded(leader, network.faultyLinks, scheduler.nowMs)) return;
    this.#add(leader, { kind: 'command', command: `${LOAD_KEYS[this.#writeCount % 3]}=${++this.#writeCount}` });
  }

  async #request({ request, via }: Action<'request'>): Promise<string> {
    const { nodes, checker, breakpoints } = this.#parts;
    if (request.kind !== 'set' && request.kind !== 'get') throw createUnknownCommandError();
    if (request.kind === 'get') this.#requireStage(6, 'onRead');
    const node = nodes[(via ?? findLeader(nodes)) - 1];
    if (node?.state.role !== 'leader' || node.status === 'crashed') {
      const reason = node === undefined ? 'there is none' : `n${node.id} is not one`;
      throw new Error(`only a leader takes commands, and ${reason}`);
    }

    if (request.kind === 'get') {
      await this.#submit(node, checker.beginRead(request.key));
    } else {
      const command = `${request.key}=${request.value}`;
      breakpoints.addWrite(command);
      await this.#submit(node, { kind: 'command', command });
    }
    return `sent to n${node.id}`;
  }

  async #offerSnapshot(node: LiveNode): Promise<string> {
    const { checker } = this.#parts;
    this.#requireStage(5, 'onSnapshot');
    if (node.status === 'crashed') throw new Error(`n${node.id} is down. Restart it with r`);
    if (node.appliedCount === 0) throw new Error(`n${node.id} has applied nothing yet. Press w to send commands`);
    if (checker.violation !== undefined) throw new Error('after a violation, no state is known to be right');
    await this.#submit(node, checker.offerSnapshot(node));
    return `offered to n${node.id}`;
  }

  /** A running node handles a request at once, after any earlier ones. In a pause, its messages wait for a step. */
  async #submit(node: LiveNode, event: NodeEvent): Promise<void> {
    const { scheduler, recorder } = this.#parts;
    const { mailbox } = node;
    this.#add(node, event);
    if (mailbox.status === 'running' && !recorder.isInRun) recorder.beginEpoch();
    for (const task of mailbox.inbox.filter((each) => getSender(each) === 0)) {
      if (mailbox.status === 'running') await scheduler.handle(task);
    }
  }

  #add({ id, mailbox }: LiveNode, event: NodeEvent): void {
    const { nowMs } = this.#parts.scheduler;
    if (event.kind === 'command') this.#parts.onCommand();
    mailbox.add({ node: id, event, createdAtMs: nowMs, dueMs: nowMs });
  }

  #requireStage(stage: Stage, method: string): void {
    if (this.#parts.optionalStages.includes(stage)) return;
    throw new Error(`your node has no method ${spell(method, this.#parts.language)} (stage ${stage})`);
  }

  #getNode(id: number): LiveNode {
    const node = this.#parts.nodes[id - 1];
    if (node === undefined) throw createUnknownNodeError(id);
    return node;
  }
}

function createUnknownCommandError(): Error {
  return new Error('the lab has no such command. Press ? for a list');
}
