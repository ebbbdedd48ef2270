/** The folder in which `lab grade` writes a report for each student. */

import { accessSync, constants, existsSync, lstatSync, mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join, sep } from 'node:path';
import { type Submission, findRelativePath, isWithin } from '../../lab/grade/submissions.ts';
import { getErrorMessage } from '../../lib/errors.ts';
import { replaceUnsafe } from '../../lib/text.ts';
import { removePath, retryWhileHeld } from '../../storage/fs.ts';
import { UsageError } from '../failure.ts';

export const DEFAULT_REPORT_FOLDER = 'reports';
/** If the reports lie between the students' folders, this file tells later runs that their folder is no student's. */
const MARKER_FILE = '.oxide-kv-reports';
/** A character has up to four bytes, and a file's name up to 255. */
const NAME_CHARACTERS_MAX = 60;
const HINT = 'Choose another folder with --reports';

export class ReportFolder {
  readonly #path: string;
  readonly #usedNames = new Set<string>();

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Leaves out the folders that hold reports, of this run or of an earlier one.
   *
   * @throws UsageError if the reports would go into a student's folder
   */
  selectStudents(submissions: readonly Submission[]): readonly Submission[] {
    return submissions.filter((submission) => {
      const { student, folder } = submission;
      const hasNode = 'path' in submission;
      if (!hasNode && existsSync(join(folder, MARKER_FILE))) return false;
      if (!isWithin(folder, this.#path)) return true;

      // The teacher may have made the folder beforehand.
      const isEmptyReportFolder = isWithin(this.#path, folder) && readdirSync(folder).length === 0;
      if (isEmptyReportFolder || (!hasNode && student === DEFAULT_REPORT_FOLDER)) return false;
      throw new UsageError(`The reports would go into the folder of the student "${student}"`, HINT);
    });
  }

  create(classFolder: string): void {
    try {
      mkdirSync(this.#path, { recursive: true });
      accessSync(this.#path, constants.W_OK);
      const [name] = findRelativePath(classFolder, this.#path).split(sep);
      if (name && isWithin(classFolder, this.#path)) replaceFile(join(classFolder, name, MARKER_FILE), '');
    } catch (error) {
      throw new UsageError(`Cannot write reports to "${this.#path}": ${getErrorMessage(error)}`, HINT);
    }
  }

  /** Returns the path of the report. Its name is valid on every system, and differs from the others in more than case. */
  write(student: string, text: string): string {
    const safeName = replaceUnsafe(student.normalize(), () => '_').replaceAll(/["*/:<>?\\|]/g, '_');
    const stem = Array.from(safeName).slice(0, NAME_CHARACTERS_MAX).join('');
    let name = `${stem}.txt`;
    for (let number = 2; this.#usedNames.has(name.toLowerCase()); number++) name = `${stem} (${number}).txt`;
    this.#usedNames.add(name.toLowerCase());

    const path = join(this.#path, name);
    replaceFile(path, text);
    return path;
  }
}

/** The file is always a new one, because its name may be a link into a student's folder. */
function replaceFile(path: string, text: string): void {
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === false) removePath(path);
  retryWhileHeld(() => writeFileSync(path, text, { flag: 'wx' }));
}
