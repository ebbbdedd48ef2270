/** A scripted user of a cluster in virtual time. */
import { onTestFinished, expect } from 'vitest';
import type { ClusterEvent } from '../../../src/cluster/view.ts';
import { parseAction } from '../../../src/demo/lessons/lesson.ts';
import { Executor } from '../../../src/sim/script/executor.ts';
import { VirtualCluster } from '../../../src/sim/time-travel/virtual-cluster.ts';

export const NODES = [1, 2, 3, 4, 5];

/** A user who types commands, and advances virtual time step by step. */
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
   * Begins each command without waiting for its result. A command that needs virtual time completes during later steps.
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

  /** Steps from event to event until the condition holds. */
  async stepUntil(condition: () => boolean): Promise<void> {
    for (let steps = 0; !condition(); steps++) {
      expect(steps, `${this.events.at(-1)?.text}`).toBeLessThan(200);
      await this.step('nextEvent');
    }
  }

  async step(action: 'nextEvent' | 'nextTurn'): Promise<void> {
    this.cluster.time.control(action);
    while (this.cluster.view().time?.isRunning === true) await waitForImmediate();
    await waitForImmediate();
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
