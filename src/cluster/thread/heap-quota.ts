/** Derives the quota of the memory engine (node/space/memory-quota.ts) from the heap limit. */
import { totalmem } from 'node:os';
import { getHeapStatistics } from 'node:v8';
import { resourceLimits } from 'node:worker_threads';
import { computeQuotaBytes } from '../../node/space/heap-shares.ts';

/**
 * Returns the quota in bytes for the nodes of this thread. node/space/heap-shares.ts says what the rest of the heap is
 * for.
 *
 * @param threadCount the number of threads with nodes. Each has a heap of its own, but they share the machine's memory
 */
export function computeHeapQuota(threadCount: number): number {
  const heapBytes = getHeapStatistics().heap_size_limit - (resourceLimits.maxYoungGenerationSizeMb ?? 48) * 2 ** 20;
  const shareBytes = Math.min(totalmem(), process.constrainedMemory() || Infinity) / threadCount;
  return computeQuotaBytes(Math.min(heapBytes, shareBytes / 2));
}
