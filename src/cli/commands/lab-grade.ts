/** `oxide-kv lab grade`: checks the submissions of a class one after the other, and prints a row for each student. */

import { randomInt } from 'node:crypto';
import { existsSync, statSync } from 'node:fs';
import { type Command, Option } from '@commander-js/extra-typings';
import { clip, makePrintable } from '../../dashboard/terminal/text.ts';
import { type Grade, gradeSubmission } from '../../lab/grade/grade.ts';
import { type Submission, findSubmissions, formatNames } from '../../lab/grade/submissions.ts';
import { type Language, findLanguage } from '../../lab/languages.ts';
import { REQUIRED_STAGES, SEED_MAX, STAGES } from '../../lab/protocol.ts';
import { at } from '../../lib/assert.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { formatCount } from '../../lib/units.ts';
import type { CommandContext, Context } from '../command.ts';
import { EXIT, UsageError } from '../failure.ts';
import {
  type GradeSettings,
  HEADER,
  createTableFormatter,
  formatCsvRow,
  formatOptions,
  formatStudentReport,
} from '../format/grade-text.ts';
import { formatExamples, joinParagraphs } from '../help.ts';
import { ProgressLine } from '../io/progress.ts';
import { DEFAULT_REPORT_FOLDER, ReportFolder } from '../io/report-folder.ts';
import { JSON_OPTION } from '../options/client-options.ts';
import { type DeclaredFlags, createIntegerParser, declareConflict } from '../options/options.ts';
import { watchForStop } from '../run/show-cluster.ts';

const DRAWN_SEED_COUNT = 3;
const PROGRESS_INTERVAL_MS = 250;
/** Roughly how long a check takes in each language, compared with TypeScript. Only the time that is left uses this. */
const LANGUAGE_COSTS: Readonly<Record<Language, number>> = { typescript: 1, go: 5, python: 8 };

const DESCRIPTION = joinParagraphs([
  'Checks the nodes of a class, as "oxide-kv lab" does, and prints a row for each student. Each folder in FOLDER is a student, and the topmost raft.ts, raft.js, raft.py or raft.go in it is the node.',
  'A result is "passed"; "failed", if the node broke a rule of Raft or of the lab; "does not load", after a syntax error, a compile error or a missing import; or "not checked", which is no verdict on the student. The exit code is 0 if every student has a row and a report, whatever the results are.',
  'The nodes run as programs with your permissions, and can forge their results. So read them first, and grade in a container.',
]);
const EXAMPLES = {
  'oxide-kv lab grade submissions': 'Check four stages with three new seeds',
  'oxide-kv lab grade submissions --stage 2 --csv > grades.csv': 'Grade two stages, for a gradebook',
  'oxide-kv lab grade late --seed 48213 --seed 77140': 'Use the seeds of an earlier run',
};

const CSV_OPTION = declareConflict(
  new Option('--csv', 'Print CSV, for a gradebook'),
  [JSON_OPTION],
  'each chooses a different output',
);

function collectSeeds(text: string, seeds: readonly number[] = []): readonly number[] {
  return [...seeds, createIntegerParser(0, SEED_MAX)(text)];
}

function declareSyntax(command: Command) {
  return command
    .command('grade')
    .summary('Grade the nodes of a class')
    .description(DESCRIPTION)
    .addHelpText('after', formatExamples(EXAMPLES))
    .argument('<FOLDER>', 'The folder that has a folder for each student')
    .option('--stage <N>', 'Demand stages 1 to N', createIntegerParser(1, STAGES.length), REQUIRED_STAGES.length)
    .option('--seed <N>', 'A seed to check with; may be repeated (default: three random seeds)', collectSeeds)
    .option('--reports <DIR>', "The folder for each student's report", DEFAULT_REPORT_FOLDER)
    .addOption(CSV_OPTION)
    .addOption(JSON_OPTION);
}
type GradeFlags = DeclaredFlags<typeof declareSyntax>;

/** A student in `--json`. `report` is null if the report could not be written. */
interface StudentRecord extends Omit<Grade, 'checks'> {
  readonly student: string;
  readonly file: string | null;
  readonly report: string | null;
}

interface Plan extends GradeSettings {
  readonly submissions: readonly Submission[];
  readonly reportFolder: ReportFolder;
}

export function defineGradeAction(lab: Command, context: CommandContext): void {
  declareSyntax(lab).action(async (folder, flags) => {
    context.exitCode = await gradeClass(folder, flags, context);
  });
}

async function gradeClass(folder: string, flags: GradeFlags, context: Context): Promise<number> {
  const { out, err } = context;
  const plan = prepareGrading(folder, flags, context);
  const { submissions, lastStage, seeds } = plan;

  const students = submissions.map(({ student }) => student);
  const formatRow = flags.csv ? formatCsvRow : createTableFormatter(students, out.columns || undefined);
  // Without a byte order mark, Excel misreads the letters outside ASCII.
  if (flags.csv && !out.isTty) out.write('\ufeff');
  if (!flags.json) out.write(formatRow(HEADER));

  const records: StudentRecord[] = [];
  for await (const record of gradeStudents(plan, flags, context)) {
    records.push(record);
    const { student, result, stages, cause } = record;
    const stagesText = flags.csv ? String(stages.length) : `${stages.length} of ${lastStage}`;
    if (!flags.json) out.write(formatRow([student, result, stagesText, cause]));
  }

  const isComplete = records.length === submissions.length;
  const hasAllReports = records.every(({ report }) => report !== null);
  if (flags.json) out.json({ ok: isComplete && hasAllReports, stage: lastStage, seeds, students: records });
  if (!isComplete) err.line(`Stopped after ${records.length} of ${formatCount(submissions.length, 'student')}.`);
  if (records.length > 0) err.dataLine(`${countResults(records)}. The reports are in "${flags.reports}".`);
  if (!isComplete) return EXIT.interrupted;
  return hasAllReports ? EXIT.ok : EXIT.failed;
}

