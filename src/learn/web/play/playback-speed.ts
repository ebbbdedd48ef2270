/** Decides how fast a trace is played, and at which of its frames single-stepping stops. */

import { at } from '../../../lib/assert.ts';
import type { Frame, Message, Trace } from '../../../sim/trace/trace.ts';
import { summarizeProgress } from '../../lessons/dead-end.ts';

/**
 * A speed is the ratio of virtual time to real time. The speed that the student chooses is a base value. It is
 * multiplied by `EMPTY_NETWORK_FACTOR` while no message is in flight, or by `QUIET_FACTOR` if the cluster is also quiet
 * (see `QUIET_AFTER_MS`).
 */
export const DEFAULT_SPEED = 0.02;
const EMPTY_NETWORK_FACTOR = 6;
const QUIET_FACTOR = 20;
/** At the default speed, any message other than a heartbeat takes this much real time to cross its link. */
const FLIGHT_MS = 700;
/**
 * The cluster counts as quiet, and playback speeds up, once there have been only heartbeats for this much virtual time.
 */
const QUIET_AFTER_MS = 120;
/**
 * Playback skips ahead, at `SKIP_FACTOR` times the chosen speed, once the cluster has only repeated itself for this
 * long.
 */
const SKIP_AFTER_MS = 400;
const SKIP_FACTOR = 100;
/** Skipping ends this long before an election timer fires, so that the student sees the election begin. */
const SKIP_MARGIN_MS = 30;

/** Returns the index of the last frame at or before `atMs`, or 0 if there is none. */
export function findFrameIndex(trace: Trace, atMs: number): number {
  let low = 0;
  let high = trace.length - 1;
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if ((trace[middle]?.atMs ?? 0) <= atMs) low = middle;
    else high = middle - 1;
  }
  return low;
}

/** Returns the times of the frames around a moment, if the trace has dropped the frames between them. */
export function findGap(trace: Trace, atMs: number): { readonly fromMs: number; readonly toMs: number } | undefined {
  const index = findFrameIndex(trace, atMs);
  const nextFrame = trace[index + 1];
  return nextFrame?.gap === undefined ? undefined : { fromMs: at(trace, index).atMs, toMs: nextFrame.atMs };
}

function isRoutine({ rpc, kind }: Message): boolean {
  return rpc === 'other' || (rpc === 'heartbeat' && kind !== 'rejected');
}

/** Whether anything other than routine heartbeats happens in a frame. */
export function isNotable({ events, received, sent, servers }: Frame, previousFrame: Frame | undefined): boolean {
  if (events.length > 0 || !received.every(isRoutine) || !sent.every(isRoutine)) return true;
  return servers.some(({ role, status, currentTerm, commitIndex }, i) => {
    const previousState = previousFrame?.servers[i];
    return (
      role !== previousState?.role ||
      status !== previousState.status ||
      currentTerm !== previousState.currentTerm ||
      commitIndex !== previousState.commitIndex
    );
  });
}

/** Whether only heartbeats flow, apart from the elections of servers that were already failing to win them before. */
function isRepeating(trace: Trace, atMs: number): boolean {
  const getServers = (agoMs: number): Frame['servers'] => trace[findFrameIndex(trace, atMs - agoMs)]?.servers ?? [];
  const present = getServers(0);
  const recent = getServers(SKIP_AFTER_MS);
  const earlier = getServers(2 * SKIP_AFTER_MS);
  const frames = trace.slice(findFrameIndex(trace, atMs - SKIP_AFTER_MS) + 1, findFrameIndex(trace, atMs) + 1);
  if (summarizeProgress(present) !== summarizeProgress(recent) || frames.some(({ events }) => events.length > 0)) {
    return false;
  }
  const wasStalled = summarizeProgress(recent) === summarizeProgress(earlier);
  return present.every(({ role, currentTerm, electionTimer }, i) => {
    const wasFailing = wasStalled && (role === 'preCandidate' || recent[i]?.currentTerm !== earlier[i]?.currentTerm);
    const isTimerDue = (electionTimer?.deadlineMs ?? Infinity) < atMs + SKIP_MARGIN_MS;
    return wasFailing || (currentTerm === recent[i]?.currentTerm && !isTimerDue);
  });
}

/** Returns the speed at a moment: slow while messages are in flight, and fast while nothing happens. */
export function chooseSpeed(trace: Trace, atMs: number, chosenSpeed: number): number {
  if (isRepeating(trace, atMs)) return chosenSpeed * SKIP_FACTOR;

  const index = findFrameIndex(trace, atMs);
  const { pending = [], servers = [] } = trace[index] ?? {};
  // A leader keeps sending entries to a crashed server. Those messages are not worth waiting for.
  const isDown = (id: number): boolean => servers.some((each) => each.id === id && each.status === 'crashed');
  const messagesInFlight = pending
    .filter(({ status, message }) => status === 'inFlight' && (message.dueMs ?? 0) > atMs && !isDown(message.to))
    .map(({ message }) => message);

  const chooseFactor = (messages: readonly Message[]): number => {
    const flightMs = Math.min(...messages.map(({ dueMs = 0, sentMs }) => Math.max(2, dueMs - sentMs)));
    return Math.min(EMPTY_NETWORK_FACTOR, flightMs / FLIGHT_MS / DEFAULT_SPEED);
  };
  if (!messagesInFlight.every(isRoutine)) {
    return chosenSpeed * chooseFactor(messagesInFlight.filter((each) => !isRoutine(each)));
  }

  const recentFrames = trace.slice(findFrameIndex(trace, atMs - QUIET_AFTER_MS), index + 1);
  // A message counts when it arrives, so that retries across a cut link do not slow playback down.
  const isQuiet = !recentFrames.some((frame, i) => i > 0 && isNotable({ ...frame, sent: [] }, recentFrames[i - 1]));
  if (messagesInFlight.length > 0) {
    return chosenSpeed * (isQuiet ? EMPTY_NETWORK_FACTOR : Math.max(1, chooseFactor(messagesInFlight)));
  }
  return chosenSpeed * (isQuiet ? QUIET_FACTOR : EMPTY_NETWORK_FACTOR);
}
