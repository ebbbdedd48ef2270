/**
 * Decides whether a command in the past is worth the rest of the run, which it would replace. Many commands show only
 * later whether they are refused or have nothing to do, so each is first played to its end in a trial run.
 */

import type { ClusterView } from '../../../cluster/view.ts';
import { getErrorMessage, hadNoEffect, OxideError } from '../../../lib/errors.ts';
import { type Action, formatAction, resolveLeader } from '../../../script/action.ts';
import { hasResponse } from '../../../script/script.ts';
import { isSentForClient } from '../../../sim/trace/trace-messages.ts';
import type { Trace } from '../../../sim/trace/trace.ts';
import type { LessonSetup } from '../../lessons/lesson.ts';
import { rewordRefusal } from './refusals.ts';
import type { Run } from './run.ts';

/** This outlasts the timeout of each command. One that still waits then, behind others, counts as a move. */
const TRIAL_MS_MAX = 60_000;
/** Even a slow disk has finished a write by then. */
const BUSY_MS_MAX = 1000;

/**
 * Plays a command in a run that the caller must then discard.
 *
 * @throws OxideError if the command is refused or changes nothing
 */
export async function checkMoveHasEffect(trial: Run, command: Action, { goals }: LessonSetup): Promise<void> {
  const { cluster, time, workload } = trial.executor;
  const action = resolveLeader(command, cluster.view().leader);
  const text = `\`${formatAction(action)}\``;
  if (action.kind === 'change' && action.change.kind === 'snapshot') {
    // The trial would come to the same end, but only after its client has waited for half a minute.
    const { id, state } = cluster.node(action.change.node);
    if (state === 'crashed' || state === 'frozen') {
      throw new OxideError('bad_request', `n${id} is ${state}, so it takes no snapshot`);
    }
  }

  const frameCount = time.trace().length;
  const before = summarizeTarget(trial, action);
  const { result } = await trial.makeMove(action);

  if (hasResponse(action) || action.kind === 'reset') {
    // The load would only make a long wait expensive.
    workload.stop();
    const error = await advanceToFailure(trial, result);
    const isMoveAnyway =
      action.kind === 'request' && (goals.includes('refused') || hasBegunRead(action, time.trace().slice(frameCount)));
    if (hadNoEffect(error) && !isMoveAnyway) {
      const reason = getErrorMessage(rewordRefusal(error, action, trial.frame));
      throw new OxideError('bad_request', `${text} would be refused at this moment: ${reason}`);
    }
    if (error !== undefined && mayTakeEffectLater(action, cluster.view())) return;
  }

  if (before === undefined || summarizeTarget(trial, action) !== before) return;
  if (action.kind === 'timeout' && (await advanceToElection(trial, action.node))) return;
  throw new OxideError('bad_request', `${text} changes nothing at this moment`);
}

/** Returns whether a server begins an election soon. One that is writing to its disk times out only after that write. */
function advanceToElection(trial: Run, node: number): Promise<boolean> {
  const hasBegun = (): boolean => trial.frame.servers.some(({ id, role }) => id === node && role !== 'follower');
  return trial.advance(BUSY_MS_MAX, hasBegun);
}

/** Lets time pass until the command has ended, and returns its error if it has failed. */
async function advanceToFailure(trial: Run, result: Promise<unknown>): Promise<unknown> {
  let ending: { readonly error?: unknown } | undefined;
  void result.then(
    () => (ending = {}),
    (error: unknown) => (ending = { error }),
  );
  await trial.advance(TRIAL_MS_MAX, () => ending !== undefined);
  return ending?.error;
}

/**
 * Whether a command with an unknown outcome waits at a server, so that a later move may let it take effect. A transfer
 * has that outcome even if its target has just crashed.
 */
function mayTakeEffectLater(action: Action, { nodes }: ClusterView): boolean {
  if (action.kind !== 'change') return true;
  const { change } = action;
  if (change.kind === 'promote') {
    return nodes.some(({ id, memberRole }) => id === change.node && memberRole === 'learner');
  }
  return change.kind !== 'transfer' && change.kind !== 'snapshot';
}

/** A read that waits for a majority is worth watching, and the student's next move may still let it succeed. */
function hasBegunRead({ request }: Action<'request'>, frames: Trace): boolean {
  if (request.kind !== 'get') return false;
  return frames.some(({ servers, events, sent }) => {
    const leaderIds = servers.filter(({ role }) => role === 'leader').map(({ id }) => id);
    return (
      sent.some(isSentForClient) || events.some((each) => each.kind === 'request' && leaderIds.includes(each.server))
    );
  });
}

/**
 * Describes what a command is meant to change, or returns undefined if its success is enough. While a command takes its
 * time, the rest of the cluster changes by itself.
 */
function summarizeTarget(trial: Run, action: Action): string | undefined {
  const { cluster, workload } = trial.executor;
  const { nodes, links, leader } = cluster.view();
  if (action.kind === 'change' && 'node' in action.change) {
    const { kind, node } = action.change;
    const target = nodes.find(({ id }) => id === node);
    if (kind === 'transfer') return `${leader}`;
    return kind === 'snapshot' ? `${target?.status?.snapshotIndex}` : `${target?.memberRole}`;
  }
  if (hasResponse(action) || action.kind === 'reset') return undefined;

  const faults = nodes.map(({ state, hardware, isIsolated, group }) => [state, hardware, isIsolated, group]);
  const { servers, pending } = trial.frame;
  return JSON.stringify([faults, links, servers, pending, workload.rate, trial.heldTraffic]);
}
