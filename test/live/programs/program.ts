/** The interface and helpers for third-party programs that use the cluster in place of etcd. */
import { spawnSync } from 'node:child_process';
import { defined } from '../../../src/lib/assert.ts';
import type { NodeProcesses } from '../nodes.ts';

export interface Program {
  readonly name: string;
  /** The commands that the program needs. `hint` says how to install them. */
  readonly needs: readonly string[];
  readonly hint: string;
  /**
   * Runs the program while the leader is killed.
   *
   * @param directory an empty directory
   * @returns a human-readable summary
   * @throws Error if the program has failed
   */
  run(nodes: NodeProcesses, directory: string): Promise<string>;
}

/** Returns the required commands that are not installed. */
export function findMissingCommands({ needs }: Program): readonly string[] {
  return needs.filter((command) => spawnSync(command, ['--version']).error !== undefined);
}

export async function killLeader(nodes: NodeProcesses): Promise<void> {
  let leader: number | undefined;
  // On a busy machine the nodes may not report a leader at once.
  await until('a node leads', async () => (leader = await nodes.leader()) !== undefined, 10_000);
  await nodes.kill(defined(leader, 'leader'));
}

/** Polls until a condition holds, treating errors as false. Throws after `withinMs`. */
export async function until(
  what: string,
  isMet: () => boolean | Promise<boolean>,
  withinMs: number,
): Promise<void> {
  const endMs = performance.now() + withinMs;
  for (;;) {
    try {
      if (await isMet()) return;
    } catch (error) {
      if (performance.now() > endMs) throw error;
    }
    if (performance.now() > endMs) throw new Error(`Not within ${withinMs} ms: ${what}`);
    await new Promise((resolve) => void setTimeout(resolve, 100));
  }
}
