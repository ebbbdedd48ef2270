/** Runs scripts whose conditions concern more than fits on a screen. */
import { onTestFinished } from 'vitest';
import { parseScript, runScript } from '../../../src/sim/script/script.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

export const LONG_TEXT = 'größe'.repeat(30);

/** Runs a script on three nodes, once n1 leads them. Rejects if an expectation fails. */
export async function play(...lines: readonly string[]): Promise<void> {
  const cluster = await VirtualCluster.start({ nodes: 3, seed: 5, timeoutOrder: [1] });
  onTestFinished(() => cluster.stop());
  await runScript(parseScript(['run until leader n1', 'run 100ms', ...lines].join('\n')), cluster, () => undefined);
}
