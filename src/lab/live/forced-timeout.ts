/**
 * Forces a student's node to time out. The lab does not know which of its timers is the election timer, or whether it
 * counts ticks. So the node's own time passes, as in the search, and its timers fire in their order.
 */

import { at } from '../../lib/assert.ts';
import { TICKS_MAX } from '../search/simulation.ts';
import type { LiveNode } from './live-node.ts';
import type { Step } from './mailbox.ts';
import type { Scheduler } from './scheduler.ts';
import type { StepRecorder } from './step-recorder.ts';
import { formatName } from './step-text.ts';

/** Returns a text that says which timer has fired, and whether an election has begun. The node must have a timer. */
export async function forceTimeout(node: LiveNode, scheduler: Scheduler, recorder: StepRecorder): Promise<string> {
  const { id } = node;
  recorder.addAction(id, 'is forced to time out');
  const steps = await fireTimers(node, scheduler);

  const last = at(steps, steps.length - 1);
  const name = getTimerName(last);
  const count = steps.filter((step) => getTimerName(step) === name).length;
  const result = node.status === 'crashed' ? `n${id} is down` : describeResult(id, last);
  return `forced timer "${formatName(name)}"${count === 1 ? '' : ` ${count} times`}: ${result}`;
}

/** A leader's heartbeats would go on for ever, so each of its timers fires only once. */
async function fireTimers({ mailbox, state }: LiveNode, scheduler: Scheduler): Promise<readonly Step[]> {
  const isLeader = state.role === 'leader';
  const leaderTimers = [...mailbox.timers].toSorted(([, a], [, b]) => a.dueMs - b.dueMs).map(([name]) => name);
  const steps: Step[] = [];
  while (steps.length < TICKS_MAX && mailbox.status === 'running') {
    const name = leaderTimers[steps.length];
    const leaderTimer = name === undefined ? undefined : mailbox.timers.get(name);
    const timer = isLeader ? leaderTimer : mailbox.findNextTimer();
    if (timer === undefined) break;
    const skippedMs = Math.max(0, timer.dueMs - scheduler.nowMs);
    for (const each of mailbox.timers.values()) each.dueMs -= skippedMs;
    timer.isForced = true;

    const step = await scheduler.handle(timer);
    if (step === undefined) break;
    steps.push(step);
    const { before, after } = step;
    const hasChanged = after.role !== before.role || after.currentTerm > before.currentTerm;
    if (hasChanged || (!isLeader && findBroadcast(step) !== undefined)) break;
  }
  return steps;
}

function describeResult(id: number, step: Step): string {
  const { role, currentTerm } = step.after;
  if (hasCampaigned(step)) return `n${id} is a ${role} in term ${currentTerm}`;
  const type = role === 'leader' ? undefined : findBroadcast(step);
  const outcome =
    type === undefined ? 'no election began' : `n${id} sent ${formatName(type)}, but no election has begun yet`;
  return `${outcome}. n${id} is a ${role} in term ${currentTerm}`;
}

function hasCampaigned({ before, after }: Step): boolean {
  return after.role !== 'follower' && after.currentTerm > before.currentTerm;
}

/**
 * Returns the type of a message to several peers, such as a pre-vote. A message to one peer is rather a late reply from
 * an outbox, after which the node's time must go on.
 */
function findBroadcast({ effects }: Step): string | undefined {
  const sends = effects.filter((effect) => effect.kind === 'send');
  return new Set(sends.map(({ to }) => to)).size > 1 ? sends.at(-1)?.type : undefined;
}

function getTimerName({ task: { event } }: Step): string {
  return event.kind === 'timer' ? event.name : '';
}
