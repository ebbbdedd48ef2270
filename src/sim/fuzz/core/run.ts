/**
 * Runs one fuzzer seed on Raft cores with simulated disks, links and clocks.
 *
 * The fuzzer needs both these runs and the runs of complete nodes (sim/fuzz/simulation.ts). Runs of cores are much
 * faster, so they find mistakes in the rules of Raft sooner. But cores have no handshakes, chunked snapshots, sessions
 * or leases.
 */

import { Random } from '../../../lib/random.ts';
import { WITHOUT_EXTENSIONS } from '../../../raft/settings.ts';
import { mutantRegistry } from '../../mutants/index.ts';
import { FaultSchedule, addRefusals } from '../fault-schedule.ts';
import { type CoreProfile, type RunOptions, type RunResult, executeRun } from '../report.ts';
import { Clients } from './clients.ts';
import { CoreCluster } from './core-cluster.ts';
import { type InjectFault, FaultContext } from './fault-context.ts';
import { heal } from './healing.ts';
import { LINK_FAULTS } from './link-faults.ts';
import { LOG_FAULTS } from './log-faults.ts';
import { NODE_FAULTS } from './node-faults.ts';
import { type CorePlan, type CoreFaultKind, generateCorePlan, generateLogPlan } from './plan.ts';
import { playScenario } from './scenarios.ts';

const INJECTORS: Readonly<Record<CoreFaultKind, InjectFault>> = {
  ...LINK_FAULTS,
  ...LOG_FAULTS,
  ...NODE_FAULTS,
  scenario: playScenario,
};

/** Runs one seed of a profile that has only cores. Half a minute of virtual time takes tens of real milliseconds. */
export function runCores(profile: CoreProfile, options: RunOptions): RunResult {
  const { seed } = options;
  const plan = profile === 'log' ? generateLogPlan(seed) : generateCorePlan(seed, `${profile}/${seed}`);
  const raft = profile === 'paper-core' ? { ...plan.raft, ...WITHOUT_EXTENSIONS } : plan.raft;
  return runPlan(profile, { ...plan, raft, faults: addRefusals(plan.faults, plan.seedPrefix) }, options);
}

/** Runs a plan, which may be generated from a seed or modified by the caller. */
export function runPlan(profile: CoreProfile, plan: CorePlan, options: RunOptions): RunResult {
  const cluster = new CoreCluster(plan, mutantRegistry(options.mutantName), options.trace);
  const { time, paths, requests } = cluster;

  const faultSchedule = new FaultSchedule(time);
  faultSchedule.scheduleFaults(plan.faults, options.omittedFaults, ({ number, kind }) => {
    // The word "disturbance" is part of the seed. Changing it would change the run of every known seed.
    const random = new Random(`${plan.seedPrefix}/disturbance${number}`);
    const description = INJECTORS[kind](new FaultContext(cluster, random, faultSchedule));
    if (description !== undefined) cluster.traceLine(() => `#${number} ${description}`);
    return description;
  });

  const runState = { profile, seed: plan.seed, time, operations: requests.counts, faultSchedule, paths };
  return executeRun(runState, () => {
    const clients = new Clients(cluster);
    while (time.runNext(plan.faultPhaseMs));

    clients.stop();
    faultSchedule.end();
    cluster.watchers.clear();
    heal(cluster);
    return true;
  });
}
