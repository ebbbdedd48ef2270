/** The user's controls over a cluster in virtual time: delegates to the parts that do the work. */
import type { StoreClient } from '../../client/store-client.ts';
import { OxideError } from '../../lib/errors.ts';
import { given } from '../../lib/options.ts';
import { VERSION } from '../../lib/version.ts';
import type { Breaker } from '../engine/host.ts';
import type { Beginning, TimeControl } from './api.ts';
import type { KeptLeases } from './kept-leases.ts';
import type { ClusterData } from './cluster-data.ts';
import type { PastViews } from './past-views.ts';
import { textOfRun } from './run-text.ts';
import type { TimeTravel } from './time-travel.ts';
import type { Trace } from './trace.ts';
import type { VirtualRun } from './virtual-run.ts';
import type { VirtualTime } from './virtual-time.ts';

const NO_TRACE: Trace = [];

interface Parts {
  readonly run: VirtualRun;
  readonly clock: VirtualTime;
  readonly past: PastViews;
  readonly travel: TimeTravel;
  readonly data: Pick<ClusterData, 'identity'>;
  readonly keptLeases: KeptLeases;
  readonly breaker: Breaker | undefined;
  /** A new client of the cluster. */
  readonly client: () => StoreClient;
  /** Throws if there is no such node. */
  readonly demandNode: (id: number) => void;
  readonly startNodes: () => Promise<unknown>;
}

/** See {@link TimeControl}. */
export function timeControls(parts: Parts): TimeControl {
  const { run, clock, past, travel, keptLeases, client, demandNode } = parts;
  return {
    nowMs: () => clock.nowMs(),
    act: (act) => {
      if ('node' in act) demandNode(act.node);
      run.act(act);
    },
    soon: (call) => clock.soon(call),
    every: (ms, call) => clock.every(ms, call),
    steer: (act) => travel.steer(act),
    arrived: () => clock.arrived(),
    runFor: (ms, isDone, { isSilent = false } = {}) => {
      past.leave();
      if (isSilent) return keptLeases.leapSilently(() => clock.runFor(ms, isDone));
      return keptLeases.leap({ ms, isDone, clock, client: client() });
    },
    begin: (command) => travel.begin(command),
    undo: (command) => travel.undo(command),
    restart: (beginning) => restart(parts, beginning),
    trace: () => run.recorder?.trace ?? NO_TRACE,
    violation: (property) => run.recorder?.findViolation(property),
    share: () => share(parts),
    commands: () => run.commands.map(({ position, text }) => ({ atMs: position.atMs, text })),
  };
}

async function restart(
  { run, travel, data, breaker, startNodes }: Parts,
  { nodes, seed, eager, broken, singleEntries, omitsNoop, extensions, isTraced }: Beginning,
): Promise<void> {
  if (!data.identity.isNew)
    throw new OxideError(
      'bad_request',
      'a new run needs an empty store, and this one started with existing data',
    );
  breaker?.(broken);
  const ids = Array.from({ length: nodes }, (_, i) => i + 1);
  data.identity.useUp(nodes);
  const beginning = { seed, eager, broken, singleEntries, omitsNoop, extensions, isTraced };
  await travel.restart({ ...run.settings, ...beginning, nodes: ids, founders: ids });
  // The id of a node that this run adds must not depend on earlier runs.
  data.identity.releaseRemovedIds();
  await startNodes();
}

async function share({ run, past, data }: Parts): Promise<string> {
  const { isNew, engine } = data.identity;
  const { seed, nodes, eager, broken, singleEntries, omitsNoop, extensions, sleepAfterMs } = run.settings;
  if (!isNew)
    throw new OxideError('bad_request', 'the run started with existing data, which only this machine has');
  const position = past.position ?? run.position;
  return await textOfRun({
    version: VERSION,
    seed,
    nodes: nodes.length,
    eager,
    engine,
    ...given({ broken, singleEntries, omitsNoop, extensions, sleepAfterMs }),
    acts: run.actsBefore(position),
    position,
  });
}
