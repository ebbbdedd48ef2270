/** Measures processor time in a process that other tests share. */

const TRIES_MAX = 10;

/**
 * Measures the processor time of the function that `prepare` returns, in milliseconds. It takes the minimum of several tries, and
 * stops at the first one below `limitMs`. A slower try may have collected the garbage of earlier tests.
 */
export function measureMinCpuMs(limitMs: number, prepare: () => () => void): number {
  let leastMs = Infinity;
  for (let tries = 0; tries < TRIES_MAX && leastMs >= limitMs; tries++) {
    const run = prepare();
    const before = process.cpuUsage();
    run();
    const { user, system } = process.cpuUsage(before);
    leastMs = Math.min(leastMs, (user + system) / 1000);
  }
  return leastMs;
}
