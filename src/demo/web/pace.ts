/** Decides how fast a trace is played, and at which of its frames single-stepping stops. */
import type { Frame, Message, Trace } from '../../sim/time-travel/trace.ts';

/**
 * Speeds are multiples of real time. The chosen speed applies while only heartbeats are in flight, and the other speeds are
 * relative to it.
 */
export const DEFAULT_SPEED = 0.02;
const EMPTY_NETWORK_FACTOR = 6;
const QUIET_FACTOR = 20;
/** At the default speed, any message but a heartbeat takes this much real time to cross its link. */
const FLIGHT_MS = 700;
/** Time speeds up after there have been only heartbeats for this long. */
const QUIET_AFTER_MS = 120;

/** Returns the position of the last frame at or before a moment, or 0 if there is none. */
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

/** Whether more happens in a frame than routine heartbeats. */
export function isNotable(
  { occurrences, received, sent, servers }: Frame,
  before: Frame | undefined,
): boolean {
  if (occurrences.length > 0 || !received.every(isRoutine) || !sent.every(isRoutine)) return true;
  return servers.some(({ role, status, currentTerm, commitIndex }, i) => {
    const old = before?.servers[i];
    return (
      role !== old?.role ||
      status !== old.status ||
      currentTerm !== old.currentTerm ||
      commitIndex !== old.commitIndex
    );
  });
}

/** Returns the speed at a moment: slow while messages are in flight, and fast while nothing happens. */
export function chooseSpeed(trace: Trace, atMs: number, chosenSpeed: number): number {
  const index = findFrameIndex(trace, atMs);
  const messagesInFlight = (trace[index]?.pending ?? []).filter(
    ({ status, message }) => status === 'inFlight' && (message.dueMs ?? 0) > atMs,
  );
  const flightsMs = messagesInFlight.flatMap(({ message }) =>
    isRoutine(message) ? [] : [Math.max(2, (message.dueMs ?? 0) - message.sentMs)],
  );
  if (flightsMs.length > 0)
    return chosenSpeed * Math.min(EMPTY_NETWORK_FACTOR, Math.min(...flightsMs) / FLIGHT_MS / DEFAULT_SPEED);
  const recentFrames = trace.slice(findFrameIndex(trace, atMs - QUIET_AFTER_MS), index + 1);
  const isQuiet = !recentFrames.some((frame, i) => i > 0 && isNotable(frame, recentFrames[i - 1]));
  if (messagesInFlight.length > 0) return isQuiet ? chosenSpeed * EMPTY_NETWORK_FACTOR : chosenSpeed;
  return chosenSpeed * (isQuiet ? QUIET_FACTOR : EMPTY_NETWORK_FACTOR);
}
