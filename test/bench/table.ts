/** Collects the figures of the benchmark, and formats them as Markdown. */

import { type Comparison, ROUNDS_MIN, combineRounds, compareRounds } from './ratio.ts';

export interface Row {
  readonly label: string;
  /** Whether the figures are per second, so that more is better. Otherwise they are costs. */
  readonly isRate?: boolean;
  /** Rows with `isDetail` go into a second table. */
  readonly isDetail?: boolean;
}

export interface Cell {
  /** One figure for each round that succeeded. */
  readonly samples: number[];
  /** One message for each round that failed. */
  readonly errors: string[];
}

export interface Column {
  readonly name: string;
  /** The name of the column with which this one is compared. */
  readonly baseline?: string | undefined;
}

interface CellSummary extends Cell {
  /** The figure for all rounds together, or null if none succeeded. */
  readonly figure: number | null;
  readonly comparison: Comparison | undefined;
}

const ERROR_CHARS_MAX = 50;

export function formatNumber(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
}

function summarizeCell({ isRate = false }: Row, cell: Cell, baseline: Cell | undefined): CellSummary {
  if (cell.samples.length === 0) return { ...cell, figure: null, comparison: undefined };
  const figure = combineRounds(cell.samples, isRate);
  // After a failed round, the samples of the two stores no longer belong to the same rounds.
  const canCompare = baseline !== undefined && baseline.errors.length + cell.errors.length === 0;
  const hasDivisor = canCompare && [...baseline.samples, ...cell.samples].every((sample) => sample > 0);
  return {
    ...cell,
    figure,
    comparison: hasDivisor ? compareRounds(cell.samples, baseline.samples, isRate) : undefined,
  };
}

function formatComparison(comparison: Comparison): string {
  const ratio = `${comparison.ratio.toFixed(2)}×`;
  if (comparison.verdict === 'too few samples') return `${ratio}, ${comparison.verdict}`;
  return `${ratio}, ${comparison.low.toFixed(2)}–${comparison.high.toFixed(2)}, ${comparison.verdict}`;
}

function formatCell(cell: CellSummary | undefined): string {
  if (cell === undefined) return '–';
  const { samples, errors, figure, comparison } = cell;
  if (figure === null) return `failed: ${errors[0]?.replaceAll(/[\s|]+/g, ' ').slice(0, ERROR_CHARS_MAX)}`;
  const roundCount = errors.length + samples.length;
  if (errors.length > 0) return `${formatNumber(figure)} (${errors.length} of ${roundCount} failed)`;

  // A few rounds give no interval, so their range shows the noise instead.
  const hasRange = samples.length > 1 && samples.length < ROUNDS_MIN;
  const rangeText = hasRange ? ` [${formatNumber(Math.min(...samples))}–${formatNumber(Math.max(...samples))}]` : '';
  return formatNumber(figure) + rangeText + (comparison === undefined ? '' : ` (${formatComparison(comparison)})`);
}

export class Table {
  readonly #columns: readonly Column[];
  /** The rows by label, in the order of their first use. */
  readonly #rows = new Map<string, { readonly row: Row; readonly cells: Map<string, Cell> }>();

  constructor(columns: readonly Column[]) {
    this.#columns = columns;
  }

  /** Adds the figure of one round, or the reason why there is none. */
  add(row: Row, column: string, result: number | Error): void {
    const cells = this.#rows.get(row.label)?.cells ?? new Map<string, Cell>();
    const cell = cells.get(column) ?? { samples: [], errors: [] };
    this.#rows.set(row.label, { row, cells: cells.set(column, cell) });
    if (typeof result === 'number') cell.samples.push(result);
    else cell.errors.push(result.message);
  }

  /** Returns the cells by row label and column name. */
  toJSON(): Record<string, Record<string, CellSummary | undefined>> {
    const summarizeRow = (label: string): Record<string, CellSummary | undefined> =>
      Object.fromEntries(this.#columns.map((column) => [column.name, this.#summarize(label, column)]));
    return Object.fromEntries(Array.from(this.#rows.keys(), (label) => [label, summarizeRow(label)]));
  }

  format(): string {
    return [this.#formatRows(false), this.#formatRows(true)].filter((text) => text !== '').join('\n\n');
  }

  #summarize(label: string, { name, baseline = '' }: Column): CellSummary | undefined {
    const line = this.#rows.get(label);
    const cell = line?.cells.get(name);
    return line && cell && summarizeCell(line.row, cell, line.cells.get(baseline));
  }

  #formatRows(isDetail: boolean): string {
    const rows = [...this.#rows.values()].filter(({ row }) => (row.isDetail ?? false) === isDetail);
    if (rows.length === 0) return '';
    const header = ['', ...this.#columns.map(({ name }) => name)];
    const body = rows.map(({ row }) => [
      row.label,
      ...this.#columns.map((column) => formatCell(this.#summarize(row.label, column))),
    ]);
    const widths = header.map((_, i) => Math.max(...[header, ...body].map((line) => line[i]?.length ?? 0)));
    const rule = widths.map((width, i) => (i === 0 ? '-' : ':').padStart(width, '-'));
    const pad = (text: string, i: number): string => text[i === 0 ? 'padEnd' : 'padStart'](widths[i] ?? 0);
    return [header, rule, ...body].map((line) => `| ${line.map(pad).join(' | ')} |`).join('\n');
  }
}
