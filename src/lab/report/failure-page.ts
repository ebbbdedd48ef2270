/** Writes the HTML page in which a student steps through a failing run. */

import { lstatSync, writeFileSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { join, parse } from 'node:path';
import { pathToFileURL } from 'node:url';
import { resolvePackageFile } from '../../cluster/package-files.ts';
import { sanitize } from '../../lib/text.ts';
import { removePath, retryWhileHeld } from '../../storage/fs.ts';
import type { EmbeddedFailure, Failure } from '../protocol.ts';

const ROOT_TAG = '<div id="root"';
/** Only a page that the lab has written contains this text. */
const FAILURE_MARKER = `${ROOT_TAG} data-failure="`;
const JSON_CHARS_MAX = 4_000_000;
const STEPS_MAX = 4000;
const ITEMS_MAX = 1000;
const TEXT_CHARS_MAX = 2000;

function getPagePath(sourcePath: string): string {
  const { dir, name } = parse(sourcePath);
  return join(dir, `${name}.failure.html`);
}

/** Shortens and sanitizes what the student's code has produced. This function is a replacer for `JSON.stringify`. */
function limitValue(key: string, value: unknown): unknown {
  if (typeof value === 'string') return value.slice(0, TEXT_CHARS_MAX).split('\n').map(sanitize).join('\n');
  return Array.isArray(value) && key !== 'steps' ? value.slice(0, ITEMS_MAX) : value;
}

/**
 * Returns the JSON of an {@link EmbeddedFailure}. Of a very long run, it keeps only the first steps and the final
 * state.
 */
export function serializeFailure(failure: Failure): string {
  const { steps } = failure;
  for (let count = STEPS_MAX; count > 0; count = Math.floor(count / 2)) {
    const embedded: EmbeddedFailure = { ...failure, steps: steps.slice(0, count), stepCount: steps.length };
    const json = JSON.stringify(embedded, limitValue);
    if (json.length <= JSON_CHARS_MAX) return json;
  }
  throw new Error('The state of the nodes is too large for the page');
}

/**
 * Embeds the failure in a copy of the web page, saves the copy next to the student's file, and returns its `file:` URL.
 * The next failure replaces the copy, so the link is always the same, and reloading it shows the latest run. The copy
 * works without the package, so that a student can send it to a teacher.
 *
 * @example
 *   await writeFailurePage(failure, '/course/raft.ts'); // 'file:///course/raft.failure.html'
 *
 * @throws if the file cannot be written, or the state of the nodes is too large for the page
 */
export async function writeFailurePage(failure: Failure, sourcePath: string): Promise<string> {
  const path = getPagePath(sourcePath);
  const page = await readFile(resolvePackageFile('#page'), 'utf8');
  const attribute = serializeFailure(failure).replaceAll(/["&<]/g, (character) => `&#${character.charCodeAt(0)};`);
  const html = page.replace(ROOT_TAG, () => `${FAILURE_MARKER}${attribute}"`);

  // The page is always a new file, because in a shared directory its name may be another user's link.
  if (lstatSync(path, { throwIfNoEntry: false })?.isDirectory() === false) removePath(path);
  retryWhileHeld(() => writeFileSync(path, html, { flag: 'wx' }));
  return pathToFileURL(path).href;
}

/** Deletes the page of an earlier failure. A file of the same name that the lab has not written is left alone. */
export async function deleteFailurePage(sourcePath: string): Promise<void> {
  const path = getPagePath(sourcePath);
  const stats = await stat(path).catch(() => undefined);
  if (stats?.isFile() && (await readFile(path, 'utf8')).includes(FAILURE_MARKER)) removePath(path);
}
