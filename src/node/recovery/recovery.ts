/**
 * Recovers a node from its directory: the newest checkpoint, the log after that checkpoint, and the state machine. If
 * the data are damaged and peers can restore them, the node quarantines the damaged files and starts without data.
 */
import { DiskDamageError, getErrorMessage } from '../../lib/errors.ts';
import { StateMachine } from '../../kv/state-machine.ts';
import type { CheckpointStore } from '../../storage/checkpoint.ts';
import { Checkpoints } from '../snapshot/checkpoints.ts';
import type { SafetyHooks } from '../safety-hooks.ts';
import type { LogOptions } from '../log/log-damage.ts';
import { LogStore, type RecoveredLog, describeRecovery } from '../log/log-store.ts';
import { checkCorruptionAlarm } from './corruption-alarm.ts';
import { readRecordedDamage, quarantineData } from './state-loss.ts';

interface RecoveryOptions extends LogOptions {
  readonly openStore: () => CheckpointStore;
  readonly safetyHooks: SafetyHooks;
}

/** The recovered parts, which the caller closes. */
interface OpenedDirectory {
  readonly checkpoints: Checkpoints;
  readonly logStore: LogStore;
  readonly recovered: RecoveredLog;
  readonly machine: Readonly<StateMachine>;
  /** A description of the recovery's result. */
  readonly summary: string;
  /** Whether damaged data were quarantined, or acknowledged entries are missing. */
  readonly hasLostData: boolean;
}

/**
 * Opens the directory of a node, which the caller has locked.
 *
 * @throws CorruptionError when the directory is inconsistent, or damaged and peers cannot restore it; StorageError when
 *   it cannot be read; CorruptionAlarmError when its data contradict those of other nodes
 */
export function openDirectory(options: RecoveryOptions): OpenedDirectory {
  checkCorruptionAlarm(options.fs, options.directory);

  let damage = readRecordedDamage(options.fs, options.directory);
  if (damage === undefined) {
    try {
      return recover(options);
    } catch (error) {
      if (!(error instanceof DiskDamageError)) throw error;
      damage = getErrorMessage(error);
      const isQuarantined = quarantineData(options, damage);
      if (!isQuarantined) throw error;
    }
  } else {
    quarantineData(options, damage);
  }

  const opened = recover(options);
  const summary = `${opened.summary}; its data were damaged and are set aside in "damaged-data": ${damage}`;
  return { ...opened, summary, hasLostData: true };
}

function recover(options: RecoveryOptions): OpenedDirectory {
  const checkpointStore = options.openStore();
  let logStore: LogStore | undefined;
  try {
    const checkpoints = new Checkpoints(checkpointStore);
    // The state is restored first, because the later steps change files, and must not run if the restore fails.
    const machine = new StateMachine(checkpoints.engine);
    const base = checkpoints.position;
    if (checkpoints.stateLines !== undefined) machine.restore(base.index, checkpoints.stateLines);

    const log = LogStore.open({
      ...options,
      checkpoints,
      mayHaveLostCheckpoint: checkpointStore.mayHaveLostNewerCheckpoint === true,
      canRestoreFromPeers: (config) => options.canRestoreFromPeers(config ?? checkpoints.initialConfig),
    });
    logStore = log.store;
    const { recovered } = log;
    checkpointStore.removeOrphans();

    const hasLostData = recovered.damageReason !== undefined || recovered.lostLog !== undefined;
    return {
      checkpoints,
      logStore,
      recovered,
      machine,
      summary: describeRecovery(recovered, base),
      hasLostData,
    };
  } catch (error) {
    logStore?.close();
    checkpointStore.close();
    throw error;
  }
}
