/**
 * Tests the cluster of `demo --slow`. Each phase of an election must last long enough to appear in a cluster view, and
 * all commands must still succeed.
 */

import { test } from 'vitest';
import { startSlowCluster } from '../../src/dashboard/slow-cluster.ts';
import { parseCommand } from '../../src/script/commands.ts';
import { Executor } from '../../src/script/executor.ts';
import { sampleRows } from '../support/tags.ts';

test.concurrent.for(sampleRows(['channel', 'tcp'] as const, 2))(
  'shows each phase of an election after a cluster reset, a membership change and a leader crash, over %s',
  async (transport, { expect, onTestFinished }) => {
    const cluster = await startSlowCluster({ nodes: 3, transport }, 'demo');
    const executor = new Executor(cluster);
    onTestFinished(async () => {
      await executor.close();
      await cluster.stop();
    });
    const runCommand = async (command: string): Promise<string> => {
      const parsed = parseCommand(command);
      if (parsed.kind === 'error') throw new Error(parsed.message);
      return (await executor.perform(parsed.action)).text;
    };
    for (const command of ['set x 1', 'slow n1>n2 40ms', 'heal', 'reset', 'add', 'transfer n4']) {
      await runCommand(command);
    }
    expect(cluster.view().links).toEqual([]);

    // A node reports its status ten times a second. Without the network delay of the slow cluster, each phase would
    // last about a millisecond and would be missed.
    const phases = new Set<string>();
    cluster.onView(({ nodes }) => {
      for (const { state, status } of nodes) {
        if (state !== 'running' || status === undefined) continue;
        const { role, commit, last } = status.raft;
        phases.add(role === 'leader' && commit < last.index ? 'uncommitted' : role);
      }
    });
    await cluster.node(4).crash();
    phases.clear();
    await cluster.leader({ timeoutMs: 120_000 });
    await runCommand('set x 2');
    expect(await runCommand('get x')).toBe('2');
    expect([...phases]).toEqual(expect.arrayContaining(['preCandidate', 'candidate', 'uncommitted', 'leader']));
  },
);
