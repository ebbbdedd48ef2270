/**
 * Finds the moments at which a crash would do harm. Figure 2 demands that a node persists its term, vote and log before
 * it responds. After each send, the node is therefore rebuilt from what it had persisted by then, and the copy is
 * compared with the original. A difference is not a failure, because some differences are harmless. It only tells the
 * adversary when to crash the node.
 */

import { at } from '../../lib/assert.ts';
import type { NodeState, Note } from '../protocol.ts';
import { countCommonEntries } from './safety.ts';
import { type Step, type LabSimulation, listCalls } from './simulation.ts';
import { readMessageField } from './trace.ts';

/** The instance id under which the program keeps the rebuilt copy of a node. No node has this id. */
const COPY_INSTANCE_ID = 0;
const CACHED_COPIES_MAX = 10_000;

type PersistentField = 'currentTerm' | 'votedFor' | 'log';

/** What a node would lose in a crash right after a send or a write. */
interface StateLoss {
  /** The number of sends and writes of the step that come before the crash. */
  readonly callCount: number;
  readonly fields: readonly PersistentField[];
}

/** A write that holds neither the state before its step nor the state after it. */
interface PartialWrite extends StateLoss {
  /** Whether the write lacks a term, a vote or an entry that the step as a whole does not give up. */
  readonly isRegression: boolean;
}

function isRegression({ previousState, state }: Step, copy: NodeState | undefined): boolean {
  if (copy === undefined || copy.currentTerm < previousState.currentTerm) return true;
  const { currentTerm, votedFor, log } = previousState;
  const hasLostVote = copy.currentTerm === currentTerm && votedFor !== null && copy.votedFor !== votedFor;
  return hasLostVote || countCommonEntries(log, copy.log) < countCommonEntries(log, state.log);
}

/** Returns the fields of `state` that a node has lost if it restarts as `copy`. */
export function findLostFields(state: NodeState, copy: NodeState | undefined): readonly PersistentField[] {
  if (copy === undefined) return ['currentTerm', 'votedFor', 'log'];
  const fields: PersistentField[] = [];
  if (copy.currentTerm < state.currentTerm) fields.push('currentTerm');
  // A constructor may start an election at once. In the later term, the old vote no longer matters.
  if (copy.currentTerm <= state.currentTerm && copy.votedFor !== state.votedFor) fields.push('votedFor');
  if (countCommonEntries(state.log, copy.log) < Math.max(state.log.length, copy.log.length)) fields.push('log');
  return fields;
}

export class PersistenceChecker {
  /**
   * Describes the first step that ended with unpersisted state. The note is shown to the student if no crash after such
   * a step leads to a violation.
   */
  note: Note | undefined;
  /** Whether any step so far had a partial write. */
  hasSeenPartialWrite = false;
  /**
   * Caches the state of each rebuilt copy, because many runs persist the same states. The value is undefined if the
   * constructor failed.
   */
  readonly #copies = new Map<string, NodeState | undefined>();

  /** Finds the last send of a step after which a crash would lose state, or else such a write. */
  findStateLoss(simulation: LabSimulation, step: Step): StateLoss | undefined {
    const calls = listCalls(step);
    const [partialWrite] = this.listPartialWrites(simulation, step);
    this.hasSeenPartialWrite ||= partialWrite !== undefined;

    for (const message of step.sent.toReversed()) {
      const copy = this.#rebuildState(simulation, step.node, message.savedState);
      const fields = findLostFields(step.state, copy);
      if (fields.length === 0) continue;

      // Only the last message of a step produces a note. The lab reads the state at the end of the step, so at an
      // earlier send the missing change may not have been made yet. That also holds for a timer that works through a
      // queue, and changes and persists the state after its last send, unless the message has a term that was not
      // persisted.
      const mayPrecedeChange =
        step.input.kind === 'timer' &&
        calls.at(-1)?.kind === 'persist' &&
        Number(readMessageField(message, 'term') ?? 0) <= (copy?.currentTerm ?? -1);
      if (message === step.sent.at(-1) && !mayPrecedeChange) {
        const lossText = `a crash would have lost its ${fields.join(' and ')}`;
        const resultText = 'The lab crashed nodes at such moments, but no property was violated.';
        this.note ??= {
          text: `A ${step.state.role} sent ${message.type} at a moment when ${lossText}. ${resultText}`,
          reread: 'State: what is persistent, and when it is written',
        };
      }

      const sends = calls.filter(({ kind }) => kind === 'send');
      return { callCount: calls.indexOf(at(sends, message.position)) + 1, fields };
    }
    return partialWrite;
  }

  /** Returns the partial writes that come before the last write of a step. */
  listPartialWrites(simulation: LabSimulation, step: Step): readonly PartialWrite[] {
    const calls = listCalls(step);
    const partialWrites: PartialWrite[] = [];
    for (const write of calls.filter((call) => call.kind === 'persist').slice(0, -1)) {
      const copy = this.#rebuildState(simulation, step.node, write.json);
      const fields = findLostFields(step.previousState, copy);
      if (fields.length > 0 && findLostFields(step.state, copy).length > 0) {
        partialWrites.push({ callCount: calls.indexOf(write) + 1, fields, isRegression: isRegression(step, copy) });
      }
    }
    return partialWrites;
  }

  #rebuildState(simulation: LabSimulation, from: number, savedState: string | undefined): NodeState | undefined {
    const key = `${from} ${savedState}`;
    if (!this.#copies.has(key)) {
      if (this.#copies.size === CACHED_COPIES_MAX) this.#copies.clear();
      const copy = simulation.program.handle(
        from,
        { kind: 'start', peers: simulation.node(from).peers, savedState },
        0,
        COPY_INSTANCE_ID,
      );
      this.#copies.set(key, copy.kind === 'ok' ? copy.state : undefined);
    }
    const state = this.#copies.get(key);
    return state && simulation.safety.expand(state);
  }
}
