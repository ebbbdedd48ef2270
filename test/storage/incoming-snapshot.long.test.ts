/** Tests an incoming snapshot with a restart or a power cut at any point. */
import { describe, expect, test } from 'vitest';
import { equalBytes } from '../../src/lib/bytes.ts';
import { Random } from '../../src/lib/random.ts';
import { UNSYNCED_BYTES_MAX } from '../../src/storage/incoming-snapshot.ts';
import { splitIntoSlices } from '../support/snapshots.ts';
import { DIRECTORY, createSnapshotBytes, newDisk, openIncoming, verifyAll } from './incoming-snapshot-support.ts';

describe('IncomingSnapshot', () => {
  test('resumes after a restart or a power cut, and every byte that it keeps is correct', () => {
    // On resuming, the last `UNSYNCED_BYTES_MAX` bytes are discarded, because they may be torn. The snapshot is a
    // little larger than that, so some bytes can be kept.
    const bytes = createSnapshotBytes(1.3 * UNSYNCED_BYTES_MAX);
    const slices = splitIntoSlices(bytes);
    const random = new Random('arrival');
    let resumedRuns = 0;
    for (let run = 0; run < 4; run++) {
      let fs = newDisk();
      let incoming = openIncoming(fs, bytes);
      fs.syncDirectory(DIRECTORY);
      const sentSliceCount = random.int(Math.ceil(0.9 * slices.length), slices.length - 1);
      for (const slice of slices.slice(0, sentSliceCount)) incoming.write(...slice);
      if (run === 0) incoming.close();
      else fs = fs.crash(random);
      incoming = openIncoming(fs, bytes);
      if (incoming.receivedBytes > 0) resumedRuns += 1;
      const keptBytes = fs.peekFile(incoming.path).subarray(0, incoming.receivedBytes);
      if (!equalBytes(keptBytes, bytes.subarray(0, incoming.receivedBytes))) expect.fail(`run ${run}`);
      for (const slice of slices) incoming.write(...slice);
      expect(verifyAll(incoming)).toBe('valid');
    }
    expect(resumedRuns).toBeGreaterThan(1);
  });
});
