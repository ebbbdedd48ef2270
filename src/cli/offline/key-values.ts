/**
 * Reads the keys in a data directory without starting a node, by applying all log entries to the newest checkpoint. The
 * last entries are applied even if they are not known to be committed, because a client may have received an
 * acknowledgement for them. An overlay file system ensures that nothing is written.
 */
import { decodeUtf8, getPrefixEnd } from '../../lib/bytes.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { LineSplitter } from '../../lib/line-splitter.ts';
import { runToEnd } from '../../lib/run-to-end.ts';
import { decodeCommand } from '../../kv/command-codec.ts';
import { formatCountersLine, formatSessionLine, parseStateLine } from '../../kv/state-lines.ts';
import { StateMachine } from '../../kv/state-machine.ts';
import { FIRST_REVISION, Store } from '../../kv/store.ts';
import { readLossFile } from '../../node/log/log-damage.ts';
import type { ReplayedLog } from '../../node/log/log-replay.ts';
import { RULES } from '../../raft/rules.ts';
import { readFile } from '../../storage/files.ts';
import { type FileSystem, NodeFileSystem } from '../../storage/fs.ts';
import { getStatePath } from '../../storage/lsm/file-names.ts';
import { LsmEngine } from '../../storage/lsm/lsm-engine.ts';
import { readStateFile } from '../../storage/lsm/state-file.ts';
import { DEFAULT_LSM_OPTIONS } from '../../storage/lsm/table-format.ts';
import { Tree } from '../../storage/lsm/tree.ts';
import { MemoryEngine } from '../../storage/memory-engine.ts';
import { MemoryStore } from '../../storage/memory-store.ts';
import { OverlayFileSystem } from '../../storage/overlay.ts';
import { parseSnapshotIndex } from '../../storage/snapshot-store.ts';
import type { Version, VersionEngine } from '../../storage/version-engine.ts';
import { parseVersion } from '../../storage/version-lines.ts';
import { Findings } from './findings.ts';
import { inspectLog } from './inspect-log.ts';

interface StoredKeyValues {
  /** The index of the last applied entry. A running cluster may have committed more. */
  readonly index: number;
  /** The highest index that is known to be committed. The cluster may have discarded the later entries. */
  readonly commitIndex: number;
  readonly revision: number;
  /** What is damaged or missing. The set is complete only after `keyValues` has been read. */
  readonly problems: ReadonlySet<string>;
  /** The newest version of each key, in key order. The versions are read on demand. */
  readonly keyValues: IterableIterator<Version>;
  /** Returns an upper bound on the remaining time to live of a key, or undefined if the key does not expire. */
  readonly getTtlMs: (keyValue: Version) => number | undefined;
  close(): void;
}

type SalvagedLines = { readonly state: readonly string[]; readonly versions: Iterable<Version> };

interface Salvage {
  readonly engine: VersionEngine;
  readonly machine: Readonly<StateMachine>;
  readonly tree?: Tree;
}

/** Opens a directory to read the intact keys that begin with `prefix`, a latin-1 string. A tree needs its manifest. */
export function openKeyValues({ path, prefix }: { readonly path: string; readonly prefix: string }): StoredKeyValues {
  // Opening a store may repair its files. The overlay keeps those changes off the disk.
  const fs = new OverlayFileSystem(new NodeFileSystem());
  const problems = new Set<string>();

  // The record of a loss outlasts the repair, so only the log shows whether the node still lacks anything.
  let log = readLog(fs, path, 'wal', problems);
  const lost = tryOrReport(problems, () => readLossFile(fs, path))?.lostLog;
  const last = log.entries.at(-1) ?? log.base;
  const isUnrepaired = lost !== undefined && log.hardState.commit < lost.index && RULES.mustAbstain(lost, last);
  if (isUnrepaired) problems.add('lost.json: the node has lost data or set them aside, and is not repaired yet');
  const isEmpty = last.index === 0 && log.hardState.commit === 0;
  const isSetAside = isUnrepaired && isEmpty && fs.exists(`${path}/damaged-data`);
  if (isSetAside) log = readLog(fs, path, 'damaged', problems);

  const [salvage, folder] = fs.exists(`${path}/lsm`) ? [salvageTree, 'lsm'] : [salvageSnapshot, 'snapshots'];
  const { machine, engine, tree } = salvage(fs, `${path}/${isSetAside ? 'damaged-data' : folder}`, log, problems);
  const checkpointIndex = machine.appliedIndex;
  if (log.base.index <= checkpointIndex) applyAll(machine, log, problems);
  else problems.add(`Later writes are missing because the log has no entry ${checkpointIndex + 1}`);

  const { appliedIndex: index, store } = machine;
  const commitIndex = Math.min(index, Math.max(log.hardState.commit, checkpointIndex));
  const keyValues = engine.scan({ start: prefix, end: getPrefixEnd(prefix) }, Number.MAX_SAFE_INTEGER);
  const getTtlMs = ({ lease: id }: Version): number | undefined => {
    const lease = machine.leases.get(id);
    return lease && Math.max(1, machine.leases.remainingMs(lease));
  };
  return { index, commitIndex, revision: store.revision, problems, keyValues, getTtlMs, close: () => tree?.close() };
}

