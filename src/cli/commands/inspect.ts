/** `oxide-kv inspect`: shows the content of a data directory without starting a node or changing any file. */

import { statSync } from 'node:fs';
import { isDeepStrictEqual } from 'node:util';
import type { Command } from '@commander-js/extra-typings';
import { rejectOtherFormat } from '../../cluster/directory/cluster-metadata.ts';
import { type LockHolder, findLockHolder } from '../../cluster/directory/directory-lock.ts';
import { fromLatin1, toLatin1 } from '../../lib/bytes.ts';
import { sanitize } from '../../lib/text.ts';
import { NodeFileSystem } from '../../storage/fs.ts';
import type { CommandContext, Context } from '../command.ts';
import { CommandError, EXIT, UsageError } from '../failure.ts';
import { assessValidity, convertInspectionToJson, formatFinding, formatInspection } from '../format/inspect-text.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { createJsonField, readKey } from '../io/data.ts';
import { formatSafeJson } from '../io/output.ts';
import { ProgressLine, formatProgressBar } from '../io/progress.ts';
import { estimateBytesToRead, inspect, inspectClusterFile, listNodeDirectories } from '../offline/inspect.ts';
import { openKeyValues } from '../offline/key-values.ts';
import type { Finding, NodeReport } from '../offline/report.ts';
import type { DeclaredFlags } from '../options/options.ts';

/** The exit code for a path that is not a data directory. */
const EXIT_NOT_DATA_DIRECTORY = 2;
/**
 * A running node may replace files while they are being read, which looks like damage. Its directory is therefore read
 * up to this many times. A busy node spoils every attempt, but each in another place, whereas real damage stays where
 * it is.
 */
const ATTEMPTS_MAX = 3;

const DESCRIPTION = joinParagraphs([
  'Shows the content of a data directory: its node, its log, its snapshots or tables, and any damage. DIR is the directory of one node, or the directory of `serve` with all its nodes. The command writes and locks nothing, so it is safe on a running node: it shows the data that are durable at that moment.',
  'Every byte is read, and all checksums are verified. Damage is reported with its file and offset. --no-verify is a quick look, which skips the contents of snapshots and tables. If no damage is seen but not every byte was read, "valid" in the JSON is null. That also happens if a running node keeps replacing its files.',
  'With --keys, damaged parts of tables and snapshots are skipped, and a damaged log is read up to the damage. Each is named, and the exit code is 1. That also happens if a running node replaces a table meanwhile, so use `export` for the keys of a running store.',
  'Exit codes: 0 no damage found, 1 damaged or in another format, 2 not a data directory.',
]);

const EXAMPLES = {
  'oxide-kv inspect oxide-kv-data': 'The nodes of `oxide-kv serve`',
  'oxide-kv inspect oxide-kv-data/node-1 --keys user/': 'The keys of all users',
  'oxide-kv inspect oxide-kv-data/node-1 --no-verify': 'A quick look at a large directory',
  'oxide-kv inspect /backup/node-1 --json | jq .valid': 'Read the result in a script',
};

function declareSyntax(command: Command) {
  return command
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('<DIR>')
    .option('--verify', 'Read every byte (the default)')
    .option('--no-verify', 'Skip the contents of snapshots and tables')
    .option(
      '--keys <PREFIX>',
      'Instead of the report, print the keys that begin with PREFIX and their newest values as JSON lines; DIR must belong to one node',
    )
    .option('--json', 'Print one JSON document');
}
type InspectFlags = DeclaredFlags<typeof declareSyntax>;

export function defineCommand(command: Command, context: CommandContext): void {
  declareSyntax(command).action(async (directory, flags) => {
    context.exitCode = await runInspect(directory, flags, context);
  });
}

