/** The interface and helpers for third-party programs that use the cluster in place of etcd. */

import { spawnSync } from 'node:child_process';
import { setTimeout as sleep } from 'node:timers/promises';
import { defined } from '../../../src/lib/assert.ts';
import type { NodeProcesses } from '../nodes.ts';

export interface Program {
  readonly name: string;
  readonly requiredCommands: readonly string[];
  readonly installHint: string;
  /**
   * Runs the program against the cluster. Most programs also kill the leader midway.
   *
   * @param directory an empty directory
   * @returns a human-readable summary
   * @throws Error if the program has failed
   */
  run(nodes: NodeProcesses, directory: string): Promise<string>;
}

/** Returns the required commands that are not installed. */
export function findMissingCommands({ requiredCommands }: Program): readonly string[] {
  return requiredCommands.filter((command) => spawnSync(command, ['--version']).error !== undefined);
}

export async function killLeader(nodes: NodeProcesses): Promise<void> {
  let leader: number | undefined;
  // On a busy machine the nodes may not report a leader at once.
  await waitUntil('a leader is elected', async () => (leader = await nodes.findLeader()) !== undefined, 10_000);
  await nodes.kill(defined(leader, 'leader'));
}

/** Polls until a condition holds, treating errors as false. Throws after `timeoutMs`. */
export async function waitUntil(
  description: string,
  isMet: () => boolean | Promise<boolean>,
  timeoutMs: number,
): Promise<void> {
  const deadlineMs = performance.now() + timeoutMs;
  for (;;) {
    try {
      if (await isMet()) return;
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
    }
    if (performance.now() > deadlineMs) {
      throw new Error(`Timed out after ${timeoutMs} ms while waiting until ${description}`);
    }
    await sleep(100);
  }
}
