/**
 * Reads the keys in a data directory without starting a node, by applying all log entries to the newest checkpoint. The
 * last entries are applied even if they are not known to be committed, because a client may have received an
 * acknowledgement for them. An overlay file system ensures that nothing is written.
 */
import { getPrefixEnd } from '../../lib/bytes.ts';
import { StorageError } from '../../lib/errors.ts';
import { StateMachine } from '../../kv/state-machine.ts';
import { runToEnd } from '../../lib/run-to-end.ts';
import type { Entry } from '../../raft/entry.ts';
import { type FileSystem, NodeFileSystem } from '../../storage/fs.ts';
import { openStore } from '../../storage/open-store.ts';
import { OverlayFileSystem } from '../../storage/overlay.ts';
import type { EngineKind, Version } from '../../storage/version-engine.ts';
import { Findings } from './findings.ts';
import { inspectLog } from './inspect-log.ts';

interface StoredKeyValues {
  /** The index of the last applied entry. A running cluster may have committed more. */
  readonly index: number;
  /**
   * The highest index that is known to be committed. Later entries were applied, too, but the cluster may have
   * discarded them.
   */
  readonly commitIndex: number;
  readonly revision: number;
  /** The first damage in the log, if any. Only the entries before it are applied. */
  readonly damage: string | undefined;
  /** The newest version of each key, in key order. The versions are read on demand. */
  readonly keyValues: IterableIterator<Version>;
  /** Returns an upper bound on the remaining time to live of a key, or undefined if the key does not expire. */
  readonly getTtlMs: (keyValue: Version) => number | undefined;
  close(): void;
}

/**
 * Opens a data directory to read the keys that begin with `prefix`, a latin-1 string.
 *
 * @throws CorruptionError if the checkpoint is damaged
 * @throws StorageError if the checkpoint or the log is unreadable, or if there is a gap between them
 */
export function openKeyValues(options: {
  readonly fs?: FileSystem;
  readonly path: string;
  readonly engine: EngineKind;
  readonly prefix: string;
}): StoredKeyValues {
  const { path, engine, prefix } = options;
  // Opening a store may repair its files. The overlay keeps those changes off the disk.
  const fs = new OverlayFileSystem(options.fs ?? new NodeFileSystem());
  const store = openStore({ fs, directory: path, choice: { kind: engine } });

  try {
    const machine = new StateMachine(store.engine);
    const { newestCheckpoint } = store;
    if (newestCheckpoint !== undefined) machine.restore(newestCheckpoint.meta.index, newestCheckpoint.state);
    const log = readEntries(fs, path);
    applyAll(machine, log);

    const { appliedIndex: index } = machine;
    const { revision } = machine.store;
    const range = { start: prefix, end: getPrefixEnd(prefix) };
    const commitIndex = Math.min(index, Math.max(log.commitIndex, newestCheckpoint?.meta.index ?? 0));
    const keyValues = store.engine.scan(range, revision);
    const getTtlMs = ({ lease: id }: Version): number | undefined => {
      const lease = machine.leases.get(id);
      return lease && Math.max(1, machine.leases.remainingMs(lease));
    };
    const { damage } = log;
    return { index, commitIndex, revision, damage, keyValues, getTtlMs, close: () => store.close() };
  } catch (error) {
    store.close();
    throw error;
  }
}

interface LogEntries extends Pick<StoredKeyValues, 'damage'> {
  readonly entries: readonly Entry[];
  readonly commitIndex: number;
}

function readEntries(fs: FileSystem, path: string): LogEntries {
  const findings = new Findings();
  const { entries, hardState } = runToEnd(inspectLog(fs, path, findings)).replay;
  const unreadableFinding = findings.list.find(({ kind }) => kind === 'unreadable');
  if (unreadableFinding !== undefined) {
    throw new StorageError(`Cannot read keys of "${path}": ${unreadableFinding.file}: ${unreadableFinding.message}`);
  }
  const [firstFinding] = findings.list;
  return {
    entries,
    commitIndex: hardState.commit,
    damage: firstFinding && `${firstFinding.file}: ${firstFinding.message}`,
  };
}

function applyAll(machine: Readonly<StateMachine>, { entries, damage }: LogEntries): void {
  for (const { kind, index, payload } of entries) {
    if (index <= machine.appliedIndex) continue;
    if (index !== machine.appliedIndex + 1 && damage !== undefined) return;
    if (index !== machine.appliedIndex + 1) {
      throw new StorageError(`Cannot read keys: the log has no entry ${machine.appliedIndex + 1}`);
    }
    if (kind === 'command') machine.apply(index, payload);
    else machine.applyNoop(index);
  }
}
