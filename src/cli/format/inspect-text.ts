/** Formats the report that cli/offline/inspect.ts produces for a data directory, as text or JSON. */

import { type LockHolder, formatHolder } from '../../cluster/directory/directory-lock.ts';
import { decodeUtf8Lossy, fromLatin1 } from '../../lib/bytes.ts';
import { encodeJsonBytes } from '../../lib/codec/json-bytes.ts';
import { formatBytes, formatCount } from '../../lib/units.ts';
import type { LogPosition } from '../../raft/messages.ts';
import type { Finding, LogReport, NodeReport, SegmentReport, SnapshotReport, TreeReport } from '../offline/report.ts';

const KEY_CHARACTERS_MAX = 24;

/** Formats a report as lines. `lockHolder` is the process that currently uses the directory, if there is one. */
export function formatInspection(report: NodeReport, lockHolder: LockHolder | undefined): readonly string[] {
  const rows: (readonly [string, string])[] = [
    ['owner', formatOwner(report)],
    ['format', `${report.format ?? 'unknown'}, engine ${report.engine ?? 'unknown'}`],
  ];
  if (lockHolder !== undefined) {
    rows.push(['in use', `by ${formatHolder(lockHolder)}; this shows the data that were durable a moment ago`]);
  }
  if (report.initialMembers !== undefined) {
    rows.push(['initially', report.initialMembers.map((id) => `n${id}`).join(' ')]);
  }
  if (report.members !== undefined) {
    rows.push(['members', `${report.members.text} (as of index ${report.members.index})`]);
  }

  const { log } = report;
  if (log?.hardState !== undefined) {
    const { term, vote, commit } = log.hardState;
    rows.push(['hard state', `term ${term}, vote ${vote === 0 ? 'none' : `n${vote}`}, commit ${commit}`]);
  }

  const last = findLastEntry(report);
  if (last !== undefined) rows.push(['last entry', `term ${last.term}, index ${last.index}`]);

  return [
    `Data directory ${report.path}`,
    ...rows.map(([name, text]) => `  ${name.padEnd(12)}${text}`),
    ...formatLog(log, lockHolder !== undefined),
    ...report.snapshots.map((snapshot) => `  ${'snapshot'.padEnd(12)}${formatSnapshot(snapshot)}`),
    ...formatTree(report.tree),
    ...report.leftovers.map((name) => `  ${'left over'.padEnd(12)}${name}`),
    ...report.findings.map((finding) => `  ${formatFinding(finding)}`),
    `  ${formatConclusion(report)}`,
  ];
}

export function formatFinding({ file, message }: Finding): string {
  return `${'DAMAGE'.padEnd(12)}${message.includes(file) ? message : `${file}: ${message}`}`;
}

/** Returns the field `valid` of the JSON. It is null if no damage was seen, but not every byte was read. */
export function assessValidity({ findings, verified }: Pick<NodeReport, 'findings' | 'verified'>): boolean | null {
  if (findings.length > 0) return false;
  return verified ? true : null;
}

/** Of two nodes, the one whose last entry is more up-to-date has all the committed entries of the other (§5.4.1). */
function findLastEntry({ log, snapshots, tree }: NodeReport): LogPosition | undefined {
  const checkpoint = tree?.checkpoint ?? snapshots.at(-1);
  if (log === undefined || log.lastIndex <= (checkpoint?.index ?? 0)) return checkpoint;
  return { term: log.lastTerm, index: log.lastIndex };
}

/** Formats a report as JSON. Keys that are not text are encoded as base64. */
export function convertInspectionToJson(report: NodeReport, lockHolder: LockHolder | undefined): object {
  const { tree, ...rest } = report;
  const levels = tree?.levels.map(({ firstKey, lastKey, ...level }) => ({
    ...level,
    firstKey: encodeJsonBytes(firstKey),
    lastKey: encodeJsonBytes(lastKey),
  }));
  return {
    ...rest,
    ...(tree === undefined ? {} : { tree: { ...tree, levels } }),
    usedBy: lockHolder?.pid ?? null,
    valid: assessValidity(report),
  };
}

