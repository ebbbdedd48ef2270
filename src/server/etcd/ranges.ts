/**
 * Reads ranges, however long. One result of the store must fit into one frame between nodes; a longer list is read in pages at
 * one revision, and each page is encoded by itself, so that the node does other work meanwhile.
 */
import { PAGE_ROWS_MAX, type RangeQuery, hasFilter } from '../../kv/operation.ts';
import type { TypeOf } from '../../lib/layout.ts';
import type { Caller, Context, Output } from './context.ts';
import { REFUSALS } from '../../net/etcd-errors.ts';
import type { RangeResponse } from '../../net/etcd-messages.ts';
import { rowOf } from './operations.ts';

type RangeOutput = Output<TypeOf<typeof RangeResponse>>;

const NOTHING = new Uint8Array(0);

/** Answers a range query. @param isLocal see {@link Context.read} */
export function readRange(context: Context, query: RangeQuery, isLocal: boolean, output: RangeOutput): void {
  const caller: Caller = {
    timeoutMs: output.timeoutMs,
    fail(error) {
      if (error === REFUSALS.rangeTooLarge && isInKeyOrder(query))
        readInPages(context, query, isLocal, output);
      else output.fail(error);
    },
  };
  context.read(query, isLocal, caller, ({ revision, rows, more, count }) => {
    output.send({ header: context.header(revision), kvs: rows.map(rowOf), more, count });
    output.finish();
  });
}

/** Whether the answer is a part of the range, without sorting and filters: those need all rows at once. */
function isInKeyOrder(query: RangeQuery): boolean {
  return query.sortTarget === 'key' && query.sortOrder !== 'descending' && !hasFilter(query);
}

function readInPages(context: Context, query: RangeQuery, isLocal: boolean, output: RangeOutput): void {
  const { end } = query.range;
  let left = query.limit > 0 ? query.limit : Infinity;
  const readFrom = (start: string, revision: number): void => {
    const limit = Math.min(left, PAGE_ROWS_MAX);
    context.read(
      { kind: 'page', range: { start, end }, revision, limit },
      isLocal,
      output,
      ({ rows, more }) => {
        if (output.isOver) return;
        const kvs = rows.map(rowOf);
        output.sendPart({ kvs: query.keysOnly ? kvs.map((row) => ({ ...row, value: NOTHING })) : kvs });
        left -= rows.length;
        const last = rows.at(-1);
        if (more && left > 0 && last !== undefined) return readFrom(`${last.key}\0`, revision);
        output.send({ more });
        output.finish();
      },
    );
  };
  context.read({ ...query, countOnly: true }, isLocal, output, ({ revision, count }) => {
    output.sendPart({ header: context.header(revision), count });
    readFrom(query.range.start, query.revision > 0 ? query.revision : revision);
  });
}
