/** A traced cluster for tests, driven by the lines of a script or by random faults. */

import { defined } from '../../../src/lib/assert.ts';
import { OxideError } from '../../../src/lib/errors.ts';
import { Random } from '../../../src/lib/random.ts';
import { parseCommand } from '../../../src/script/commands.ts';
import { Executor } from '../../../src/script/executor.ts';
import { waitForNextLine } from '../../../src/script/script.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import type { Frame } from '../../../src/sim/trace/trace.ts';
import type { RunSetup } from '../../../src/sim/virtual/api.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

/** Runs `use` on a new cluster, and stops the cluster afterwards. */
export async function withExecutor<T>(
  setup: Partial<RunSetup>,
  use: (executor: Executor, cluster: VirtualCluster) => Promise<T>,
): Promise<T> {
  const cluster = await VirtualCluster.start({
    nodes: 3,
    seed: 1,
    isTraced: true,
    mutantRegistry,
    ...setup,
  });
  const executor = new Executor(cluster);
  try {
    return await use(executor, cluster);
  } finally {
    await executor.close();
    await cluster.stop();
  }
}

/** Executes commands that are separated by semicolons. */
export async function runCommands(executor: Executor, script: string): Promise<void> {
  for (const line of script.split(';')) {
    const parsed = parseCommand(line);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    await waitForNextLine(parsed.action, executor.perform(parsed.action));
  }
}

/** In these commands, A and B stand for two different nodes, and V for a value. */
const COMMAND_TEMPLATES =
  `set x V; set y V via A; set x V; get x; get x via A; del x; crash A; crash leader; restart all; restart all; freeze A; thaw A;
  isolate A; isolate leader; heal; heal; slow A>B 60ms; lossy A>B 50%; power cut; snapshot A; snapshot leader; add; remove A; transfer A;
  hold append from A; hold votes from A; release; duplicate next; deliver last; drop next; disk A slow; disk A full; disk A healthy;
  clock A fast; clock A normal; wipe n2`.split(';');

/** Runs random requests and faults on five servers. Actions that are impossible at that moment are skipped. */
export async function runRandomCommands(
  executor: Executor,
  seed: number,
  actionCount: number,
  afterAction?: () => void,
): Promise<void> {
  const random = new Random(`trace/${seed}`);
  await runCommands(executor, 'run until leader');
  for (let i = 0; i < actionCount; i++) {
    const [a = '', b = ''] = random.toShuffled(['n1', 'n2', 'n3', 'n4', 'n5']);
    const line = random.pick(COMMAND_TEMPLATES).replace('A', a).replace('B', b).replace('V', String(i));
    await runCommands(executor, line).catch((error: unknown) => {
      if (!(error instanceof OxideError)) throw error;
    });
    await runCommands(executor, `run ${random.pick([3, 8, 60, 400])}ms`);
    afterAction?.();
  }
}

export function readLastFrame({ time }: Executor): Frame {
  return defined(time.trace().at(-1), 'frame');
}
