/**
 * Decides when a store at rest saves a snapshot. Replaying a log takes much longer than loading the same data from a
 * snapshot, so this shortens the next restart, at a time when hardly any write has to wait for it.
 */

/** A store is at rest if its log has grown by at most `REST_GROWTH_BYTES_MAX` for this long. */
const REST_MS = 30_000;
/** This allows for the few writes that never cease, such as those that renew a lock. */
const REST_GROWTH_BYTES_MAX = 64 * 1024;
/** A log is worth a snapshot if it has this size, and also the fraction `LOG_RATIO_MIN` of the snapshot's size. */
const LOG_BYTES_MIN = 4 * 2 ** 20;
const LOG_RATIO_MIN = 1 / 16;
/**
 * The minimum interval between two snapshots at rest, which bounds their cost if writes come in bursts. Other snapshots
 * do not count, because a store that was just filled has always saved one recently.
 */
const INTERVAL_MS_MIN = 5 * 60_000;

export class RestSchedule {
  #quietSinceMs = -Infinity;
  /** The size of the entries that were applied since `#quietSinceMs`. */
  #growthBytes = 0;
  #lastSnapshotMs = -Infinity;

  recordApplied(bytes: number, nowMs: number): void {
    this.#growthBytes += bytes;
    if (this.#growthBytes <= REST_GROWTH_BYTES_MAX) return;
    this.#growthBytes = 0;
    this.#quietSinceMs = nowMs;
  }

  /** Records that a snapshot has begun while {@link isDue} was true. */
  recordSnapshot(nowMs: number): void {
    this.#lastSnapshotMs = nowMs;
  }

  /**
   * This needs no timer of its own, because Raft's timer gives even an idle node regular turns.
   *
   * @param loggedBytes the size of the entries since the newest snapshot
   * @param snapshotBytes the estimated size of the next snapshot
   */
  isDue(loggedBytes: number, snapshotBytes: number, nowMs: number): boolean {
    const isLogLarge = loggedBytes >= Math.max(LOG_BYTES_MIN, snapshotBytes * LOG_RATIO_MIN);
    return isLogLarge && this.isAtRest(nowMs) && nowMs >= this.#lastSnapshotMs + INTERVAL_MS_MIN;
  }

  isAtRest(nowMs: number): boolean {
    return nowMs >= this.#quietSinceMs + REST_MS;
  }
}
