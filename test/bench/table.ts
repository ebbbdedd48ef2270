/** Collects the figures of the benchmark, and formats them as Markdown. */

export interface Row {
  readonly label: string;
  /** Rows with `isDetail` go into a second table. */
  readonly isDetail?: boolean;
}

export interface Cell {
  /** One figure for each round that succeeded. */
  readonly samples: number[];
  /** One message for each round that failed. */
  readonly errors: string[];
}

/** A column that is compared with another, whose figures it also shows as a change in percent. */
export interface Column {
  readonly name: string;
  readonly baseline?: string;
}

const ERROR_CHARS_MAX = 50;

export function computeMedian(samples: readonly number[]): number | undefined {
  const sorted = samples.toSorted((a, b) => a - b);
  const [lower, upper] = [sorted[(sorted.length - 1) >> 1], sorted[sorted.length >> 1]];
  return lower === undefined || upper === undefined ? undefined : (lower + upper) / 2;
}

export function formatNumber(value: number): string {
  return value.toLocaleString('en-US', { maximumFractionDigits: value < 100 ? 1 : 0 });
}

function formatRange(samples: readonly number[]): string {
  return `${formatNumber(Math.min(...samples))}–${formatNumber(Math.max(...samples))}`;
}

function formatCell(cell: Cell | undefined, baseline: Cell | undefined): string {
  if (cell === undefined) return '–';
  const { samples, errors } = cell;
  const median = computeMedian(samples);
  if (median === undefined) return `failed: ${errors[0]?.replaceAll(/[\s|]+/g, ' ').slice(0, ERROR_CHARS_MAX)}`;

  const notes: string[] = [];
  if (samples.length > 1) notes.push(formatRange(samples));
  if (errors.length > 0) notes.push(`${errors.length} of ${errors.length + samples.length} failed`);
  const baselineMedian = computeMedian(baseline?.samples ?? []) ?? 0;
  if (baselineMedian > 0) {
    notes.push(`${median < baselineMedian ? '' : '+'}${((median / baselineMedian - 1) * 100).toFixed(1)} %`);
  }

  return formatNumber(median) + (notes.length === 0 ? '' : ` (${notes.join(', ')})`);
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
  toJSON(): Record<string, Record<string, Cell & { readonly median: number | null }>> {
    return Object.fromEntries(
      Array.from(this.#rows, ([label, { cells }]) => [
        label,
        Object.fromEntries(
          Array.from(cells, ([column, cell]) => [column, { median: computeMedian(cell.samples) ?? null, ...cell }]),
        ),
      ]),
    );
  }

  format(): string {
    return [this.#formatRows(false), this.#formatRows(true)].filter((text) => text !== '').join('\n\n');
  }

  #formatRows(isDetail: boolean): string {
    const rows = [...this.#rows.values()].filter(({ row }) => (row.isDetail ?? false) === isDetail);
    if (rows.length === 0) return '';
    const header = ['', ...this.#columns.map(({ name }) => name)];
    const body = rows.map(({ row, cells }) => [
      row.label,
      ...this.#columns.map(({ name, baseline = '' }) => formatCell(cells.get(name), cells.get(baseline))),
    ]);
    const widths = header.map((_, i) => Math.max(...[header, ...body].map((line) => line[i]?.length ?? 0)));
    const rule = widths.map((width, i) => (i === 0 ? '-' : ':').padStart(width, '-'));
    const pad = (text: string, i: number): string => text[i === 0 ? 'padEnd' : 'padStart'](widths[i] ?? 0);
    return [header, rule, ...body].map((line) => `| ${line.map(pad).join(' | ')} |`).join('\n');
  }
}
