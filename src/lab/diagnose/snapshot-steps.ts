/** Reads what the steps of a run have done with snapshots. */

import type { NodeState } from '../protocol.ts';
import { type Trace, type TracedMessage, type TracedStep, readMessageField, seemsSnapshot } from '../search/trace.ts';

export function getSnapshotIndex({ snapshot }: NodeState): number {
  return snapshot?.index ?? 0;
}

export function receivesSnapshot({ receivedMessage: message }: TracedStep): boolean {
  return message?.purpose === 'append request' && seemsSnapshot(message);
}

export function hasNewSnapshot({ input, previousState, state }: TracedStep): boolean {
  return input.kind !== 'restart' && getSnapshotIndex(state) !== getSnapshotIndex(previousState);
}

export function findRestoredData({ effects }: TracedStep): string | undefined {
  return effects.findLast((effect) => effect.kind === 'restore')?.data;
}

/** Returns the last step in which a node has replaced its state machine, or should have. Such a step is a _load_. */
export function findLastLoad({ steps }: Trace, node: number): TracedStep | undefined {
  return steps.findLast(
    (step) =>
      step.node === node &&
      (step.input.kind === 'restart' ||
        findRestoredData(step) !== undefined ||
        (hasNewSnapshot(step) && getSnapshotIndex(step.state) > step.previousState.commitIndex)),
  );
}

/** Returns by how much the student's indexes are lower than the paper's, if a request for votes shows that. */
export function inferIndexOffset(request: TracedMessage | undefined): number | undefined {
  const lastLogIndex = readMessageField(request, 'lastLogIndex');
  if (request === undefined || typeof lastLogIndex !== 'number') return undefined;
  return request.senderState.log.length - lastLogIndex;
}
