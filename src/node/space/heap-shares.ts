/**
 * How a node divides its heap. After the code, one half is the **quota**: the data allowed, which are keys, history,
 * leases and sessions. The other half is the **headroom**, in which the node does its work. The **free heap** is the
 * headroom plus the part of the quota that the data do not use.
 *
 * ```text
 * share                     of                 held
 * history              1/4  the unused quota   until the next compaction
 * writes in flight     1/2  the unused quota   until they are applied
 * ended leases         1/8  the unused quota   until newer ones or the data displace them
 *
 * one large read       1/3  the free heap      while it runs; large reads wait for each other
 * result of an entry   1/5  the headroom       until it is encoded
 * backlogs of watches  1/8  the headroom       until the watches have caught up
 * garbage              1/2  the headroom       while a snapshot or a backup runs
 * clients              all  the headroom       until they have read; mostly buffers, which lie outside the heap
 * ```
 *
 * The first three shares fit into the quota together, except for the last MiB in flight. In a full store, a read, a
 * result and the backlogs can be used up together, and take about two thirds of the headroom. Garbage fits beside any
 * two of them except a read and a result. Nothing prevents that combination, but it needs half of a full store to be
 * replaced during one backup.
 *
 * These sums leave out what clients hold inside the heap. They also need a headroom of 24 MiB, which is a heap of 64
 * MiB. In a smaller one, the minimums of a read and a result exceed their shares.
 */
const MIB = 2 ** 20;
const CODE_BYTES = 16 * MIB;

/** Returns the data allowed in a heap that has `heapBytes` for long-lived objects. */
export function computeQuotaBytes(heapBytes: number): number {
  return Math.max(MIB, Math.floor((heapBytes - CODE_BYTES) / 2));
}

/** Returns the heap that stays free when the data have reached the quota. */
export function computeHeadroomBytes(quotaBytes: number): number {
  return quotaBytes;
}

export function computeHistoryBytes(unusedQuotaBytes: number): number {
  return Math.max(0, unusedQuotaBytes / 4);
}

/**
 * Only half of the unused quota is admitted at once, so that the history can be compacted before overwrites fill the
 * store. The minimum lets a full store still batch renewals and deletions.
 */
export function computeInFlightBytes(unusedQuotaBytes: number): number {
  return Math.max(MIB, unusedQuotaBytes / 2);
}

export function computeEndedLeaseBytes(unusedQuotaBytes: number): number {
  return Math.max(0, unusedQuotaBytes / 8);
}

/** The minimum is enough for a page of keys. */
export function computeReadBytes(freeHeapBytes: number): number {
  return Math.max(8 * MIB, freeHeapBytes / 3);
}

/** The key-values in the result of one entry, at some 450 bytes each. Every replica builds that result. */
export function computeResultKeys(headroomBytes: number): number {
  return Math.max(10_000, Math.floor(headroomBytes / 2048));
}

export function computeBacklogBytes(headroomBytes: number): number {
  return headroomBytes / 8;
}

/** A backup or a snapshot keeps compacted versions in memory. They may exceed the quota by this much. */
export function computeGarbageBytes(headroomBytes: number): number {
  return headroomBytes / 2;
}

/**
 * The pending requests and unread responses of all clients, up to the server's own limit. The minimum fits any one
 * request.
 */
export function computeClientBytes(headroomBytes: number, limitBytes: number): number {
  return Math.max(32 * MIB, Math.min(headroomBytes, limitBytes));
}

/**
 * The memory that sessions may keep in a nearly full store. A client that crashes leaves its session behind, and
 * deleting keys does not remove it. When space runs low, the leader therefore proposes an entry that evicts the least
 * recently used sessions, until the others fit into this size.
 */
export function computeSessionBytes(usedBytes: number): number {
  return Math.max(2 ** 16, Math.floor(usedBytes / 16));
}
