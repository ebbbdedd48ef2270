/** Formats sizes, counts and tables for display. */

/** Formats a size, such as `512 B`, `1.5 KiB`, `12.0 MiB` or `1.2 GiB`. */
export function formatBytes(bytes: number): string {
  if (bytes < 1024) return `${bytes} B`;
  if (bytes < 1_048_576) return `${(bytes / 1024).toFixed(1)} KiB`;
  if (bytes < 1_073_741_824) return `${(bytes / 1_048_576).toFixed(1)} MiB`;
  return `${(bytes / 1_073_741_824).toFixed(1)} GiB`;
}

/** Formats a count with its noun, such as `1 row` or `1,200 rows`. */
export function formatCount(count: number, noun: string, plural = `${noun}s`): string {
  return `${count.toLocaleString('en')} ${count === 1 ? noun : plural}`;
}

/** Aligns rows in columns. The last cell of a row may be longer than its column. */
export function formatTable(rows: readonly (readonly string[])[]): readonly string[] {
  const measureColumn = (column: number): number =>
    Math.max(0, ...rows.map((row) => (column < row.length - 1 ? (row[column] ?? '').length : 0)));
  return rows.map((row) =>
    row
      .map((cell, column) => cell.padEnd(measureColumn(column)))
      .join('  ')
      .trimEnd(),
  );
}
