/** A deliberately broken store, which proves that the attacks can detect the bugs that they look for. */
import { decodeUtf8, utf8 } from '../../src/lib/bytes.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { readFile } from '../../src/storage/files.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import type { FlipTarget } from './flip-attack.ts';
import { imageOf } from './images.ts';
import type { Scenario } from './story.ts';

const PATH = 'note';

function read(fs: FileSystem): string {
  return decodeUtf8(readFile(fs, PATH)) ?? 'no text';
}

/** Overwrites a file in place, never syncs, and acknowledges the write even if it failed. */
export const CARELESS: Scenario = {
  name: 'careless',
  setUp: (fs) => fs.poke(PATH, utf8('old')),
  recover: read,
  run: (fs, story) => {
    story.offer('new');
    try {
      const file = fs.open(PATH, 'readWrite');
      file.write(utf8('new'), 0);
      file.close();
    } catch {
      // The error is ignored on purpose.
    }
    story.settle();
  },
};

/** Returns a target whose file has no checksum. */
export function carelessTarget(): FlipTarget {
  const fs = new CrashFileSystem();
  CARELESS.setUp(fs);
  return { name: 'careless', image: imageOf(fs), path: PATH, recover: read, afterFlip: [], afterCut: [] };
}
