/** Draws the table of logs, and reads back from its markup what a student would see. */

import { createElement } from 'react';
import { renderToStaticMarkup } from 'react-dom/server';
import { Logs } from '../../../src/learn/web/pictures/logs.tsx';
import type { LogEntry, Trace } from '../../../src/sim/trace/trace.ts';

export interface DrawnLog {
  /**
   * The index of an entry comes from the heading above its cell. Its term and command come from the text in the cell.
   */
  readonly entries: readonly (LogEntry & { readonly isCommitted: boolean })[];
  readonly struckOutEntries: readonly LogEntry[];
  /** The ranges of indexes that a `⋯` stands for. */
  readonly foldedRanges: readonly (readonly [number, number])[];
  /** The last index that the snapshot covers, or 0 if there is no snapshot. */
  readonly snapshotLastIndex: number;
  /** The index after which the commitIndex marker is drawn, or 0 if there is no marker. */
  readonly commitMarkerIndex: number;
  readonly stateMachine: string | undefined;
}

const ENTITIES: Readonly<Record<string, string>> = { amp: '&', lt: '<', gt: '>', quot: '"', '#x27': "'" };

/** Renders the table of logs for a frame, and returns its rows by server id. */
export function drawLogs(trace: Trace, frameIndex: number, isInitiallyExpanded = false): ReadonlyMap<number, DrawnLog> {
  const props = { trace, frameIndex, isInitiallyExpanded, selection: undefined, onSelect: () => undefined };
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
  const readEntries = (pattern: RegExp): readonly (LogEntry & { html: string })[] =>
    cells.flatMap(({ html, index }) => {
      const [, term, text] = pattern.exec(html) ?? [];
      const command = text?.replaceAll(/&(#?\w+);/g, (entity, name: string) => ENTITIES[name] ?? entity);
      return command === undefined ? [] : [{ html, index, term: Number(term), command }];
    });
  return {
    entries: readEntries(/class="cell (?:un)?committed[^>]*><b>(\d+)<\/b><span[^>]*>(.*?)</).map(
      ({ html, ...entry }) => ({
        ...entry,
        isCommitted: html.includes('cell committed'),
      }),
    ),
    struckOutEntries: readEntries(/<del[^>]*><b>(\d+)<\/b><span[^>]*>(.*?)</).map(({ index, term, command }) => ({
      index,
      term,
      command,
    })),
    foldedRanges: cells
      .filter(({ html }) => html.includes('⋯'))
      .map((cell) => [(headings[cell.column - 1] ?? 0) + 1, (headings[cell.column + 1] ?? 0) - 1]),
    stateMachine: cells.find(({ html }) => html.includes('state-machine'))?.html.replaceAll(/<[^>]*>/g, ''),
    snapshotLastIndex: cells.find(({ html }) => html.includes('data-snapshot'))?.index ?? 0,
    commitMarkerIndex: cells.find(({ html }) => /^<td[^>]*class="commit"/.test(html))?.index ?? 0,
  };
}
