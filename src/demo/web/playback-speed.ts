/** Decides how fast a trace is played, and at which of its frames single-stepping stops. */
import type { Frame, Message, Trace } from '../../sim/time-travel/trace.ts';

/**
 * A speed is the ratio of virtual time to real time. The speed that the student chooses is a base value. It is multiplied by
 * `EMPTY_NETWORK_FACTOR` while no message is in flight, or by `QUIET_FACTOR` if the cluster is also quiet (see `QUIET_AFTER_MS`).
 */
export const DEFAULT_SPEED = 0.02;
const EMPTY_NETWORK_FACTOR = 6;
const QUIET_FACTOR = 20;
/** At the default speed, any message other than a heartbeat takes this much real time to cross its link. */
const FLIGHT_MS = 700;
/** The cluster counts as quiet, and playback speeds up, once there have been only heartbeats for this much virtual time. */
const QUIET_AFTER_MS = 120;

/** Returns the index of the last frame at or before `atMs`, or 0 if there is none. */
export function findFrameIndex(trace: Trace, atMs: number): number {
  let [low, high] = [0, trace.length - 1];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if ((trace[middle]?.atMs ?? 0) <= atMs) low = middle;
    else high = middle - 1;
  }
  return low;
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

/** Returns the speed at a moment: slow while messages are in flight, and fast while nothing happens. */
export function chooseSpeed(trace: Trace, atMs: number, chosenSpeed: number): number {
  const index = findFrameIndex(trace, atMs);
  const messagesInFlight = (trace[index]?.pending ?? []).filter(
    ({ status, message }) => status === 'inFlight' && (message.dueMs ?? 0) > atMs,
  );
  const flightTimesMs = messagesInFlight.flatMap(({ message }) =>
    isRoutine(message) ? [] : [Math.max(2, (message.dueMs ?? 0) - message.sentMs)],
  );
  if (flightTimesMs.length > 0)
    return chosenSpeed * Math.min(EMPTY_NETWORK_FACTOR, Math.min(...flightTimesMs) / FLIGHT_MS / DEFAULT_SPEED);
  const recentFrames = trace.slice(findFrameIndex(trace, atMs - QUIET_AFTER_MS), index + 1);
  const isQuiet = !recentFrames.some((frame, i) => i > 0 && isNotable(frame, recentFrames[i - 1]));
  if (messagesInFlight.length > 0) return isQuiet ? chosenSpeed * EMPTY_NETWORK_FACTOR : chosenSpeed;
  return chosenSpeed * (isQuiet ? QUIET_FACTOR : EMPTY_NETWORK_FACTOR);
}
