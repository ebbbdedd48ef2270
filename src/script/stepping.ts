/** What the demo and the lab answer to the commands that pause and step a real cluster. */

import type { RunResult } from '../cluster/pause.ts';
import { OxideError } from '../lib/errors.ts';
import type { Condition } from './conditions.ts';

export function formatDuration(ms: number): string {
  return ms % 1000 === 0 ? `${ms / 1000}s` : `${ms}ms`;
}

/** Refuses a `pause` or a `resume` that would change nothing. */
export function checkPauseChange(
  kind: 'pause' | 'resume',
  { isPaused, isStepping }: { readonly isPaused: boolean; readonly isStepping: boolean },
): void {
  if (kind === 'resume' && !isPaused) throw new OxideError('bad_request', 'the cluster is not paused');
  if (kind === 'pause' && isPaused && !isStepping) throw new OxideError('bad_request', 'the cluster is already paused');
}

/** Refuses a `timeout` of a node whose election timer cannot be running. */
export function checkCanTimeOut(node: number, state: string, role: string | undefined): void {
  if (state !== 'running') {
    throw new OxideError('bad_request', `n${node} is ${state}, so its election timer is not running`);
  }
  if (role === 'leader') {
    throw new OxideError('bad_request', `n${node} is a leader, and a leader has no election timer`);
  }
}

export function describeIdleStep(ms: number): string {
  return `nothing happened between the nodes in ${formatDuration(ms)}, apart from heartbeats and retries`;
}

interface EndedRun {
  readonly result: RunResult;
  /** What was last found instead of the condition. */
  readonly mismatch: string | undefined;
  readonly limitMs: number;
  /** How long a run waits for a message before it is `idle`. */
  readonly stepMsMax: number;
}

/** @throws OxideError `unavailable` with what was found instead, if the run has ended by itself without success */
export function concludeRun({ description }: Condition, { result, mismatch, limitMs, stepMsMax }: EndedRun): string {
  if (result === 'met') return `now ${description}`;
  if (result === 'metAlready') return `no step was needed, because ${description}`;
  if (result === 'cancelled') return 'interrupted';

  const endings = {
    idle: `no message needed a step for ${formatDuration(stepMsMax)}`,
    timeUp: `its limit of ${formatDuration(limitMs)} has passed`,
    busy: 'new messages kept coming, so that no time could pass',
  };
  throw new OxideError('unavailable', `${endings[result]}, and it found ${mismatch}`);
}
