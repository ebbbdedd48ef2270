/** Reads the backups of simulated nodes. */

import { expect } from 'vitest';
import { concatBytes } from '../../src/lib/bytes.ts';
import type { Backup } from '../../src/net/protocol.ts';
import { BoltReader } from '../../src/storage/bolt-reader.ts';

/** Reads a backup to its end. */
export function readBackup(backup: Backup, betweenSteps: () => void = () => undefined): BoltReader {
  const parts: Uint8Array[] = [];
  for (;;) {
    const step = backup.next();
    if (step?.kind === 'error') expect.fail(step.message);
    if (step !== undefined) parts.push(step.bytes.slice());
    if (step?.remainingBytes === 0) break;
    betweenSteps();
  }
  backup.close();
  const file = concatBytes(parts);
  const view = (offset: number, length: number): Uint8Array => file.subarray(offset, offset + length);
  return new BoltReader({ size: () => file.length, read: view }, 'backup');
}