function formatOwner({ identity }: NodeReport): string {
  if (identity === undefined) return 'unknown';
  const { nodeId, cluster, dataDirectoryId } = identity;
  const clusterText = cluster === undefined ? '' : ` of cluster "${cluster}"`;
  return `node ${nodeId}${clusterText}, directory id ${dataDirectoryId}`;
}

function formatLog(log: LogReport | undefined, isRunning: boolean): readonly string[] {
  if (log === undefined || log.segments.length === 0) return [`  ${'log'.padEnd(12)}empty`];
  const bytes = log.segments.reduce((sum, segment) => sum + segment.bytes, 0);
  const entriesText =
    log.lastIndex === 0
      ? 'no entries'
      : `entries ${log.firstIndex} to ${log.lastIndex}, ${formatTerms(log.firstTerm, log.lastTerm)}`;
  return [
    `  ${'log'.padEnd(12)}${entriesText}, ${formatCount(log.segments.length, 'segment')}, ${formatBytes(bytes)}`,
    ...log.segments.flatMap((segment) => formatSegment(segment, isRunning)),
  ];
}

function formatSegment(segment: SegmentReport, isRunning: boolean): readonly string[] {
  const { name, bytes, records, entries, firstIndex, lastIndex, firstTerm, lastTerm, tornBytes } = segment;
  const lines = [`    wal/${name}  ${formatBytes(bytes)}, ${formatCount(records, 'record')}`];
  const terms = formatTerms(firstTerm, lastTerm);
  if (entries > 0) {
    lines.push(`      ${formatCount(entries, 'entry', 'entries')}, ${firstIndex} to ${lastIndex}, ${terms}`);
  }
  const tornText = isRunning ? 'still being written' : 'never durable, removed at the next start';
  if (tornBytes > 0) lines.push(`      ${formatCount(tornBytes, 'byte')} at the end: ${tornText}`);
  return lines;
}

function formatTerms(first: number, last: number): string {
  return first === last ? `term ${first}` : `terms ${first} to ${last}`;
}

function formatSnapshot({ name, bytes, format, index, term, versions }: SnapshotReport): string {
  const versionsText = versions === undefined ? '' : `, ${formatCount(versions, 'version')}`;
  return `${name}: index ${index}, term ${term}${versionsText}, ${formatBytes(bytes)}, format ${format}`;
}

function formatTree(tree: TreeReport | undefined): readonly string[] {
  if (tree === undefined) return [];
  const compactionText =
    tree.compactedRevision === 0 ? '' : `, history before revision ${tree.compactedRevision} may be compacted`;
  const lines = [`  ${'tree'.padEnd(12)}lsm/${tree.manifest}${compactionText}`];
  if (tree.checkpoint !== undefined) {
    const { name, index, term, bytes } = tree.checkpoint;
    lines.push(`    checkpoint: index ${index}, term ${term}, ${name}, ${formatBytes(bytes)}`);
  }
  for (const level of tree.levels) {
    const { tables, bytes, versions, revisionMin, revisionMax } = level;
    lines.push(
      `    L${level.level}: ${formatCount(tables, 'table')}, ${formatBytes(bytes)}, ${formatCount(versions, 'version')}, ` +
        `keys ${formatKey(level.firstKey)} to ${formatKey(level.lastKey)}, revisions ${revisionMin} to ${revisionMax}`,
    );
  }
  return lines;
}

function formatKey(key: string): string {
  const text = decodeUtf8Lossy(fromLatin1(key));
  const truncatedText = text.slice(0, KEY_CHARACTERS_MAX);
  return `"${truncatedText}${truncatedText === text ? '' : '…'}"`;
}

function formatConclusion({ findings, verified, files, bytes }: NodeReport): string {
  const size = `${formatCount(files, 'file')}, ${formatBytes(bytes)}`;
  if (findings.length > 0) return `Not valid: ${formatCount(findings.length, 'problem')} in ${size}`;
  return verified ? `Valid: ${size}, every byte read` : `No damage seen in ${size}, but not every byte was read`;
}
