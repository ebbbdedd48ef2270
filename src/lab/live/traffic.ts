/**
 * Tells heartbeats and the load from the steps that are worth a look. The students design their own messages, so this
 * is decided from the fields of the nodes. A heartbeat is what a leader and a follower exchange when neither has
 * anything new to tell: their terms and the ends of their logs agree. A message that only repeats the previous one of
 * its type weighs as little, and repeats.ts decides whether it is drawn.
 */

import { at } from '../../lib/assert.ts';
import { LOAD_KEYS } from '../../script/workload.ts';
import type { Effect, NodeEvent, NodeState } from '../protocol.ts';
import { countCommonEntries } from '../search/safety.ts';
import type { LiveNode } from './live-node.ts';
import { getSender, isShortTimer, type Step, type Task } from './mailbox.ts';
import { areAlike, type Routine } from './routine.ts';

/** A step weighs as much as the heaviest of its event, its changes and its messages. */
export const WEIGHT = { heartbeat: 0, load: 1, news: 2 } as const;

/** A node may invent ever new types of messages. */
const TYPES_MAX = 20;

export interface MessageClass {
  readonly weight: number;
  readonly isReply: boolean;
}

interface Link {
  /** The weight of what has happened at the sender since its last message, which its next one may tell. */
  untoldWeight: number;
  readonly lastJsonByType: Map<string | undefined, string>;
}

export class TrafficClassifier {
  readonly #nodes: readonly LiveNode[];
  readonly #routine: Routine;
  readonly #links: readonly (readonly Link[])[];
  /** For each node, the weight of what has happened since its disk last changed, including that step. */
  readonly #unsavedWeights = new Map<number, number>();
  readonly #classes = new WeakMap<Task, MessageClass>();

  constructor(nodes: readonly LiveNode[], routine: Routine) {
    this.#nodes = nodes;
    this.#routine = routine;
    this.#links = nodes.map(() => nodes.map(() => ({ untoldWeight: WEIGHT.heartbeat, lastJsonByType: new Map() })));
  }

  /** Any event but a message counts as a heartbeat. */
  getClass(task: Task): MessageClass {
    return this.#classes.get(task) ?? { weight: WEIGHT.heartbeat, isReply: false };
  }

