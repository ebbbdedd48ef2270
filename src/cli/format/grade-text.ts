/** Formats the grades of a class as a table, as CSV and as reports. Any name or cause may come from a student. */

import { alignLeft, makePrintable, measureWidth } from '../../dashboard/terminal/text.ts';
import type { Grade } from '../../lab/grade/grade.ts';
import type { Submission } from '../../lab/grade/submissions.ts';
import type { Stage } from '../../lab/protocol.ts';
import { wrapLine } from '../../lab/report/report-text.ts';
import { formatReport } from '../../lab/report/report.ts';
import { sanitize } from '../../lib/text.ts';
import { quotePathForShell } from '../io/shell.ts';

export type Row = readonly [student: string, result: string, stages: string, cause: string];

export const HEADER: Row = ['student', 'result', 'stages', 'cause'];
const NAME_COLUMNS_MAX = 56;
const RESULT_COLUMNS = 'does not load'.length;
const CAUSE_COLUMNS_MIN = 30;
const REPORT_OPTIONS = { width: 100, isColored: false };

/**
 * Returns a function that formats a row of the table. The widths are known beforehand, so each row can be printed at
 * once. No name is cut short.
 *
 * @param columns the width of the terminal, at which a cause is wrapped
 */
export function createTableFormatter(students: readonly string[], columns: number | undefined): (row: Row) => string {
  const nameWidths = [HEADER[0], ...students].map((name) => measureWidth(makePrintable(name)));
  const nameColumns = Math.max(...nameWidths.filter((width) => width <= NAME_COLUMNS_MAX));

  return ([student, result, stages, cause]) => {
    const name = makePrintable(student);
    const nameCell = alignLeft(name, Math.max(nameColumns, measureWidth(name)));
    const cells = `${nameCell}  ${result.padEnd(RESULT_COLUMNS)}  ${stages.padEnd(HEADER[2].length)}  `;
    const cellColumns = measureWidth(cells);
    if (columns === undefined || cellColumns + measureWidth(cause) <= columns) {
      return `${(cells + sanitize(cause)).trimEnd()}\n`;
    }

    // Beside long names, the cause goes below its row.
    const isBeside = columns - cellColumns >= CAUSE_COLUMNS_MIN;
    const indent = ' '.repeat(isBeside ? cellColumns : 4);
    const lines = wrapLine({ margin: indent, text: cause }, columns).map(({ text }) => text);
    return `${isBeside ? cells : `${cells.trimEnd()}\n${indent}`}${lines.join(`\n${indent}`)}\n`;
  };
}

/** Formats a line as in RFC 4180. A spreadsheet takes a cell that begins with an apostrophe for text. */
export function formatCsvRow(row: Row): string {
  const cells = row.map((cell) => {
    const text = sanitize(cell).replace(/^(?=\s*[-+=@－＋＝＠])/, "'");
    return /[",;]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
  });
  return `${cells.join(',')}\n`;
}

/** What the command line of `lab grade` says, with the seeds that were drawn. */
export interface GradeSettings {
  readonly folder: string;
  readonly lastStage: Stage;
  readonly seeds: readonly number[];
}

export function formatOptions(lastStage: Stage, seeds: readonly number[]): string {
  return [`--stage ${lastStage}`, ...seeds.map((seed) => `--seed ${seed}`)].join(' ');
}

/**
 * Returns a student's report: the result, and for each check the command that repeats it, and what that prints.
 *
 * @param program the words with which the teacher starts Oxide-KV
 */
export function formatStudentReport(
  submission: Submission,
  { result, cause, stages, checks }: Grade,
  { folder, lastStage, seeds }: GradeSettings,
  program: string,
): string {
  const lines = [
    `Student: ${submission.student}`,
    `Result: ${result}`,
    ...(cause === '' ? [] : [`Cause: ${cause}`]),
    `Stages that passed with every seed: ${stages.join(', ') || 'none'} (${stages.length} of ${lastStage})`,
    `Graded with: ${program} lab grade ${quotePathForShell(folder)} ${formatOptions(lastStage, seeds)}`,
  ];
  const heading = `${lines.map(sanitize).join('\n')}\n`;
  if (!('path' in submission)) return heading;

  const command = `${program} lab ${quotePathForShell(submission.path)} --once`;
  const sections = checks.map((check) => {
    const commandLine = sanitize(`${command} ${formatOptions(lastStage, [check.seed])}`);
    return `To repeat the check with seed ${check.seed}:\n  ${commandLine}\n\n${formatReport(check, REPORT_OPTIONS)}`;
  });
  return [heading, ...sections].join('\n');
}
