/** Measures processor time in a process that other tests share. */

const TRIES_MAX = 10;

/**
 * Measures the processor time of the function that `prepare` returns, in milliseconds. Returns the minimum of several tries,
 * because a try may be slowed by collecting the garbage of earlier tests. Stops early when a try takes less than `limitMs`.
 */
export function measureMinCpuMs(limitMs: number, prepare: () => () => void): number {
  let minMs = Infinity;
  for (let tries = 0; tries < TRIES_MAX && minMs >= limitMs; tries++) {
    const run = prepare();
    const startUsage = process.cpuUsage();
    run();
    const { user, system } = process.cpuUsage(startUsage);
    minMs = Math.min(minMs, (user + system) / 1000);
  }
  return minMs;
}
