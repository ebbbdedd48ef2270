/** Crashes nodes repeatedly while clients write. */

import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import type { Cluster } from '../../src/cluster/cluster.ts';
import { Random } from '../../src/lib/random.ts';
import { Ledger } from '../live/ledger.ts';
import { Writers, checkLedger } from '../live/writers.ts';
import { awaitConvergence } from './support.ts';

/**
 * Crashes one, two or all three nodes at a time, until there have been at least `crashesMin` crashes. Then checks that
 * every node has all acknowledged writes.
 */
export async function crashRepeatedly(cluster: Cluster, crashesMin: number): Promise<void> {
  const random = new Random('crashes');
  const ledger = new Ledger();
  const clients = Array.from({ length: 8 }, () => cluster.client());
  const writers = new Writers({ ledger, clients, seed: 'crashes', concurrency: 4 });
  const startedMs = performance.now();
  let crashCount = 0;
  while (crashCount < crashesMin) {
    await sleep(random.int(0, 80));
    const firstIndex = random.int(0, 2);
    const victimCount = random.chance(0.4) ? 3 : random.chance(0.5) ? 2 : 1;
    const victims = cluster.nodes.filter((_, i) => (i - firstIndex + 3) % 3 < victimCount);
    await Promise.all(victims.map((node) => node.crash()));
    await Promise.all(victims.map((node) => node.restart()));
    crashCount += victimCount;
  }
  await writers.waitForAcknowledgement();
  await writers.stop();
  expect(writers.violations).toEqual([]);
  for (const { id } of cluster.nodes) {
    expect(await checkLedger(cluster.client({ node: id }), ledger)).toEqual([]);
  }
  await awaitConvergence(cluster);
  const { acknowledged, unknown } = ledger.totals;
  const seconds = ((performance.now() - startedMs) / 1000).toFixed(1);
  process.stdout.write(
    `${crashCount} crashes in ${seconds} s: ${acknowledged} writes acknowledged, ${unknown} unknown, 0 lost\n`,
  );
  expect(acknowledged).toBeGreaterThan(2 * crashCount);
}
