/** Writes the HTML page in which a student steps through a failing run. */
import { readFile, writeFile } from 'node:fs/promises';
import { join, parse } from 'node:path';
import { pathToFileURL } from 'node:url';
import { resolvePackageFile } from '../../cluster/package-files.ts';
import { createFailureFragment } from './failure-link.ts';
import type { Failure } from './protocol.ts';

/**
 * Embeds the failure in a copy of the web page, saves the copy next to the student's file, and returns its `file:` URL. The next failure
 * replaces the copy, so the link is always the same, and reloading it shows the latest run.
 *
 * Putting the failure in a URL fragment would fill the terminal, and the programs that open `file:` URLs often drop fragments. The
 * copy also works without the package, so that a student can send it to a teacher.
 *
 * @throws if the file cannot be written, or the state of the nodes is too large for the page
 * @example
 * await writeFailurePage(failure, '/course/raft.ts'); // 'file:///course/raft.failure.html'
 */
export async function writeFailurePage(failure: Failure, sourcePath: string): Promise<string> {
  const { dir, name } = parse(sourcePath);
  const path = join(dir, `${name}.failure.html`);
  const page = await readFile(resolvePackageFile('#page'), 'utf8');
  // The fragment has only letters, digits, `=`, `-` and `_`, so it cannot end the attribute.
  const fragment = await createFailureFragment(failure);
  await writeFile(path, page.replace('<div id="root"', `$& data-address="${fragment}"`));
  return pathToFileURL(path).href;
}
