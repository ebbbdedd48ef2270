/** Draws the table of logs, and reads back from its markup what a student would see. */
import { createElement } from 'react';
import { renderToStaticMarkup } from 'react-dom/server';
import { Logs } from '../../../src/demo/web/logs.tsx';
import type { LogEntry, Trace } from '../../../src/sim/time-travel/trace.ts';

export interface DrawnLog {
  /** The index of an entry is that of the heading above its cell, and its term and command are the texts in the cell. */
  readonly entries: readonly (LogEntry & { readonly isFilled: boolean })[];
  readonly struckOut: readonly LogEntry[];
  /** The ranges of indexes that a `⋯` stands for. */
  readonly folds: readonly (readonly [number, number])[];
  /** The index at which the snapshot ends, and the one after which the bar stands. */
  readonly snapshotEnd: number;
  readonly bar: number;
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', '#x27': "'" };

/** Returns the rows of the table, by the ids of their servers. */
export function drawLogs(
  trace: Trace,
  frameIndex: number,
  isInitiallyUnfolded = false,
): ReadonlyMap<number, DrawnLog> {
  const props = { trace, frameIndex, isInitiallyUnfolded, selection: undefined, onSelect: () => undefined };
  const html = renderToStaticMarkup(createElement(Logs, props));
  const headings = Array.from(html.matchAll(/class="(?:index|fold)">(\d*)/g), ([, text]) => Number(text));
  const rows = html.matchAll(/<tr data-log="(\d+)"(.*?)<\/tr>/g);
  return new Map(Array.from(rows, ([, id, row = '']) => [Number(id), readRow(row, headings)]));
}

function readRow(row: string, headings: readonly number[]): DrawnLog {
  let column = -1;
  const cells = Array.from(row.matchAll(/<td.*?<\/td>/g), ([html]) => {
    column += Number(/colSpan="(\d+)"/i.exec(html)?.[1] ?? 1);
    return { html, column, index: headings[column] ?? -1 };
  });
  const read = (pattern: RegExp): readonly (LogEntry & { html: string })[] =>
    cells.flatMap(({ html, index }) => {
      const [, term, text] = pattern.exec(html) ?? [];
      const command = text?.replaceAll(/&(#?\w+);/g, (all, name: string) => ENTITIES[name] ?? all);
      return command === undefined ? [] : [{ html, index, term: Number(term), command }];
    });
  return {
    entries: read(/class="cell (?:un)?committed[^>]*><b>(\d+)<\/b><span[^>]*>(.*?)</).map(
      ({ html, ...entry }) => ({
        ...entry,
        isFilled: html.includes('cell committed'),
      }),
    ),
    struckOut: read(/<del[^>]*><b>(\d+)<\/b><span[^>]*>(.*?)</).map(({ index, term, command }) => ({
      index,
      term,
      command,
    })),
    folds: cells
      .filter(({ html }) => html.includes('⋯'))
      .map((cell) => [(headings[cell.column - 1] ?? 0) + 1, (headings[cell.column + 1] ?? 0) - 1]),
    snapshotEnd: cells.find(({ html }) => html.includes('data-snapshot'))?.index ?? 0,
    bar: cells.find(({ html }) => /^<td[^>]*class="commit"/.test(html))?.index ?? 0,
  };
}
