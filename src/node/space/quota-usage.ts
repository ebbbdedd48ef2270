/**
 * The usage of one quota, of the disk or of the heap. The rejection of writes, the warning and the metrics all follow
 * from it.
 */

/**
 * A warning begins at the first fraction of the quota and ends below the second, so that the log does not repeat it.
 */
const WARNING_RATIO = 3 / 4;
const WARNING_END_RATIO = 2 / 3;

export function isNearlyFull(usedBytes: number, spareBytes: number): boolean {
  return usedBytes >= WARNING_RATIO * (usedBytes + spareBytes);
}

export class QuotaUsage {
  usedBytes = 0;
  /** Writes stop when `usedBytes` exceeds this limit. It is Infinity if there is no quota. */
  limitBytes: number = Infinity;
  level: 'ok' | 'nearlyFull' | 'full' = 'ok';

  get ratio(): number {
    return this.usedBytes / this.limitBytes;
  }

  /**
   * Records a measurement, and returns the level before it.
   *
   * @param spareBytes the bytes until writes stop
   * @param resumeBytes the spare bytes that a full store needs. Without this hysteresis, the next write would fill it
   *   again.
   */
  update(usedBytes: number, spareBytes: number, resumeBytes: number): QuotaUsage['level'] {
    const previousLevel = this.level;
    const staysFull = previousLevel === 'full' && spareBytes < resumeBytes;
    const warningRatio = previousLevel === 'nearlyFull' ? WARNING_END_RATIO : WARNING_RATIO;

    this.limitBytes = Math.max(1, usedBytes + spareBytes);
    // The metrics must not show free space while writes are still rejected.
    this.usedBytes = staysFull ? Math.max(usedBytes, this.limitBytes) : usedBytes;

    if (staysFull || spareBytes < 0) this.level = 'full';
    else if (this.ratio >= warningRatio) this.level = 'nearlyFull';
    else this.level = 'ok';
    return previousLevel;
  }
}
