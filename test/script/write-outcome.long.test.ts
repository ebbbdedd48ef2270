/** Tests that the logs of the nodes show whether a write without a response was committed or dropped. */

import { afterEach, expect, test } from 'vitest';
import type { ClientRequest } from '../../src/script/client-request.ts';
import { parseCommand } from '../../src/script/commands.ts';
import { Executor } from '../../src/script/executor.ts';
import {
  type TrackedWrite,
  createTrackedWrite,
  listNodesWithWrite,
  updateTrackedWrite,
} from '../../src/script/write-outcome.ts';
import { VirtualCluster } from '../../src/sim/virtual/virtual-cluster.ts';

const cleanups: (() => Promise<unknown>)[] = [];

afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

/**
 * Writes to an isolated leader, and then runs the commands, in which `LEADER` stands for that leader. Returns the state
 * of the write after each command. The state `logged` is followed by the nodes whose logs contain the write.
 */
async function trackWrite(request: ClientRequest, ...commands: readonly string[]): Promise<readonly string[]> {
  const cluster = await VirtualCluster.start({ nodes: 5, seed: 3 });
  const executor = new Executor(cluster);
  cleanups.push(
    () => executor.close(),
    () => cluster.stop(),
  );
  let write: TrackedWrite | undefined;
  const states: string[] = [];
  cluster.onView((view) => void (write = write && updateTrackedWrite(write, view, cluster, true)));
  const runCommand = async (text: string): Promise<void> => {
    const parsed = parseCommand(text);
    if (parsed.kind === 'error') throw new Error(parsed.message);
    await executor.perform(parsed.action);
  };
  await runCommand('run until leader');
  const { leader } = cluster.view();
  await runCommand(`isolate n${leader}`);
  write = createTrackedWrite(request, cluster.view());
  const response = executor.perform({ kind: 'request', request, via: leader }).catch(() => undefined);
  for (const command of commands) {
    await runCommand(command.replace('LEADER', `n${leader}`));
    const outcome = write?.outcome;
    const holders = write !== undefined && outcome === 'logged' ? listNodesWithWrite(write, cluster.view().nodes) : [];
    states.push([outcome, ...holders.map((id) => (id === leader ? 'LEADER' : id))].join(' '));
  }
  await Promise.all([executor.close(), response]);
  return states;
}

const LONG_WRITE = { kind: 'set', key: 'a rather long key', value: 'and a long value, too' } as const;

test.each<ClientRequest>([
  { kind: 'set', key: 'color', value: 'red' },
  LONG_WRITE,
  { kind: 'delete', key: 'color' },
  { kind: 'cas', key: 'color', expected: 'red', value: 'a long value' },
])('$kind $key is committed if the partition heals before another leader is elected', async (request) => {
  expect(await trackWrite(request, 'run 20ms', 'rejoin LEADER', 'run 500ms')).toEqual([
    'logged LEADER',
    'logged LEADER',
    'committed',
  ]);
});

test('a write is dropped if another leader was elected', async () => {
  expect(await trackWrite(LONG_WRITE, 'run 20ms', 'run 2s', 'rejoin LEADER', 'run 1s')).toEqual([
    'logged LEADER',
    'logged LEADER',
    'logged LEADER',
    'dropped',
  ]);
});
