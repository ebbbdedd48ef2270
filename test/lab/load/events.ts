/** Helpers that load a student's code, and let its node handle one event. */

import { loadProgram } from '../../../src/lab/load/load-program.ts';
import type { CodeError, NodeEvent, NodeState, EventResult } from '../../../src/lab/protocol.ts';
import { writeFiles } from '../student-files.ts';

type Source = Parameters<typeof writeFiles>[0];

export const START: NodeEvent = { kind: 'start', peers: [2, 3], savedState: undefined };
export const TIMER: NodeEvent = { kind: 'timer', name: 'election' };

/** Starts node 1, and returns its reaction to `event`. If the start fails, returns that error reaction instead. */
export function runEvent(source: Source, event = TIMER): EventResult {
  const program = loadProgram(writeFiles(source));
  const startReaction = program.handle(1, START, 0.5);
  return startReaction.kind === 'error' ? startReaction : program.handle(1, event, 0.25);
}

export function readState(source: Source): NodeState {
  const reaction = runEvent(source);
  if (reaction.kind === 'error') throw new Error(JSON.stringify(reaction.error));
  return reaction.state;
}

export function readError(source: Source, event?: NodeEvent): CodeError {
  const reaction = runEvent(source, event);
  if (reaction.kind === 'ok') throw new Error('The node has no error');
  return reaction.error;
}
