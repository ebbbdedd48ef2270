/** Tells whether the student's files still have the text that a cluster runs. A save without an edit is no change. */

import { basename } from 'node:path';
import { clip, makePrintable } from '../../dashboard/terminal/text.ts';
import { readSource } from '../load/sources.ts';

const POLL_MS = 500;
const NAME_WIDTH_MAX = 24;

export class EditWatch {
  #last: { readonly textByPath: unknown; readonly atMs: number; readonly name: string | undefined } | undefined;

  /** Returns the name of a file that differs. It may be called for each frame, because it rarely reads the files. */
  findEditedName(textByPath: ReadonlyMap<string, string>): string | undefined {
    const atMs = performance.now();
    if (this.#last?.textByPath === textByPath && atMs < this.#last.atMs + POLL_MS) return this.#last.name;

    const [path] = textByPath.entries().find(([each, text]) => isEdited(each, text)) ?? [];
    this.#last = { textByPath, atMs, name: path && clip(makePrintable(basename(path)), NAME_WIDTH_MAX) };
    return this.#last.name;
  }
}

function isEdited(path: string, text: string): boolean {
  try {
    return readSource(path) !== text;
  } catch {
    // The file is gone or unreadable, and `:reload` says which.
    return true;
  }
}
