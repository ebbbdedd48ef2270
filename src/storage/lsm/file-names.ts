/** The names of the files of an LSM tree. All of these files are in one directory. */

import { TEMPORARY_SUFFIX } from '../files.ts';

export function formatManifestName(number: number): string {
  return `MANIFEST-${padNumber(number)}`;
}

/** Returns the path of a state file, which holds everything in a checkpoint except the key-value versions. */
export function getStatePath(directory: string, number: number): string {
  return `${directory}/${padNumber(number)}.state`;
}

/** Matches tables, state files, manifests, and the headers of incoming checkpoints. */
const TREE_FILE_PATTERN = /^(?:(?:\d{6}|[1-9]\d{6,})\.(?:sst|state)$|MANIFEST-\d{6,}$|incoming-)/;

/** Whether a file belongs to a tree. Unfinished temporary files count too. */
export function isTreeFile(name: string): boolean {
  return TREE_FILE_PATTERN.test(name) || name.endsWith(TEMPORARY_SUFFIX);
}

function padNumber(number: number): string {
  return String(number).padStart(6, '0');
}
