/** Tests that a cluster in virtual time can end its run and begin another. */

import { afterEach, describe, expect, test } from 'vitest';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import type { ActionResult } from '../../../src/script/action.ts';
import { parseCommand } from '../../../src/script/commands.ts';
import { Executor } from '../../../src/script/executor.ts';
import { mutantRegistry } from '../../../src/sim/mutants/index.ts';
import { VirtualCluster, type VirtualClusterOptions } from '../../../src/sim/virtual/virtual-cluster.ts';

const executors: Executor[] = [];

afterEach(async () => {
  for (const executor of executors.splice(0)) {
    await executor.close();
    await executor.cluster.stop();
  }
});

/** A user who types commands. */
class User {
  readonly executor: Executor;
  readonly cluster: VirtualCluster;
  readonly events: ClusterEvent[] = [];

  private constructor(cluster: VirtualCluster) {
    this.cluster = cluster;
    this.executor = new Executor(cluster);
    executors.push(this.executor);
    cluster.onEvent((event) => this.events.push(event));
  }

  /** Starts a cluster and waits for its first leader. */
  static async start(options: Partial<VirtualClusterOptions> = {}): Promise<User> {
    const user = new User(await VirtualCluster.start({ nodes: 3, seed: 5, ...options }));
    await user.run('run until leader');
    return user;
  }

  run(command: string): Promise<ActionResult> {
    const parsed = parseCommand(command);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    return this.executor.perform(parsed.action);
  }

  async runAll(...commands: readonly string[]): Promise<void> {
    for (const command of commands) await this.run(command);
  }
}

describe('a restarted run', () => {
  const setup = { nodes: 4, seed: 7, timeoutOrder: [2] };

  test('is the same as that of a new cluster with the same setup', async () => {
    const user = await User.start();
    const pendingWrite = user.run('set color red').catch((error: unknown) => error);
    await user.runAll('run 2ms', 'crash n1');
    await user.cluster.time.restart(setup);
    expect(user.cluster.view()).toMatchObject({ atMs: 0, leader: 0, runningCount: 4 });
    expect(await pendingWrite).toMatchObject({ code: 'unknown', message: 'Another run begins' });
    await user.run('run until leader n2');
    const { cluster } = await User.start({ ...setup });
    expect(cluster.hash).toBe(user.cluster.hash);
  });

  test('is announced, and a new listener gets no event of the run before it', async () => {
    const user = await User.start();
    await user.run('crash n1');
    await user.cluster.time.restart(setup);
    const events: ClusterEvent[] = [];
    user.cluster.onEvent((event) => events.push(event));
    expect(events[0]).toMatchObject({ kind: 'begin', atMs: 0 });
    expect(events.filter(({ atMs }) => atMs > 0)).toEqual([]);
  });

  test('has no workload, commands or client history of the run before it', async () => {
    const user = await User.start();
    const { cluster, executor } = user;
    await user.runAll('load on', 'run 500ms');
    const firstWrite = executor.acknowledgedWrites[0];
    await executor.restartRun(setup);
    expect([executor.workload.rate, executor.summary.acknowledgedCount]).toEqual([0, 0]);
    expect(executor.history.status.responseCount).toBe(0);
    expect(cluster.time.commands()).toEqual([]);

    await user.runAll('run until leader', 'load on', 'run 1s');
    expect(executor.acknowledgedWrites[0]).toMatchObject({ key: firstWrite?.key, value: '1' });
    expect(executor.summary.verdict).toBe('linearizable');
  });
});

test('a cluster does not start with an unknown mutant', async () => {
  const options = { seed: 1, mutantName: 'no-such-rule', mutantRegistry };
  await expect(VirtualCluster.start(options)).rejects.toThrow('There is no broken rule "no-such-rule"');
});
