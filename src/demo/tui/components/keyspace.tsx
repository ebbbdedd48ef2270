/** The keys with their newest values. Each replica has a column: `=` if it agrees, otherwise its own value or `≠`. */
import { Box } from 'ink';
import type { ReactNode } from 'react';
import { PANEL_CHROME_ROWS, type Size } from '../layout.ts';
import type { KeyRow, KeyspaceSummary, Snapshot } from '../snapshot.ts';
import { alignLeft, alignRight, clip, makePrintable, measure } from '../text.ts';
import { Muted, Panel, Span } from './theme.tsx';

/** Replica columns of this width have room for a value. */
const REPLICA_COLUMNS_WIDE = 6;
const KEY_AND_VALUE_COLUMNS_MIN = 22;

/** The panel of the keyspace. */
export function Keyspace({ snapshot, width, height }: Size & { readonly snapshot: Snapshot }): ReactNode {
  const { keyspace, nodes, controls } = snapshot;
  const rows = [keyspace.pinned ?? [], keyspace.rows].flat().slice(0, height - PANEL_CHROME_ROWS);
  const replicaRoom = Math.floor((width - 4 - KEY_AND_VALUE_COLUMNS_MIN) / nodes.length);
  const replicaWidth = replicaRoom >= REPLICA_COLUMNS_WIDE ? REPLICA_COLUMNS_WIDE : replicaRoom >= 2 ? 3 : 2;
  const room = width - 4 - nodes.length * replicaWidth;
  const keyWidth = Math.min(Math.ceil(room * 0.6), Math.max(8, ...rows.map(({ key }) => measure(key) + 3)));
  const valueWidth = room - keyWidth;
  const heads = nodes.map(({ id }) =>
    alignRight(`n${id}`.length < replicaWidth ? `n${id}` : id, replicaWidth),
  );
  const filter = clip(makePrintable(controls.filter), 10);
  return (
    <Panel
      title={filter === '' ? 'Keyspace' : `Keys /${filter}`}
      note={<Muted>{describeRange(keyspace)}</Muted>}
      width={width}
      height={height}
    >
      <Muted>{alignLeft('key', keyWidth) + alignLeft('value', valueWidth) + heads.join('')}</Muted>
      {rows.length === 0 && (
        <Muted>{filter === '' ? 'Empty. Type :set x 1' : 'No key matches. Esc shows all.'}</Muted>
      )}
      {rows.map((row, position) => (
        <Box key={position}>
          <Span tone={row.isPinned ? 'action' : 'plain'}>
            {alignLeft(row.isPinned ? `› ${row.key}` : row.key, keyWidth - 1)}{' '}
          </Span>
          {row.value === undefined ? (
            <Muted>{alignLeft('(none)', valueWidth)}</Muted>
          ) : (
            <Span bold>{alignLeft(row.value, valueWidth)}</Span>
          )}
          <Span>
            {nodes.map(({ id }) => (
              <Replica key={id} row={row} node={id} width={replicaWidth} />
            ))}
          </Span>
        </Box>
      ))}
    </Panel>
  );
}

function Replica({
  row,
  node,
  width,
}: {
  readonly row: KeyRow;
  readonly node: number;
  readonly width: number;
}): ReactNode {
  const difference = row.differences.find((each) => each.node === node);
  if (difference === undefined)
    return <Muted>{alignRight(row.unreadable.includes(node) ? '?' : '=', width)}</Muted>;
  return (
    <Span tone="warning">
      {' '}
      {alignRight(width < REPLICA_COLUMNS_WIDE ? '≠' : (difference.value ?? '–'), width - 1)}
    </Span>
  );
}

function describeRange({ rows, offset, matchCount, isCut }: KeyspaceSummary): string {
  const count = `${matchCount}${isCut ? '+' : ''}`;
  if (offset === 0 && rows.length >= matchCount) return count === '1' ? '1 key' : `${count} keys`;
  return rows.length === 0 ? `${count} keys` : `${offset + 1}–${offset + rows.length} of ${count}`;
}
