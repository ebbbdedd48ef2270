/**
 * Runs each of the long fault tests in test/live for a few seconds, to check that they work and that nothing is lost.
 */

import { describe, expect, test } from 'vitest';
import { measureFailover } from '../live/failover-run.ts';
import { measureMemberChanges } from '../live/members-run.ts';
import { countElections } from '../live/spurious-elections-run.ts';
import type { TargetMode } from '../live/targets.ts';
import { type TortureResult, torture } from '../live/torture-run.ts';
import { SEED } from '../support/seed.ts';
import { DEEP } from '../support/tags.ts';
import { crashRepeatedly } from './crash-loop.ts';
import { startCluster } from './support.ts';

const print = (line: string): void => void process.stdout.write(`${line}\n`);

/** Runs a short torture test, and expects it to find no problem. */
async function runTorture(
  mode: TargetMode,
  duration: { readonly seconds: number; readonly cycles: number },
): Promise<TortureResult> {
  print(`torture ${mode}, seed ${SEED}`);
  const config = { nodes: 3, clients: 8, snapshotEntries: 500, dataDir: '', historyPath: '' };
  const listener = { log: print, showStatus: () => undefined };
  const result = await torture({ mode, seed: SEED, ...config, ...duration }, listener);
  print(JSON.stringify(result));
  expect(result.violations).toEqual([]);
  expect(result.ledgerWrites).toBeGreaterThan(0);
  const { ok, failed, unknown } = result.operations;
  expect(result.checkedOperations).toBe(ok + failed + unknown);
  return result;
}

describe('short runs of the live tests', () => {
  test('crashes: after twenty crashes under load, every node has all acknowledged writes', async () => {
    await crashRepeatedly(await startCluster(), 20);
  });

  test('torture: kill -9 of a cluster loses nothing', async () => {
    const result = await runTorture('single-process', { cycles: 1, seconds: 60 });
    expect(result.faultCycles).toBe(1);
    expect(result.faultCounts.kills).toBe(1);
  });

  test('torture: killed, stopped and partitioned processes lose nothing, and the history is linearizable', async () => {
    const result = await runTorture('process-per-node', { cycles: 6, seconds: 120 });
    expect(result.faultCycles).toBe(6);
    expect(result.undecidedGroups).toBe(0);
  });

  test('failover: a client writes again after its leader has died', DEEP, async () => {
    const result = await measureFailover({ rounds: 3, nodes: 3, inflight: 16, seed: SEED }, print);
    print(`failover, seed ${SEED}: ${JSON.stringify(result.failoverMs)}`);
    expect(result.violations).toEqual([]);
    // How soon depends on the machine, so that is left to `npm run bench`.
    expect(result.failoverMs.p50).toBeGreaterThan(0);
  });

  test('members: nodes are added, removed and replaced under load, and nothing is lost', async () => {
    const config = { rounds: 1, nodes: 3, inflight: 16, snapshotEntries: 500 };
    const result = await measureMemberChanges({ ...config, seed: SEED }, print);
    print(`members, seed ${SEED}: longest gaps ${JSON.stringify(result.gapMs)}`);
    expect(result.violations).toEqual([]);
    expect(result.finalMembers).toHaveLength(3);
    expect(result.finalMembers.every((id) => id > 3)).toBe(true);
    expect(result.acknowledged).toBeGreaterThan(100);
  });

  test('elections: none happens needlessly while idle, under full load, or while followers freeze', DEEP, async () => {
    const result = await countElections({ seconds: 6, nodes: 3, inflight: 64, seed: SEED }, print);
    expect(result.phases.map((phase) => phase.name)).toEqual(['idle', 'full load', 'freezing followers']);
    expect(result.violations).toEqual([]);
    expect(result.phases.map((phase) => phase.acknowledged > 0)).toEqual([false, true, true]);
    // Elections are allowed only if a thread or the disk has stalled for as long as an election timeout.
    for (const { stallMsMax, syncMsMax, elections } of result.phases) {
      if (stallMsMax < 100 && syncMsMax < 100) expect(elections).toBe(0);
    }
  });
});
