/** Makes one step of a paused cluster, which delivers the messages that wait, and holds back those that they cause. */

import { at } from '../../lib/assert.ts';
import { describeIdleStep } from '../../script/stepping.ts';
import { LATENCY_MS } from '../search/liveness.ts';
import { findLeader, type LiveNode } from './live-node.ts';
import { isShortTimer, type Task } from './mailbox.ts';
import type { Scheduler } from './scheduler.ts';
import type { StepRecorder } from './step-recorder.ts';

/** A step lets at most this much of the cluster's time pass. Without a leader, there is an election to wait for. */
const STEP_MS_MAX = { withLeader: 1000, withoutLeader: 10_000 };
/** On a slow machine, a step in which nothing happens gives up after this much real time. */
const IDLE_REAL_MS_MAX = 700;

export interface StepperParts {
  readonly nodes: readonly LiveNode[];
  readonly scheduler: Scheduler;
  readonly recorder: StepRecorder;
}

interface StepResult {
  /** It says that nothing has happened, or it is empty. */
  readonly idleText: string;
  /** The clock advances to each event, and to the end of a time without any. */
  readonly advanceCount: number;
  readonly isCutShort: boolean;
}

/**
 * If no message waits, the step lets time run until a node does something worth a row.
 *
 * @param advancesMax ends the step in place of the limit on its real time
 */
export async function makeStep(
  parts: StepperParts,
  isStopped: () => boolean,
  advancesMax?: number,
): Promise<StepResult> {
  const { nodes, scheduler, recorder } = parts;
  let advanceCount = 0;
  const isEnded = (): boolean => isStopped() || advanceCount === advancesMax;
  const advance = async (untilMs: number, isDone: () => boolean, isHeld?: (task: Task) => boolean): Promise<void> => {
    while (!isEnded()) {
      advanceCount += 1;
      if (!(await scheduler.handleNext(untilMs, isHeld)) || isDone()) return;
    }
  };

  recorder.beginEpoch();
  const waitingTasks = new Set(recorder.listWaiting());
  const { recordCount } = recorder;
  const startMs = scheduler.nowMs;
  const limitMs = findLeader(nodes) === 0 ? STEP_MS_MAX.withoutLeader : STEP_MS_MAX.withLeader;
  const realDeadlineMs = advancesMax === undefined ? performance.now() + IDLE_REAL_MS_MAX : Infinity;
  const hasRecord = (): boolean => recorder.recordCount > recordCount;
  await advance(startMs + limitMs, () => hasRecord() || performance.now() > realDeadlineMs);
  if (!hasRecord()) {
    const idleText = isStopped() ? '' : describeIdleStep(Math.round(scheduler.nowMs - startMs));
    return { idleText, advanceCount, isCutShort: isEnded() || performance.now() > realDeadlineMs };
  }

  // The rest of the hop follows, except on slow links. The messages that it causes wait for the next step.
  const isHeld = (task: Task): boolean => recorder.isShown(task) && !waitingTasks.has(task);
  const { nowMs } = scheduler;
  const arrivalTimes = [...waitingTasks].map(({ dueMs }) => dueMs).filter((dueMs) => dueMs <= nowMs + LATENCY_MS);
  await advance(Math.max(nowMs, ...arrivalTimes), () => false, isHeld);
  await advance(findEndOfReactions(parts), () => false, isHeld);
  return { idleText: '', advanceCount, isCutShort: isEnded() };
}

/** Some nodes act on a message only at their next tick, or send from an outbox. That still belongs to the step. */
function findEndOfReactions({ nodes, scheduler, recorder }: StepperParts): number {
  const timers = [...recorder.silentNodes].flatMap((id) => [...at(nodes, id - 1).mailbox.timers.values()]);
  return timers.filter(isShortTimer).reduce((endMs, { dueMs }) => Math.max(endMs, dueMs), scheduler.nowMs);
}
