/** A scripted user of a cluster in virtual time. */
import { onTestFinished, expect } from 'vitest';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import { parseAction } from '../../../src/learn/lessons/lesson.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/virtual/virtual-cluster.ts';

export const NODES = [1, 2, 3, 4, 5];

/** A user who types commands, and advances virtual time. */
export class User {
  readonly events: ClusterEvent[] = [];
  readonly cluster: VirtualCluster;
  readonly #executor: Executor;
  readonly #completedCommands: Set<string> = new Set();

  private constructor(cluster: VirtualCluster) {
    this.cluster = cluster;
    cluster.onEvent((event) => this.events.push(event));
    this.#executor = new Executor(cluster);
  }

  static async start(seed = 7): Promise<User> {
    const cluster = await VirtualCluster.start({ nodes: NODES.length, seed });
    const user = new User(cluster);
    onTestFinished(() => user.stop());
    await waitForImmediate();
    return user;
  }

  /**
   * Begins each command without waiting for its result. A command that needs virtual time completes in `runUntil`.
   */
  async beginCommands(...commands: readonly string[]): Promise<void> {
    for (const command of commands) {
      const { result } = await this.#executor.begin(parseAction(command));
      this.#completedCommands.delete(command);
      result.then(
        () => this.#completedCommands.add(command),
        () => undefined,
      );
      await waitForImmediate();
    }
  }

  /** Advances virtual time until the condition holds. */
  async runUntil(condition: () => boolean): Promise<void> {
    const isReached = await this.cluster.time.runFor(60_000, condition);
    expect(isReached, `${this.events.at(-1)?.text}`).toBe(true);
  }

  hasSucceeded(command: string): boolean {
    return this.#completedCommands.has(command);
  }

  async stop(): Promise<void> {
    await this.#executor.close();
    await this.cluster.stop();
  }
}

export function readColor(cluster: VirtualCluster, id: number): string | undefined {
  return cluster.inspectNode(id)?.readKeyspace({ keys: ['color'] })?.values[0]?.text;
}

function waitForImmediate(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}
