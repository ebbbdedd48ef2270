/** Converts whole histories to and from JSON lines. */

import { HistoryReader, type Operation, formatOperation } from '../../src/sim/linearizability/history.ts';

export function formatHistory(history: Iterable<Operation>): string {
  let lines = '';
  for (const operation of history) lines += `${formatOperation(operation)}\n`;
  return lines;
}

/** Reads a whole history. Throws `HistoryError`. */
export function parseHistory(bytes: Uint8Array): readonly Operation[] {
  const reader = new HistoryReader();
  reader.push(bytes);
  return reader.finish();
}
