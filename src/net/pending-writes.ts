/**
 * Connections collect their output, so that one socket write carries all replies of a turn. A microtask does that
 * write, but cannot run while the node blocks its thread in a sync. So the node first calls {@link flushPendingWrites}.
 */
const pendingWrites: Set<() => void> = new Set();

/** Calls `write` once: in a microtask, or at the next {@link flushPendingWrites} if that comes first. */
export function writeSoon(write: () => void): void {
  pendingWrites.add(write);
  queueMicrotask(() => pendingWrites.delete(write) && write());
}

/** Does all pending writes of this thread, including those that they cause in lower protocol layers. */
export function flushPendingWrites(): void {
  for (const write of pendingWrites) if (pendingWrites.delete(write)) write();
}
