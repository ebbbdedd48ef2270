/**
 * Recovers a node from its directory: the newest checkpoint, the log after it, and the state machine. If the data are damaged and
 * peers can restore them, the node sets them aside and starts without data.
 */
import { DiskDamageError, getErrorMessage } from '../lib/errors.ts';
import { StateMachine } from '../kv/state-machine.ts';
import type { CheckpointStore } from '../storage/checkpoint.ts';
import { Checkpoints } from './snapshot/checkpoints.ts';
import type { SafetyHooks } from './safety-hooks.ts';
import type { LogOptions } from './log-damage.ts';
import { LogStore, type Recovered, describeRecovery } from './log-store.ts';
import { checkCorruptionAlarm } from './corruption-alarm.ts';
import { readRecordedDamage, setDataAside } from './state-loss.ts';

export interface RecoveryOptions extends LogOptions {
  readonly openStore: () => CheckpointStore;
  readonly safetyHooks: SafetyHooks;
}

/** The recovered parts, which the caller closes. */
export interface OpenedDirectory {
  readonly checkpoints: Checkpoints;
  readonly store: LogStore;
  readonly recovered: Recovered;
  readonly machine: Readonly<StateMachine>;
  /** A description of the recovery's result. */
  readonly summary: string;
  /** Whether damaged data were set aside, or acknowledged entries are missing. */
  readonly hasLostData: boolean;
}

/**
 * Opens the directory of a node, which the caller has locked.
 *
 * @throws CorruptionError when it is inconsistent, or damaged and peers cannot restore it; StorageError when it cannot be read;
 *   CorruptionAlarmError when its data contradict those of other nodes
 */
export function openDirectory(options: RecoveryOptions): OpenedDirectory {
  checkCorruptionAlarm(options.fs, options.directory);
  let damage = readRecordedDamage(options.fs, options.directory);
  if (damage === undefined) {
    try {
      return open(options);
    } catch (error) {
      if (!(error instanceof DiskDamageError)) throw error;
      damage = getErrorMessage(error);
      if (!setDataAside(options, damage)) throw error;
    }
  } else setDataAside(options, damage);
  const opened = open(options);
  const summary = `${opened.summary}; its data were damaged and are set aside in "damaged-data": ${damage}`;
  return { ...opened, summary, hasLostData: true };
}

function open(options: RecoveryOptions): OpenedDirectory {
  const data = options.openStore();
  let store: LogStore | undefined;
  try {
    const checkpoints = new Checkpoints(data);
    // The state is restored first, because opening the log and cleaning up both change files.
    const machine = new StateMachine(checkpoints.engine);
    const base = checkpoints.position;
    if (checkpoints.state !== undefined) machine.restore(base.index, checkpoints.state);
    const log = LogStore.open({
      ...options,
      covered: checkpoints,
      mayHaveLostCheckpoint: data.mayHaveLostNewer === true,
      mayLose: (config) => options.mayLose(config ?? checkpoints.config),
    });
    store = log.store;
    const { recovered } = log;
    data.removeOrphans();
    const hasLostData = recovered.damage !== undefined || recovered.lost !== undefined;
    return {
      checkpoints,
      store,
      recovered,
      machine,
      summary: describeRecovery(recovered, base),
      hasLostData,
    };
  } catch (error) {
    store?.close();
    data.close();
    throw error;
  }
}