  /** After a fault or a repair, the same message may have another fate, so it is no mere repeat. */
  forgetMessages(): void {
    for (const link of this.#links.flat()) link.lastJsonByType.clear();
  }

  /** Classifies the messages that a step has sent, and returns the weight of the step. */
  classify(step: Step, messages: readonly Task[]): number {
    const { task, after, effects } = step;
    const links = at(this.#links, task.node - 1);
    const received = this.getClass(task);
    const caller = received.isReply ? 0 : getSender(task);

    // A node may send what follows from this step only later, from a timer.
    const ownWeight = Math.max(weighEvent(task.event), weighChange(step));
    for (const [i, link] of links.entries()) {
      link.untoldWeight = Math.max(link.untoldWeight, ownWeight, i + 1 === caller ? received.weight : 0);
    }

    const peer = messages[0]?.node;
    const isReply = messages.every(({ node }) => node === peer) && (peer === caller || after.role === 'follower');
    let stepWeight = Math.max(ownWeight, received.weight, this.#weighSave(step, ownWeight));
    for (const message of messages) {
      const weight = this.#weighMessage(message, isReply, at(links, message.node - 1));
      this.#classes.set(message, { weight, isReply });
      stepWeight = Math.max(stepWeight, weight);
    }
    for (const { node } of messages) at(links, node - 1).untoldWeight = WEIGHT.heartbeat;
    if (isPrintedTimeout(step)) return WEIGHT.news;
    return effects.reduce((weight, effect) => Math.max(weight, weighCall(effect)), stepWeight);
  }

  /** A node may persist a change only later, from a timer. */
  #weighSave({ task, memoryBefore, memoryAfter }: Step, ownWeight: number): number {
    const weight = Math.max(ownWeight, this.#unsavedWeights.get(task.node) ?? WEIGHT.heartbeat);
    const hasSaved = memoryBefore.savedJson !== memoryAfter.savedJson;
    this.#unsavedWeights.set(task.node, hasSaved ? ownWeight : weight);
    return hasSaved && ownWeight === WEIGHT.heartbeat ? weight : WEIGHT.heartbeat;
  }

  #weighMessage(message: Task, isReply: boolean, link: Link): number {
    const { state: sender } = at(this.#nodes, getSender(message) - 1);
    const { state: receiver, mailbox } = at(this.#nodes, message.node - 1);
    if (mailbox.status === 'crashed') return WEIGHT.heartbeat;
    const [leader, follower] = isReply ? [receiver, sender] : [sender, receiver];

    const json = message.event.kind === 'message' ? message.event.json : '';
    const lastJson = link.lastJsonByType.get(message.type);
    if (link.lastJsonByType.size > TYPES_MAX) link.lastJsonByType.clear();
    link.lastJsonByType.set(message.type, json);
    if (areInAgreement(leader, follower)) return link.untoldWeight;
    const cannotArrive = message.dueMs === Infinity || mailbox.status === 'frozen';
    if (lastJson !== undefined && (cannotArrive || areAlike(this.#routine, json, lastJson))) return link.untoldWeight;

    if (!isFollowing(leader, follower)) return WEIGHT.news;
    return Math.max(link.untoldWeight, weighCommand(leader.log.at(-1)?.command ?? null));
  }
}

/** Whether a leader has nothing to tell a follower but that it is alive, and how much is committed. */
export function areInAgreement(leader: NodeState, follower: NodeState): boolean {
  const haveSameEnd =
    leader.log.length === follower.log.length && leader.log.at(-1)?.term === follower.log.at(-1)?.term;
  return haveSameEnd && isFollowing(leader, follower);
}

function isFollowing(leader: NodeState, follower: NodeState): boolean {
  return leader.role === 'leader' && follower.role === 'follower' && follower.currentTerm === leader.currentTerm;
}

export function isOfLoad(event: NodeEvent): boolean {
  return weighEvent(event) === WEIGHT.load;
}

/** A first attempt may only print when its timer fires. That changes no field, but its student looks for it. */
function isPrintedTimeout({ task, before, effects }: Step): boolean {
  const isTimeout = task.event.kind === 'timer' && before.role !== 'leader' && !isShortTimer(task);
  return isTimeout && effects.every(({ kind }) => kind !== 'send') && effects.some(({ kind }) => kind === 'print');
}

function weighCommand(command: string | null): number {
  return LOAD_KEYS.some((key) => command?.startsWith(`${key}=`) === true) ? WEIGHT.load : WEIGHT.news;
}

function weighEvent(event: NodeEvent): number {
  if (event.kind === 'timer' || event.kind === 'message') return WEIGHT.heartbeat;
  return event.kind === 'command' ? weighCommand(event.command) : WEIGHT.news;
}

function weighCall(effect: Effect): number {
  if (effect.kind === 'apply') return weighCommand(effect.command);
  return effect.kind === 'restore' || effect.kind === 'answer' ? WEIGHT.news : WEIGHT.heartbeat;
}

function weighChange({ before, after }: Step): number {
  const keptCount = countCommonEntries(before.log, after.log);
  if (keptCount < before.log.length || !haveSameFields(before, after)) return WEIGHT.news;

  const commitIndexes = [before.commitIndex, after.commitIndex];
  const entries = [
    ...after.log.slice(keptCount),
    ...after.log.slice(Math.min(...commitIndexes), Math.max(...commitIndexes)),
  ];
  return entries.reduce<number>((weight, { command }) => Math.max(weight, weighCommand(command)), WEIGHT.heartbeat);
}

/** Compares the fields that no write changes. */
function haveSameFields(a: NodeState, b: NodeState): boolean {
  return (
    a.role === b.role &&
    a.currentTerm === b.currentTerm &&
    a.votedFor === b.votedFor &&
    a.snapshot?.index === b.snapshot?.index
  );
}
