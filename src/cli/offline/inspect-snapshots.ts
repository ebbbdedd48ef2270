/** Reads the snapshot files of a data directory without changing them. */

import { decodeUtf8 } from '../../lib/bytes.ts';
import { tryValidate, isNatural, expectObject, parseJson } from '../../lib/validate.ts';
import { parseSnapshotConfig } from '../../node/snapshot/checkpoints.ts';
import type { Config } from '../../raft/membership.ts';
import { TEMPORARY_SUFFIX } from '../../storage/files.ts';
import type { File, FileSystem } from '../../storage/fs.ts';
import { parseIncomingIndex } from '../../storage/incoming-snapshot.ts';
import { SNAPSHOT_FORMAT, SnapshotFile, type SnapshotFields } from '../../storage/snapshot-file.ts';
import { readVersions } from '../../storage/version-lines.ts';
import type { Findings } from './findings.ts';
import type { ReadProgress, SnapshotReport } from './report.ts';

/** The maximum sizes of the first and the last line of a snapshot. */
const HEADER_BYTES_MAX = 65_536;
const TRAILER_BYTES_MAX = 256;
const NEWLINE = 0x0a;
/** This is about as much as {@link SnapshotFile.verify} reads in one step. */
const VERIFY_STEP_BYTES = 1_048_576;

export interface ReadOptions {
  readonly verify: boolean;
  readonly findings: Findings;
}

/** The reports on the snapshots, and the cluster configuration in the newest snapshot. */
interface SnapshotContents {
  readonly reports: readonly SnapshotReport[];
  readonly config: Config | undefined;
  /** The temporary and partly received files. */
  readonly leftovers: readonly string[];
}

/** Reads the first and last line of every snapshot, oldest first. With `verify`, it reads the whole files. */
export function* inspectSnapshots(
  fs: FileSystem,
  directory: string,
  options: ReadOptions,
): Generator<ReadProgress, SnapshotContents> {
  const { verify, findings } = options;
  const reports: SnapshotReport[] = [];
  const leftovers: string[] = [];
  let config: Config | undefined;

  // The directory may be missing: the first start may have been interrupted before it was created.
  const root = `${directory}/snapshots`;
  const names = fs.exists(root) ? findings.tryRead('snapshots', () => fs.list(root)) : [];
  for (const name of names ?? []) {
    const file = `snapshots/${name}`;
    const index = Number(/^snapshot-(\d{20})\.jsonl$/.exec(name)?.[1]);
    if (name.startsWith('.')) continue;
    if (name.endsWith(TEMPORARY_SUFFIX) || parseIncomingIndex(name) !== undefined) {
      leftovers.push(file);
    } else if (!Number.isSafeInteger(index)) {
      findings.add(file, 'unreadable', 'it does not belong there; move it away');
    } else {
      const path = `${directory}/${file}`;
      const inspection = yield* inspectSnapshot(fs, path, { name: file, index, verify, findings });
      if (inspection === undefined) continue;
      reports.push(inspection.report);
      config = findings.tryRead(file, () => parseSnapshotConfig(inspection.meta)) ?? config;
    }
  }
  return { reports, config, leftovers };
}

/**
 * Reads a file in the format of snapshot-file.ts. If the file cannot be read at all, adds a finding and returns
 * undefined.
 *
 * @param options.index the index in the file's name, if the name has one
 */
export function* inspectSnapshot(
  fs: FileSystem,
  path: string,
  options: ReadOptions & { readonly name: string; readonly index?: number },
): Generator<ReadProgress, { readonly report: SnapshotReport; readonly meta: SnapshotFields } | undefined> {
  const { name, index, verify, findings } = options;
  const file = findings.tryRead(name, () => fs.open(path, 'read'));
  if (file === undefined) return undefined;
  try {
    if (verify) yield* verifySnapshot(file, { name, index, findings });
    return findings.tryRead(name, () => readSummary(file, name, { verify, findings }));
  } finally {
    file.close();
  }
}

function* verifySnapshot(
  file: File,
  options: { readonly name: string; readonly index: number | undefined; readonly findings: Findings },
): Generator<ReadProgress, void> {
  const { name, index, findings } = options;
  const expectedPosition = index === undefined ? {} : { index };
  const snapshot = new SnapshotFile(file, { errorPrefix: 'Cannot read it', expectedPosition });

  let remainingBytes = snapshot.totalBytes;
  for (;;) {
    const result = findings.tryRead(name, () => snapshot.verify());
    const stepBytes = Math.min(remainingBytes, VERIFY_STEP_BYTES);
    remainingBytes -= stepBytes;
    if (stepBytes > 0) yield { file: name, bytes: stepBytes };
    if (result?.kind === 'inProgress') continue;

    if (result?.kind === 'damaged') findings.add(name, 'damaged', result.reason);
    if (result?.kind === 'otherFormat') findings.add(name, 'unreadable', result.reason);
    if (result?.kind === 'valid') findings.tryRead(name, () => checkVersions(snapshot));
    return;
  }
}

/** Throws a CorruptionError if a line that should hold a version of a key cannot be parsed. */
function checkVersions(snapshot: SnapshotFile): void {
  for (const _ of readVersions(snapshot.lines(), snapshot.stateLineCount, []));
}

/** Reads only the first and the last line. */
function readSummary(
  file: File,
  name: string,
  options: ReadOptions,
): { readonly report: SnapshotReport; readonly meta: SnapshotFields } | undefined {
  const bytes = file.size();
  const head = parseLineFields(file.read(0, Math.min(bytes, HEADER_BYTES_MAX)), 'first');
  const tailBytes = Math.min(bytes, TRAILER_BYTES_MAX);
  const tail = parseLineFields(file.read(bytes - tailBytes, tailBytes), 'last');

  const { format, index, term, stateLines } = head ?? {};
  const { end, lines } = tail ?? {};
  if (!isNatural(format) || !isNatural(index) || !isNatural(term) || end !== true || !isNatural(lines)) {
    // With `verify`, the verification has already reported the reason.
    if (!options.verify) options.findings.add(name, 'damaged', 'its header or trailer line is invalid');
    return undefined;
  }

  const versions = format === SNAPSHOT_FORMAT && isNatural(stateLines) ? lines - stateLines : undefined;
  return {
    report: { name, bytes, format, index, term, versions, verified: options.verify },
    meta: { ...head, index, term },
  };
}

function parseLineFields(
  bytes: Uint8Array,
  linePosition: 'first' | 'last',
): Readonly<Record<string, unknown>> | undefined {
  if (linePosition === 'last' && bytes.at(-1) !== NEWLINE) return undefined;
  const newline = linePosition === 'first' ? bytes.indexOf(NEWLINE) : bytes.subarray(0, -1).lastIndexOf(NEWLINE);
  const line = linePosition === 'first' ? bytes.subarray(0, Math.max(0, newline)) : bytes.subarray(newline + 1);
  return tryValidate(expectObject, parseJson(decodeUtf8(line)));
}