async function runInspect(directory: string, flags: InspectFlags, context: Context): Promise<number> {
  const path = directory.replace(/(?<=.)\/+$/, '');
  rejectOtherFormat(new NodeFileSystem(), path);

  const stats = statSync(path, { throwIfNoEntry: false });
  const paths = stats?.isDirectory() === true ? listNodeDirectories(path) : [];
  if (paths.length === 0) {
    const reason =
      stats === undefined
        ? 'it does not exist'
        : 'it has neither a node.json nor a cluster.json, so it is not a data directory';
    throw new CommandError('bad_request', `Cannot inspect "${path}": ${reason}`, {
      exitCode: EXIT_NOT_DATA_DIRECTORY,
    });
  }
  if (flags.keys !== undefined) return await printKeys(paths, flags, context);

  const inspections: Inspection[] = [];
  for (const each of paths) inspections.push(await inspectAndPrint(each, flags, context));

  const reports = inspections.map(({ report }) => report);
  const findings = paths.includes(path) ? [] : inspectClusterFile(path);
  const valid = assessValidity({
    findings: [...findings, ...reports.flatMap((report) => report.findings)],
    verified: reports.every(({ verified }) => verified),
  });
  if (flags.json) {
    const nodes = inspections.map(({ report, lockHolder }) => convertInspectionToJson(report, lockHolder));
    context.out.json({ valid, findings, nodes });
  } else {
    for (const finding of findings) context.out.line(formatFinding(finding));
  }
  return valid === false ? EXIT.failed : EXIT.ok;
}

async function printKeys(paths: readonly string[], flags: InspectFlags, { out, err }: Context): Promise<number> {
  const [path, ...others] = paths;
  if (path === undefined || others.length > 0) {
    throw new UsageError(
      'Option --keys needs the directory of a single node',
      'Name its directory, such as oxide-kv-data/node-1',
    );
  }

  const prefix = toLatin1(readKey(flags.keys ?? '', {}));
  const wasRunning = (await findLockHolder(path)) !== undefined;
  const store = openKeyValues({ path, prefix });
  for (const keyValue of store.keyValues) {
    if (out.isClosed) break;
    const line = formatSafeJson({
      ...createJsonField('key', fromLatin1(keyValue.key), false),
      ...createJsonField('value', fromLatin1(keyValue.value), false),
      ttlMs: store.getTtlMs(keyValue),
    });
    await out.writeAndWait(`${line}\n`);
  }

  const { index, commitIndex, revision } = store;
  const uncommittedText = commitIndex < index ? `; entries after ${commitIndex} may not be committed` : '';
  if (!flags.json) err.line(`As of index ${index}, revision ${revision}${uncommittedText}`);
  if (store.problems.size === 0) return EXIT.ok;
  for (const problem of store.problems) err.line(sanitize(problem));
  err.line('Keys can be missing, older values and deleted keys can return, and conditional writes can differ');

  const isRunning = (await findLockHolder(path)) !== undefined;
  if (isRunning || wasRunning) {
    const state = isRunning ? 'is running' : 'was running';
    const cause = `The node ${state}, and may have replaced files while they were read, which is no damage`;
    err.line(`${cause}. To copy the keys of a running store, use \`oxide-kv export\``);
  }
  return EXIT.failed;
}

interface Inspection {
  readonly report: NodeReport;
  readonly lockHolder: LockHolder | undefined;
}

/** Inspects one directory, and prints the report unless `--json` is given. */
async function inspectAndPrint(path: string, flags: InspectFlags, context: Context): Promise<Inspection> {
  const progress = new ProgressLine(context, flags);
  let report = readReport(path, flags, progress);
  let lockHolder = await findLockHolder(path);
  let earlierFindings: readonly Finding[] = [];
  for (let attempt = 1; attempt < ATTEMPTS_MAX && lockHolder !== undefined; attempt++) {
    if (report.findings.length === 0) break;
    earlierFindings = report.findings;
    report = readReport(path, flags, progress);
    lockHolder = await findLockHolder(path);
  }
  if (lockHolder !== undefined) {
    const isRepeated = (finding: Finding): boolean => earlierFindings.some((each) => isDeepStrictEqual(each, finding));
    // A finding that is dropped stands for a file that could not be read.
    const verified = report.verified && report.findings.every(isRepeated);
    report = { ...report, verified, findings: report.findings.filter(isRepeated) };
  }

  progress.clear();
  if (!flags.json) {
    for (const line of formatInspection(report, lockHolder)) context.out.line(line);
  }
  return { report, lockHolder };
}

function readReport(path: string, flags: InspectFlags, progress: ProgressLine): NodeReport {
  const options = { path, verify: flags.verify !== false };
  const totalBytes = estimateBytesToRead(options);
  const work = inspect(options);
  let doneBytes = 0;
  for (;;) {
    const step = work.next();
    if (step.done === true) return step.value;
    doneBytes += step.value.bytes;
    progress.show(formatProgressBar(doneBytes, totalBytes, step.value.file));
  }
}
