/** A deliberately broken store, which proves that the attacks can detect the bugs that they look for. */

import { decodeUtf8, encodeUtf8 } from '../../src/lib/bytes.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { readFile } from '../../src/storage/files.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import type { FlipTarget } from './flip-attack.ts';
import { captureImage } from './images.ts';
import type { Scenario } from './oracle.ts';

const PATH = 'note';

function read(fs: FileSystem): string {
  return decodeUtf8(readFile(fs, PATH)) ?? 'no text';
}

/** Overwrites a file in place, never syncs, and acknowledges the write even if it failed. */
export const BROKEN_SCENARIO: Scenario = {
  name: 'careless',
  setUp: (fs) => fs.overwriteFile(PATH, encodeUtf8('old')),
  recover: read,
  run: (fs, oracle) => {
    oracle.addCandidate('new');
    try {
      const file = fs.open(PATH, 'readWrite');
      file.write(encodeUtf8('new'), 0);
      file.close();
    } catch {
      // The error is ignored on purpose.
    }
    oracle.markDurable();
  },
};

/** Returns a target whose file has no checksum. */
export function createBrokenTarget(): FlipTarget {
  const fs = new CrashFileSystem();
  BROKEN_SCENARIO.setUp(fs);
  return {
    name: 'file without a checksum',
    image: captureImage(fs),
    path: PATH,
    recover: read,
    allowedAfterFlip: [],
    allowedAfterTruncation: [],
  };
}