/** Finds the students, and says before the first check what the teacher may want to correct. */
function prepareGrading(folder: string, flags: GradeFlags, { err }: Context): Plan {
  const hint = 'Give the folder that has a folder for each student, as in submissions/anna/raft.ts';
  if (!existsSync(folder) || !statSync(folder).isDirectory()) throw new UsageError(`"${folder}" is no folder`, hint);

  const found = findSubmissions(folder);
  const reportFolder = new ReportFolder(flags.reports);
  const submissions = reportFolder.selectStudents(found.submissions);
  const looseText = formatNames(found.looseFiles);
  if (submissions.length === 0) {
    throw new UsageError(`"${folder}" has no student's folder${looseText && `, only ${looseText}`}`, hint);
  }
  reportFolder.create(folder);

  const lastStage = at(STAGES, flags.stage - 1);
  const seeds = flags.seed === undefined ? drawSeeds() : [...new Set(flags.seed)];
  err.line(`Grading ${formatCount(submissions.length, 'student')} with ${formatOptions(lastStage, seeds)}`);
  if (looseText !== '') err.dataLine(`Left out, because only a folder is a student: ${looseText}`);
  for (const submission of submissions) {
    if ('problem' in submission) err.dataLine(`Cannot check ${submission.student}: ${submission.problem}`);
  }
  return { folder, submissions, lastStage, seeds, reportFolder };
}

function drawSeeds(): readonly number[] {
  const seeds = new Set<number>();
  while (seeds.size < DRAWN_SEED_COUNT) seeds.add(randomInt(10_000, 100_000));
  return [...seeds];
}

/** Yields the record of each student, after the report is written. It ends early at Ctrl-C. */
async function* gradeStudents(plan: Plan, flags: GradeFlags, context: Context): AsyncGenerator<StudentRecord> {
  const { submissions, lastStage, seeds } = plan;
  const { err } = context;
  const stopController = new AbortController();
  using stopWatcher = watchForStop(context);
  void stopWatcher.stopped.then(() => stopController.abort());

  // The line also shows with --json, because a class takes minutes or hours.
  const progressLine = new ProgressLine(context, {});
  const startMs = performance.now();
  const totalCost = submissions.reduce((sum, submission) => sum + estimateCost(submission), 0);
  let doneCost = 0;
  for (const [position, submission] of submissions.entries()) {
    const cost = estimateCost(submission);
    let share = 0;
    const describeProgress = (): string => {
      const timeText = formatTimeLeft(performance.now() - startMs, (doneCost + share * cost) / totalCost);
      return `Student ${position + 1} of ${submissions.length}${timeText}: ${makePrintable(submission.student)}`;
    };
    // In a log, the rows of a table show the progress.
    if (!err.isTty && (flags.csv || flags.json) && cost > 0) err.dataLine(describeProgress());

    const showProgress = (): void => progressLine.show(clip(describeProgress(), (err.columns || 80) - 1));
    const timer = setInterval(showProgress, PROGRESS_INTERVAL_MS);
    let grade: Grade;
    try {
      const onProgress = (newShare: number): void => void (share = newShare);
      grade = await gradeSubmission(submission, { lastStage, seeds, signal: stopController.signal, onProgress });
    } catch (error) {
      if (error instanceof Error && error.name === 'AbortError') return;
      throw error;
    } finally {
      clearInterval(timer);
      progressLine.clear();
    }

    doneCost += cost;
    const { result, stages, cause } = grade;
    const file = 'path' in submission ? submission.path : null;
    const report = saveReport(submission, grade, plan, context);
    yield { student: submission.student, result, stages, cause, file, report };
  }
}

function estimateCost(submission: Submission): number {
  return 'path' in submission ? LANGUAGE_COSTS[findLanguage(submission.path) ?? 'typescript'] : 0;
}

/** Returns a text such as `, about 3 minutes left`, or nothing if nothing is done yet. */
function formatTimeLeft(elapsedMs: number, doneShare: number): string {
  if (doneShare === 0) return '';
  const seconds = (elapsedMs / 1000) * (1 / doneShare - 1);
  if (seconds > 55) return `, about ${formatCount(Math.round(seconds / 60), 'minute')} left`;
  return `, about ${5 * Math.max(1, Math.ceil(seconds / 5))} seconds left`;
}

/** A report that cannot be written costs neither its row nor those of the other students. */
function saveReport(submission: Submission, grade: Grade, plan: Plan, { env, err }: Context): string | null {
  const program = env['npm_command'] === undefined ? 'oxide-kv' : 'npx oxide-kv';
  const text = formatStudentReport(submission, grade, plan, program);
  try {
    return plan.reportFolder.write(submission.student, text);
  } catch (error) {
    err.dataLine(`Cannot write the report of ${submission.student}: ${getErrorMessage(error)}`);
    return null;
  }
}

/** Returns a text such as `28 passed, 2 failed`. */
function countResults(records: readonly StudentRecord[]): string {
  const groups = Map.groupBy(records, ({ result }) => result);
  return Array.from(groups, ([result, { length }]) => `${length} ${result}`).join(', ');
}