function readLog(fs: FileSystem, path: string, folder: string, problems: Set<string>): ReplayedLog {
  const findings = new Findings();
  const { replay } = runToEnd(inspectLog(fs, path, findings, folder));
  const [first] = findings.list;
  if (first) problems.add(`Later writes are missing because the log is ${first.kind}: ${first.file}: ${first.message}`);
  return replay;
}

/** An entry can fail if it needs what was skipped, as the expiry of a lost key does. The later ones still apply. */
function applyAll(machine: Readonly<StateMachine>, { entries }: ReplayedLog, problems: Set<string>): void {
  for (const { kind, index, payload } of entries) {
    if (index !== machine.appliedIndex + 1) continue;
    if (kind === 'command') tryOrReport(problems, () => machine.apply(index, payload), 'A log entry fails: ');
    else machine.applyNoop(index);
  }
}

function salvageTree(fs: FileSystem, directory: string, log: ReplayedLog, problems: Set<string>): Salvage {
  const tree = new Tree({ fs, directory, options: DEFAULT_LSM_OPTIONS, tryRead: (run) => tryOrReport(problems, run) });
  const engine = new LsmEngine(tree, undefined);
  const machine = new StateMachine(engine);
  const { checkpoint, levels } = tree.state;
  if (checkpoint !== undefined) {
    const path = getStatePath(directory, checkpoint.fileNumber);
    const revision = levels.flat().reduce((max, { meta }) => Math.max(max, meta.revisionMax), FIRST_REVISION);
    const intactFile = tryOrReport(problems, () => readStateFile(fs, directory, checkpoint));
    const { state } = intactFile ?? salvageLines(fs, path, log, revision);
    tryOrReport(intactFile ? problems : undefined, () => machine.restore(checkpoint.index, state));
  }
  return { engine, machine, tree };
}

function salvageSnapshot(fs: FileSystem, directory: string, log: ReplayedLog, problems: Set<string>): Salvage {
  const store = tryOrReport(problems, () => new MemoryStore({ fs, directory }));
  const engine = store?.engine ?? new MemoryEngine();
  const machine = new StateMachine(engine);
  if (store?.newestCheckpoint) machine.restore(store.newestCheckpoint.meta.index, store.newestCheckpoint.state);
  if (store !== undefined) return { engine, machine };

  problems.add('A snapshot has only one checksum. The lines that parse are printed, and any of them may be wrong');
  const name = fs.list(directory).findLast((each) => parseSnapshotIndex(each) !== undefined) ?? '';
  const { state, versions } = salvageLines(fs, `${directory}/${name}`, log, FIRST_REVISION);
  tryOrReport(undefined, () => machine.restore(parseSnapshotIndex(name) ?? 0, state));

  // A damaged revision may lie in the future, and the engine would then refuse the writes of the log.
  const { revision } = machine.store;
  engine.replace(Array.from(versions, (version) => (version.revision > revision ? { ...version, revision } : version)));
  return { engine, machine };
}

/**
 * Reads a damaged snapshot or state file. Its header may be wrong too, so each line is recognized by its own form. The
 * writes of the log must still apply, so their sessions are made up, and lost counters continue from `revision`.
 */
function salvageLines(fs: FileSystem, path: string, log: ReplayedLog, revision: number): SalvagedLines {
  let countersLine = formatCountersLine({ ...new Store(new MemoryEngine()).counters, revision });
  const leaseLines: string[] = [];
  const newestByKey = new Map<string, Version>();
  const lines = new LineSplitter(Infinity);
  if (fs.exists(path)) lines.push(readFile(fs, path));
  for (let bytes = lines.next(); bytes !== undefined; bytes = lines.next()) {
    const line = decodeUtf8(bytes) ?? '';
    const version = tryOrReport(undefined, () => parseVersion(line, 0));
    if (version && !newestByKey.has(version.key)) newestByKey.set(version.key, version);
    const kind = version ? undefined : tryOrReport(undefined, () => parseStateLine(line, 0).kind);
    if (kind === 'counters') countersLine = line;
    if (kind === 'lease' || kind === 'keys') leaseLines.push(line);
  }

  // A restore ends at the keys of a lost lease, so the sessions come first. It objects to that order only at its end.
  const commands = log.entries.filter(({ kind }) => kind === 'command').map(({ payload }) => decodeCommand(payload));
  const ids = commands.flatMap((command) => (command.kind === 'openSession' ? [] : (command.session?.id ?? [])));
  const sessionLines = Array.from(new Set(ids), (id) => formatSessionLine({ id, ackedBelow: 0, responses: [] }));
  return { state: [countersLine, ...sessionLines, ...leaseLines], versions: newestByKey.values() };
}

/** Catches failed assertions too, because a state with holes breaks the invariants of the state machine. */
function tryOrReport<T>(problems: Set<string> | undefined, run: () => T, prefix = ''): T | undefined {
  try {
    return run();
  } catch (error) {
    problems?.add(prefix + getErrorMessage(error));
    return undefined;
  }
}
