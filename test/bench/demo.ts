/**
 * `npm run bench -- demo`: how fast virtual time goes under the load of the demo, what that costs, and how long it takes to go back.
 * The processor time of all threads tells on a busy machine, too.
 */
import { VirtualCluster } from '../../src/sim/time-travel/virtual-cluster.ts';
import { Stage } from '../../src/sim/script/executor.ts';

const LAP_MS = 20_000;
const LAPS = 9;
/** The last of the speeds that people can choose is as fast as it goes. */
const SPEEDS = 7;

interface Lap {
  readonly tookMs: number;
  readonly cpuMs: number;
}

async function measured(run: () => Promise<unknown>): Promise<Lap> {
  const startedMs = performance.now();
  const before = process.cpuUsage();
  await run();
  const { user, system } = process.cpuUsage(before);
  return { tookMs: performance.now() - startedMs, cpuMs: (user + system) / 1000 };
}

function row(...cells: readonly string[]): void {
  process.stdout.write(`${cells.map((cell) => cell.padStart(16)).join('')}\n`);
}

const cluster = await VirtualCluster.start({ nodes: 5, seed: 1 });
const stage = new Stage(cluster);
const { time } = cluster;
await stage.perform({ kind: 'workload', isOn: true });
for (let i = 1; i < SPEEDS; i++) time.steer('faster');

row('virtual time', 'times real time', 'CPU a second', 'memory');
for (let lap = 1; lap <= LAPS; lap++) {
  const fromMs = time.nowMs();
  const { tookMs, cpuMs } = await measured(async () => {
    time.steer('run');
    while (time.nowMs() < lap * LAP_MS) await new Promise((resolve) => setTimeout(resolve, 10));
    time.steer('stop');
  });
  const passedMs = time.nowMs() - fromMs;
  row(
    `${(time.nowMs() / 1000).toFixed(0)} s`,
    (passedMs / tookMs).toFixed(1),
    `${((1000 * cpuMs) / passedMs).toFixed(1)} ms`,
    `${(process.memoryUsage.rss() / 1e6).toFixed(0)} MB`,
  );
}
await stage.perform({ kind: 'heal' });
const back = await measured(() => time.undo());
process.stdout.write(
  `to go back to ${(time.nowMs() / 1000).toFixed(0)} s: ${(back.tookMs / 1000).toFixed(1)} s, ${(back.cpuMs / 1000).toFixed(1)} s of CPU\n`,
);
await stage.close();
await cluster.stop();
