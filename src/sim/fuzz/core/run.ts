/** Runs one fuzzer seed on Raft cores with simulated disks, links and clocks. */
import { Random } from '../../../lib/random.ts';
import { WITHOUT_EXTENSIONS } from '../../../raft/config.ts';
import { FaultSchedule } from '../fault-schedule.ts';
import type { MutantRegistry } from '../../engine/host.ts';
import { type RunOptions, type RunResult, type RunSeed, executeRun } from '../report.ts';
import { Clients } from './clients.ts';
import { heal } from './healing.ts';
import { LINK_FAULTS } from './link-faults.ts';
import { LOG_FAULTS } from './log-faults.ts';
import { NODE_FAULTS } from './node-faults.ts';
import { type CorePlan, type CoreFaultKind, generateCorePlan, generateLogPlan } from './plan.ts';
import { playScenario } from './scenarios.ts';
import { type InjectFault, FaultContext } from './fault-context.ts';
import { CoreCluster } from './core-cluster.ts';

const INJECTORS: Readonly<Record<CoreFaultKind, InjectFault>> = {
  ...LINK_FAULTS,
  ...LOG_FAULTS,
  ...NODE_FAULTS,
  scenario: playScenario,
};

/** Runs one seed of the profile `core`; see {@link RunSeed}. Half a minute of virtual time takes tens of real milliseconds. */
export const runCore: RunSeed = (options: RunOptions, mutants: MutantRegistry): RunResult =>
  runPlan(generateCorePlan(options.seed), options, mutants);

/** Runs one seed of the profile `log`, which is like `core` but uses the production log store on simulated disks. */
export const runLog: RunSeed = (options: RunOptions, mutants: MutantRegistry): RunResult =>
  runPlan(generateLogPlan(options.seed), options, mutants);

/**
 * Runs one seed of the profile `paper-core`, which is like `core` but runs elections without the extensions to the Raft paper.
 */
export const runPaperCore: RunSeed = (options: RunOptions, mutants: MutantRegistry): RunResult => {
  const plan = generateCorePlan(options.seed, `paper-core/${options.seed}`);
  const result = runPlan({ ...plan, raft: { ...plan.raft, ...WITHOUT_EXTENSIONS } }, options, mutants);
  return { ...result, report: { ...result.report, profile: 'paper-core' } };
};

/** Runs a plan, which may be generated from a seed or modified by the caller. */
export function runPlan(plan: CorePlan, options: RunOptions, mutants: MutantRegistry): RunResult {
  const cluster = new CoreCluster(plan, mutants(options.mutantName), options.trace);
  const { time, paths, requests } = cluster;
  const faultSchedule = new FaultSchedule(time);
  faultSchedule.scheduleFaults(plan.faults, options.omittedFaults, ({ number, kind }) => {
    // The word "disturbance" is part of the seed. Changing it would change the run of every known seed.
    const random = new Random(`${plan.seedPrefix}/disturbance${number}`);
    const description = INJECTORS[kind](new FaultContext(cluster, random, faultSchedule));
    if (description !== undefined) cluster.traceLine(() => `#${number} ${description}`);
    return description;
  });
  const runState = {
    profile: plan.segmentBytesMax === undefined ? 'core' : 'log',
    seed: plan.seed,
    time,
    operations: requests.counts,
    faultSchedule,
    paths,
  } as const;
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
