/** The storage panel: the engine of the selected node, and the disks of all nodes. */
import type { EngineStats, NodeStatus, NodeView } from '../../../cluster/view.ts';
import { fitLine, type Line, type Part } from '../look.ts';
import type { Style } from '../theme.ts';
import { fit, fitRight } from '../text.ts';
import { bytes, nodeIn, nodeMark, shareBar, type Area, type Panel } from './format.ts';

type Lsm = Extract<EngineStats, { readonly kind: 'lsm' }>;

const LABEL_CELLS = 11;
const BAR_CELLS_MAX = 12;
/** Two columns of facts need this width. */
const FOLD_COLUMNS_MIN = 76;

const DISK_STYLES: Readonly<Record<NodeStatus['storage'], Style>> = {
  ok: 'good',
  full: 'warn',
  short: 'warn',
  failed: 'bad',
};

/**
 * The facts, in two columns if there is room, then a line for each node. The note names the engine, and says whether writes are
 * slowed.
 */
export function storagePanel({ state: { selected }, view, cells }: Area): Panel {
  const node = nodeIn(view, selected);
  return {
    title: `Storage of n${selected}`,
    note: noteOf(node),
    lines: [
      ...factLines(node, cells),
      [[` node  engine  ${'wal'.padStart(6)}${'checkpoint'.padStart(12)}  disk`, 'dim']],
      ...view.nodes.map((each) => [nodeMark(each.id, selected, 7), ...diskParts(each)]),
    ],
  };
}

function noteOf(node: NodeView | undefined): Line {
  if (node?.status === undefined) return [['no status yet', 'dim']];
  const { engine } = node.status;
  // A node that does not run shows its last status.
  const stale: Line = node.state === 'running' ? [] : [[`, ${node.state}`, 'warn']];
  return [[engine.kind, 'dim'], ...slowedParts(engine, ', '), ...stale];
}

/** After a gap, whether back-pressure of the engine slows or stalls writes; empty if it does neither. */
function slowedParts(engine: EngineStats, gap: string): Line {
  if (engine.kind !== 'lsm' || engine.pressurePercent <= 0) return [];
  return [[gap, 'dim'], isStalled(engine) ? ['STALLED', 'bad'] : [`SLOW ${engine.pressurePercent}%`, 'warn']];
}

function isStalled({ pressurePercent }: Lsm): boolean {
  return pressurePercent >= 100;
}

function factLines(node: NodeView | undefined, cells: number): readonly Line[] {
  if (node?.status === undefined) return [[[' no status yet', 'dim']]];
  const isFolded = cells >= FOLD_COLUMNS_MIN;
  const each = isFolded ? Math.floor(cells / 2) : cells;
  const barCells = Math.max(4, Math.min(BAR_CELLS_MAX, each - LABEL_CELLS - 20));
  const facts = factsOf(node.status, barCells);
  if (!isFolded) return facts;
  const half = Math.ceil(facts.length / 2);
  return facts.slice(0, half).map((fact, i) => [...fitLine(fact, each), ...(facts[half + i] ?? [])]);
}

function factsOf(status: NodeStatus, barCells: number): readonly Line[] {
  const { engine, keys, revision, compactedRevision, snapshotIndex, storage, walBytes } = status;
  return [
    labelled('keys', `${keys} at revision ${revision}`),
    labelled('history', compactedRevision > 0 ? `from revision ${compactedRevision}` : 'all'),
    ...(engine.kind === 'memory'
      ? [labelled('memory', `${engine.versions} versions, ${bytes(engine.bytes)}`)]
      : treeFacts(engine, barCells)),
    labelled('disk', [storage, DISK_STYLES[storage]], `, wal ${bytes(walBytes)}`),
    labelled('checkpoint', snapshotIndex === 0 ? ['none yet', 'dim'] : `at index ${snapshotIndex}`),
    ...(engine.kind === 'memory' ? [] : levelFacts(engine, barCells)),
  ];
}

function treeFacts(tree: Lsm, barCells: number): readonly Line[] {
  const fill = tree.memtableBytes / tree.memtableBytesMax;
  const fillStyle = isStalled(tree) ? 'bad' : fill >= 1 ? 'warn' : 'plain';
  const flushing: Line =
    tree.flushingBytes > 0 ? [', ', [`${bytes(tree.flushingBytes)} in progress`, 'accent']] : [];
  const lookups = tree.cacheHits + tree.cacheMisses;
  const hits = lookups === 0 ? 'no lookups yet' : `hits ${Math.floor((100 * tree.cacheHits) / lookups)} %`;
  const count = tree.compactionsDone === 1 ? 'once' : `${tree.compactionsDone} times`;
  return [
    labelled(
      'memtable',
      [shareBar(fill, barCells), fillStyle],
      ` ${bytes(tree.memtableBytes)} of ${bytes(tree.memtableBytesMax)}`,
    ),
    labelled('flushes', `${tree.flushesDone} done`, ...flushing),
    labelled('compacting', tree.compacting === undefined ? ['·', 'dim'] : [tree.compacting, 'accent']),
    labelled('compacted', `${count}, ${bytes(tree.compactedBytes)} written`),
    labelled('cache', `${bytes(tree.cacheBytes)}, ${hits}`),
  ];
}

/**
 * The levels up to the last with tables, each with its share of all bytes. Level 0 is marked if writes stall: it may be the
 * cause.
 */
function levelFacts(tree: Lsm, barCells: number): readonly Line[] {
  const total = tree.levels.reduce((sum, level) => sum + level.bytes, 0);
  const last = tree.levels.findLastIndex(({ tables }) => tables > 0);
  if (last === -1) return [labelled('tables', ['none yet', 'dim'])];
  return tree.levels.slice(0, last + 1).map((level, i) => {
    const { tables } = level;
    const text =
      tables === 0 ? 'empty' : `${tables} ${tables === 1 ? 'table' : 'tables'}, ${bytes(level.bytes)}`;
    const style = i === 0 && isStalled(tree) ? 'bad' : 'plain';
    return labelled(`level ${i}`, [shareBar(level.bytes / total, barCells), style], ` ${text}`);
  });
}

/** The disk of one node. */
function diskParts({ status }: NodeView): Line {
  if (status === undefined) return [['-', 'dim']];
  const { engine, storage, snapshotIndex } = status;
  const checkpoint = snapshotIndex === 0 ? '-' : String(snapshotIndex);
  return [
    `${fit(engine.kind, 8)}${fitRight(bytes(status.walBytes), 6)}${fitRight(checkpoint, 12)}  `,
    [storage, DISK_STYLES[storage]],
    ...slowedParts(engine, '  '),
  ];
}

function labelled(label: string, ...parts: readonly Part[]): Line {
  return [[` ${label.padEnd(LABEL_CELLS)}`, 'dim'], ...parts];
}
