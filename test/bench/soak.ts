/** `npm run tool -- soak` shows whether the memory of a cluster keeps growing under a steady load. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Cluster } from '../../src/index.ts';
import { describeMachine, printProgress, printResult, readArguments } from '../live/report.ts';

const IN_FLIGHT = 256;
const KEY_COUNT = 10_000;
const VALUE = 'v'.repeat(100);
const DESCRIPTION = `Keeps ${IN_FLIGHT} writes to ${KEY_COUNT} keys in flight on three nodes in this process, and prints the resident memory every
ten seconds.`;

const args = readArguments('soak', DESCRIPTION, {
  seconds: { help: 'duration of the load', value: '120' },
  data: { help: 'where the files go', value: tmpdir() },
});
const endMs = performance.now() + args.number('seconds') * 1000;
const directory = mkdtempSync(join(args.text('data'), 'oxide-kv-soak-'));
const cluster = await Cluster.start({ nodes: 3, dataDir: directory });
const residentMiB: number[] = [];
const sampler = setInterval(() => {
  residentMiB.push(Math.round(process.memoryUsage.rss() / 2 ** 20));
  printProgress(`${residentMiB.length * 10} s: ${residentMiB.at(-1)} MiB`);
}, 10_000);
try {
  await cluster.leader();
  const startTerm = cluster.view().term;
  const client = cluster.client();
  let writes = 0;
  const write = async (): Promise<void> => {
    while (performance.now() < endMs) await client.set(`key-${writes++ % KEY_COUNT}`, VALUE);
  };
  await Promise.all(Array.from({ length: IN_FLIGHT }, write));
  const lateGrowthMiB = (residentMiB.at(-1) ?? 0) - (residentMiB[residentMiB.length >> 1] ?? 0);
  const elections = cluster.view().term - startTerm;
  printResult({ machine: describeMachine(), writes, elections, residentMiB, lateGrowthMiB }, args.json);
} finally {
  clearInterval(sampler);
  await cluster.stop();
  rmSync(directory, { recursive: true, force: true });
}
