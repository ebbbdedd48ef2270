/** Finds the line of a student's files that an error should show. */

import { dirname, relative } from 'node:path';
import { type Language, findLanguage } from '../languages.ts';
import { type Location, truncateAndSanitize } from './code-error.ts';

export class SourceLines {
  readonly language: Language;
  readonly #entryPath: string;
  readonly #textByPath: ReadonlyMap<string, string>;

  /** @param textByPath the texts by their absolute paths, beginning with `entryPath`. The map may still grow. */
  constructor(entryPath: string, textByPath: ReadonlyMap<string, string>) {
    this.language = findLanguage(entryPath) ?? 'typescript';
    this.#entryPath = entryPath;
    this.#textByPath = textByPath;
  }

  /** Returns the lines that match a pattern, except for comment lines. The lines of the entry file come first. */
  findLines(pattern: RegExp): readonly Location[] {
    return [...this.#textByPath].flatMap(([path, text]) =>
      text
        .split('\n')
        .flatMap((line, i) =>
          !/^\s*(?:\/[/*]|\*|# )/.test(line) && pattern.test(line) ? [this.locate(path, i + 1)] : [],
        ),
    );
  }

  /** Returns the line that most probably declares the node's class. */
  findClass(): Location | undefined {
    return this.findLines(/\bexport default\b|^(?:class|type) Raft\b/)[0] ?? this.findLines(/\bclass \w/)[0];
  }

  locate(path: string, line: number): Location {
    const source = this.#textByPath.get(path)?.split('\n')[line - 1] ?? '';
    return {
      file: truncateAndSanitize(relative(dirname(this.#entryPath), path)),
      line,
      source: truncateAndSanitize(source.trim().replaceAll('\t', ' ')),
    };
  }
}
