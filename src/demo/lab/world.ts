/**
 * A cluster of the student's nodes without a common clock. Only actions make anything happen, and the safety properties are
 * checked after each action. Messages are opaque. Loss is simulated by never delivering a message, and duplication by delivering
 * it twice.
 */
import { at, unreachable } from '../../lib/assert.ts';
import type { Random } from '../../lib/random.ts';
import type { Effect, NodeEvent, NodeState, Program, SentMessage, Stage, FailureStep } from './protocol.ts';
import { SafetyChecker, Violation } from './safety.ts';

/** At most this many timers fire in one step while a node only counts ticks. */
const TICKS_MAX = 1000;
/** A step keeps its last lines of output, because a node may print at every tick. */
const PRINTED_LINES_MAX = 25;

const INITIAL_STATE: NodeState = {
  role: 'follower',
  currentTerm: 0,
  votedFor: null,
  log: [],
  commitIndex: 0,
};

/** A message that has been sent. Its id is its position in `World.sent`. */
export interface Message extends SentMessage {
  /**
   * The id of the action that sent the message, and its position among the messages of that step. A replay identifies the message
   * by both.
   */
  readonly cause: number;
  readonly position: number;
  /** The state that the sender had last persisted when it sent the message. */
  readonly saved: string | undefined;
  deliveryCount: number;
}

export type Move =
  | { readonly kind: 'timer' }
  | { readonly kind: 'message'; readonly message: Message }
  | { readonly kind: 'command' }
  /**
   * If the node's last step sent messages, the crash comes right after the last of them. If the restart directly follows that
   * step and has a `sendCount`, the crash comes after that many messages, and the others are never sent.
   */
  | { readonly kind: 'restart'; readonly sendCount?: number };

/** A move at a node. A run can be replayed from the list of its actions. */
export interface Action {
  /** The id is unique in the run, and stays the same when other actions are removed. */
  readonly id: number;
  readonly node: number;
  readonly move: Move;
  readonly randomValue: number;
  /** The time, if all nodes share a clock. Then a `timer` move fires exactly one timer. */
  readonly atMs?: number;
}

/** An action and its effects. */
export interface Step extends FailureStep {
  readonly action: Action;
  readonly before: NodeState;
  input: FailureStep['input'];
  state: NodeState;
  readonly effects: Effect[];
  readonly sent: Message[];
  readonly applied: string[];
  readonly printed: string[];
}

export interface WorldNode {
  readonly id: number;
  readonly peers: readonly number[];
  state: NodeState;
  /** The node's own time, and for each running timer the time at which it is due. */
  clockMs: number;
  readonly timers: Map<string, number>;
  /** The number of commands that the node has applied since it started. */
  appliedCount: number;
  /** What the node last persisted, and what it would find after a crash that came right after its last send. */
  saved: string | undefined;
  savedAtCrash: string | undefined;
}

/** Describes the fault-free phase at the end of a run, in which liveness is checked. */
export interface FaultFreePlan {
  readonly seed: number;
  /** The ids of the nodes that stay down. These nodes are a minority. */
  readonly down: readonly number[];
}

/** Returns the timer of a node that is due first. */
export function findNextTimer(
  node: WorldNode,
): { readonly name: string; readonly dueMs: number } | undefined {
  let next: { name: string; dueMs: number } | undefined;
  for (const [name, dueMs] of node.timers)
    if (next === undefined || dueMs < next.dueMs) next = { name, dueMs };
  return next;
}

export class World {
  readonly program: Program;
  readonly stage: Stage;
  readonly nodes: readonly WorldNode[];
  readonly majority: number;
  readonly safety: SafetyChecker;
  /** The first start of each node, and all steps since. */
  readonly starts: Step[] = [];
  readonly steps: Step[] = [];
  readonly sent: Message[] = [];
  #commandCount = 0;

  constructor(program: Program, size: number, stage: Stage) {
    const ids = Array.from({ length: size }, (_, position) => position + 1);
    this.program = program;
    this.stage = stage;
    this.majority = Math.floor(size / 2) + 1;
    this.nodes = ids.map((id) => ({
      id,
      peers: ids.filter((peer) => peer !== id),
      state: INITIAL_STATE,
      clockMs: 0,
      timers: new Map(),
      appliedCount: 0,
      saved: undefined,
      savedAtCrash: undefined,
    }));
    this.safety = new SafetyChecker(this.nodes, stage);
  }

  node(id: number): WorldNode {
    return at(this.nodes, id - 1);
  }

  /** Runs the constructors of all nodes. */
  start(random: Random): void {
    for (const node of this.nodes) {
      const action: Action = {
        id: -node.id,
        node: node.id,
        move: { kind: 'restart' },
        randomValue: random.ratio(),
      };
      this.#boot(node, this.#record(this.starts, action, { kind: 'restart', isTorn: false }));
    }
  }

