import { expect, onTestFinished, test } from 'vitest';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

test('runFor() lets pending promises continue before any time passes', async () => {
  const cluster = await VirtualCluster.start({ nodes: 1, seed: 1 });
  onTestFinished(() => cluster.stop());
  const { time } = cluster;
  const startMs = time.nowMs();
  // The commands of the demo start a few microtasks after they are called, and this promise chain imitates that. The
  // virtual time at which a command starts must not depend on the speed of the machine.
  const commandStartMs = Promise.resolve()
    .then(() => Promise.resolve())
    .then(() => time.nowMs());
  await time.runFor(1000, () => false);
  expect(await commandStartMs).toBe(startMs);
  expect(time.nowMs()).toBe(startMs + 1000);
});
