/** Measures processor time in a process that other tests share. */

const TRIES_MAX = 10;

/**
 * Measures the processor time of the function that `prepare` returns, in milliseconds. It takes the minimum of several tries, and
 * stops at the first one below `limitMs`. A slower try may have collected the garbage of earlier tests.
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
