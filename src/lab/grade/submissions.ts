/** Finds the students in a teacher's folder, and the node's file in what each has handed in. */

import { type Dirent, existsSync, readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, dirname, isAbsolute, join, relative, resolve, sep } from 'node:path';
import { getErrorMessage } from '../../lib/errors.ts';
import { findLanguage } from '../languages.ts';

/** Archives, editors, package managers and operating systems leave these behind. */
const LEFTOVER_NAME = /^(?:\..*|__MACOSX|__pycache__|node_modules|site-packages|venv|vendor|Thumbs\.db|desktop\.ini)$/s;
const ENTRIES_MAX = 20_000;
const LISTED_NAMES_MAX = 5;

/** `path` is the node's file. `problem` says why there is none, and what is there instead. */
export type Submission = { readonly student: string; readonly folder: string } & NodeSearch;
type NodeSearch = { readonly path: string } | { readonly problem: string };

/** Returns the submissions in the order of their names, and the names of the files that lie between them. */
export function findSubmissions(classFolder: string): {
  readonly submissions: readonly Submission[];
  readonly looseFiles: readonly string[];
} {
  const submissions: Submission[] = [];
  const looseFiles: string[] = [];
  for (const entry of listEntries(classFolder)) {
    const folder = join(classFolder, entry.name);
    const isFolder = entry.isDirectory() || (existsSync(folder) && statSync(folder).isDirectory());
    // A link that leads back up would contain the whole class.
    const isStudent = isFolder && !isWithin(folder, classFolder);
    if (isStudent) submissions.push({ student: entry.name, folder, ...findNode(folder) });
    else looseFiles.push(entry.name);
  }
  return { submissions, looseFiles };
}

function listEntries(folder: string): readonly Dirent[] {
  const { compare } = new Intl.Collator('en', { numeric: true });
  const entries = readdirSync(folder, { withFileTypes: true }).filter(({ name }) => !LEFTOVER_NAME.test(name));
  return entries.toSorted((a, b) => compare(a.name, b.name));
}

function findNode(folder: string): NodeSearch {
  try {
    return searchByLevel(folder);
  } catch (error) {
    // Node.js replaces the bytes that are not UTF-8, and then cannot find the name again.
    const message = getErrorMessage(error);
    if (message.includes('\ufffd')) return { problem: "a folder's name is not in UTF-8, so rename it" };
    return { problem: `cannot read a folder: ${message}` };
  }
}

/** Finds the topmost node. It follows no link to a folder, which may lead to another student, or in a circle. */
function searchByLevel(root: string): NodeSearch {
  const otherNames: string[] = [];
  let entryCount = 0;
  let folders = [''];
  while (folders.length > 0) {
    const nodeNames: string[] = [];
    const subfolders: string[] = [];
    for (const folder of folders) {
      if (entryCount > ENTRIES_MAX) return { problem: `no node's file among the first ${ENTRIES_MAX} files` };
      for (const entry of listEntries(join(root, folder))) {
        const name = join(folder, entry.name);
        entryCount += 1;
        if (entry.isDirectory()) subfolders.push(name);
        else if (isNodeFile(join(root, name))) nodeNames.push(name);
        else otherNames.push(entry.isSymbolicLink() ? `${name} (a link)` : name);
      }
    }

    const [nodeName] = nodeNames;
    if (nodeNames.length > 1) return { problem: `several nodes: ${formatNames(nodeNames)}` };
    if (nodeName !== undefined) return { path: join(root, nodeName) };
    folders = subfolders;
  }
  if (otherNames.length === 0) return { problem: 'no files' };
  return { problem: `no raft.ts, .js, .py or .go, only ${formatNames(otherNames)}` };
}

function isNodeFile(path: string): boolean {
  const hasNodeName = /^raft\.\w+$/i.test(basename(path)) && findLanguage(path) !== undefined;
  return hasNodeName && existsSync(path) && statSync(path).isFile();
}

/** Lists the first few names, as in `a, b, c, d, e and 2 more`. */
export function formatNames(names: readonly string[]): string {
  const restCount = names.length - LISTED_NAMES_MAX;
  return `${names.slice(0, LISTED_NAMES_MAX).join(', ')}${restCount > 0 ? ` and ${restCount} more` : ''}`;
}

/** Whether `path` is `folder` or lies below it, once all links are resolved. */
export function isWithin(folder: string, path: string): boolean {
  const relativePath = findRelativePath(folder, path);
  return relativePath.split(sep)[0] !== '..' && !isAbsolute(relativePath);
}

export function findRelativePath(folder: string, path: string): string {
  return relative(resolveLinks(resolve(folder)), resolveLinks(resolve(path)));
}

/** The end of the path need not exist. */
function resolveLinks(path: string): string {
  if (existsSync(path)) return realpathSync.native(path);
  return dirname(path) === path ? path : join(resolveLinks(dirname(path)), basename(path));
}
