/** Tests that a data directory can be inspected, whatever its files contain. */
import { describe, expect, test } from 'vitest';
import { Random } from '../../../src/lib/random.ts';
import { DIRECTORY, createDataDirectory, listFiles, inspectDirectory } from './support.ts';

describe('inspect()', () => {
  test('never throws if a file is replaced with random bytes', () => {
    const random = new Random(20_261_123);
    for (let run = 0; run < 200; run++) {
      const fs = createDataDirectory(random.chance(0.5) ? 'memory' : 'lsm');
      const paths = listFiles(fs, DIRECTORY);
      const path = paths[random.int(0, paths.length - 1)] ?? '';
      fs.overwriteFile(
        path,
        Uint8Array.from({ length: random.int(0, 400) }, () => random.int(0, 255)),
      );
      expect(() => inspectDirectory(fs, true)).not.toThrow();
    }
  });
});