  /**
   * Carries out an action, and returns its step. A `timer` move at a node without timers does nothing.
   * @throws {Violation} if a property breaks. The step is then the last of `steps`.
   */
  take(action: Action): Step | undefined {
    const { move } = action;
    const node = this.node(action.node);
    node.clockMs = action.atMs ?? node.clockMs;
    switch (move.kind) {
      case 'timer':
        return this.#fireTimers(node, action);
      case 'message': {
        const { id, from, json, deliveryCount } = move.message;
        const step = this.#record(this.steps, action, { kind: 'message', id, isRepeated: deliveryCount > 0 });
        move.message.deliveryCount += 1;
        return this.#handle(node, step, { kind: 'message', from, json });
      }
      case 'command': {
        // The commands are named a, b, c and so on.
        const event = { kind: 'command', command: (10 + this.#commandCount++).toString(36) } as const;
        return this.#handle(node, this.#record(this.steps, action, event), event);
      }
      case 'restart': {
        if (move.sendCount !== undefined) this.#withdrawMessages(node, move.sendCount);
        const isTorn = node.saved !== node.savedAtCrash;
        return this.#boot(node, this.#record(this.steps, action, { kind: 'restart', isTorn }));
      }
      default:
        return unreachable(move);
    }
  }

  #record(steps: Step[], action: Action, input: Step['input']): Step {
    const { id, state } = this.node(action.node);
    const step: Step = {
      action,
      node: id,
      input,
      before: state,
      state,
      effects: [],
      sent: [],
      applied: [],
      printed: [],
    };
    steps.push(action.atMs === undefined ? step : Object.assign(step, { atMs: action.atMs }));
    return step;
  }

  #boot(node: WorldNode, step: Step): Step {
    node.timers.clear();
    node.appliedCount = 0;
    node.saved = node.savedAtCrash;
    return this.#handle(node, step, { kind: 'start', peers: node.peers, saved: node.saved });
  }

  /** Moves the crash of a node back to an earlier send of the step that it has just taken. */
  #withdrawMessages(node: WorldNode, sendCount: number): void {
    const step = this.steps.at(-1);
    const last = step?.sent[sendCount - 1];
    if (step?.node !== node.id || last === undefined || step.state.commitIndex > step.before.commitIndex)
      return;
    step.sent.length = sendCount;
    this.sent.length = last.id + 1;
    node.savedAtCrash = last.saved;
  }

  /**
   * Fires the timers of one node until it sends a message or changes its role. A node that counts ticks therefore behaves like
   * one that sets a single long timer.
   */
  #fireTimers(node: WorldNode, action: Action): Step | undefined {
    let step: Step | undefined;
    for (let left = action.atMs === undefined ? TICKS_MAX : 1; left > 0; left--) {
      const timer = findNextTimer(node);
      if (timer === undefined) break;
      const event = { kind: 'timer', name: timer.name } as const;
      step ??= this.#record(this.steps, action, event);
      step.input = event;
      node.clockMs = Math.max(node.clockMs, timer.dueMs);
      node.timers.delete(timer.name);
      this.#handle(node, step, event);
      if (step.sent.length > 0 || step.state.role !== step.before.role) break;
    }
    return step;
  }

  #handle(node: WorldNode, step: Step, event: NodeEvent): Step {
    const reaction = this.program.handle(node.id, event, step.action.randomValue);
    for (const effect of reaction.effects) this.#applyEffect(node, step, effect);
    if (reaction.kind === 'error') {
      const { error } = reaction;
      throw new Violation('No exception', `n${node.id} stops with an error.`, [node.id], { error });
    }
    const before = event.kind === 'start' ? undefined : node.state;
    const committedCount = this.safety.committed.length;
    node.state = reaction.state;
    step.state = reaction.state;
    this.safety.checkState(node, before);
    for (const effect of reaction.effects) {
      if (effect.kind !== 'apply' || effect.command === null) continue;
      this.safety.checkApply(node.id, effect.command, node.appliedCount++);
    }
    // The safety checker has recorded the new commit, so a crash must not be placed before the end of the step that made it.
    const lastSent = this.safety.committed.length > committedCount ? undefined : step.sent.at(-1);
    node.savedAtCrash = lastSent === undefined ? node.saved : lastSent.saved;
    return step;
  }

  #applyEffect(node: WorldNode, step: Step, effect: Effect): void {
    step.effects.push(effect);
    switch (effect.kind) {
      case 'send':
        this.#send(node, step, effect);
        break;
      case 'setTimer':
        node.timers.set(effect.name, node.clockMs + Math.max(1, effect.delayMs));
        break;
      case 'clearTimer':
        node.timers.delete(effect.name);
        break;
      case 'persist':
        node.saved = effect.json;
        break;
      case 'apply':
        if (effect.command !== null) step.applied.push(effect.command);
        break;
      case 'print':
        if (step.printed.push(effect.text) > PRINTED_LINES_MAX) step.printed.shift();
        break;
      default:
        unreachable(effect);
    }
  }

  #send({ id: from, saved }: WorldNode, step: Step, { to, type, json }: Effect & { kind: 'send' }): void {
    const position = step.sent.length;
    const message = {
      id: this.sent.length,
      from,
      to,
      type,
      json,
      cause: step.action.id,
      position,
      saved,
      deliveryCount: 0,
    };
    this.sent.push(message);
    step.sent.push(message);
  }
}
