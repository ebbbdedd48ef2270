/**
 * Compares the code that the chapters quote with its source. A quotation is a block that opens with "ts source". It
 * holds a whole declaration from the last TypeScript file that the page has linked before it.
 */

import { posix } from 'node:path';
import { expect, test } from 'vitest';
import { at } from '../src/lib/assert.ts';
import { readPage } from './support/readme.ts';

/** The chapters below src/, from the numbered list in the architecture. */
const CHAPTERS = Array.from(
  readPage('src/ARCHITECTURE.md').matchAll(/^\d+\. \[.+?\]\((\w[\w/]*\/README\.md)\):/gm),
  (match) => `src/${at(match, 1)}`,
);

/** Lists the TypeScript files to which this text of a chapter links, in the order of the links. */
function listLinkedSources(chapter: string, text: string): readonly string[] {
  return Array.from(text.matchAll(/\]\(([^)]+\.tsx?)\)/g), (match) => posix.join(posix.dirname(chapter), at(match, 1)));
}

/** Returns the declaration that begins with this line, without its indentation, or undefined if there is none. */
function findDeclaration(source: string, firstLine: string): string | undefined {
  const lines = source.split('\n');
  const start = lines.findIndex((line) => line.trimStart() === firstLine);
  if (start === -1) return undefined;

  // The declaration goes on while its lines are empty, are indented further, or begin with a closing bracket.
  const indentation = at(lines, start).indexOf(firstLine);
  const continuationPattern = new RegExp(`^$|^ {${indentation}}[ )}\\]]`);
  const end = lines.findIndex((line, i) => i > start && !continuationPattern.test(line));
  const declarationLines = lines.slice(start, end === -1 ? undefined : end).map((line) => line.slice(indentation));
  return declarationLines.join('\n').trimEnd();
}

test('the architecture lists the chapters', () => {
  expect(CHAPTERS).toEqual(expect.arrayContaining(['src/raft/README.md', 'src/client/sharding/README.md']));
});

test.each(CHAPTERS)('%s quotes whole declarations, exactly as its sources have them', (chapter) => {
  const page = readPage(chapter);
  const quotations = [...page.matchAll(/^ *```ts source\n(.*?)\n *```$/gms)];
  expect(quotations).not.toEqual([]);

  for (const quotation of quotations) {
    const code = at(quotation, 1);
    const path = listLinkedSources(chapter, page.slice(0, quotation.index)).at(-1) ?? '';
    expect(code, path).toBe(findDeclaration(readPage(path), at(code.split('\n'), 0)));
  }
});

test.each(['src/server/README.md', 'src/client/README.md', 'src/cluster/README.md', 'src/lab/README.md'])(
  '%s names only code in the files that it links',
  (chapter) => {
    const page = readPage(chapter);
    const sources = listLinkedSources(chapter, page).map(readPage).join('\n');
    const words = new Set(sources.match(/#?\w+/g));
    const names = Array.from(page.matchAll(/`(#\w+|\w*[a-z][A-Z]\w*)`/g), (match) => at(match, 1));

    const unknownNames = names.filter((name) => !words.has(name));
    expect(names).not.toEqual([]);
    expect(unknownNames).toEqual([]);
  },
);
