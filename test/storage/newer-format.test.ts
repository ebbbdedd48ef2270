/**
 * Tests that every kind of file is rejected if it has a newer format. The error must name the file's format and the
 * supported one, and tell the user to upgrade.
 */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { ClusterMetadata } from '../../src/cluster/directory/cluster-metadata.ts';
import { crc32 } from '../../src/lib/crc32.ts';
import { StorageError } from '../../src/lib/errors.ts';
import { expectObject } from '../../src/lib/validate.ts';
import { CrashFileSystem } from '../../src/sim/engine/disk.ts';
import { readChecksummedJson, writeChecksummedJson } from '../../src/storage/checksummed-json.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { encodeSegmentHeader } from '../../src/storage/wal/segment.ts';
import { Wal } from '../../src/storage/wal/wal.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { TAG } from './wal/support.ts';

/** Opens a cluster whose cluster.json has this format. */
function openCluster(format: number): void {
  const directory = temporaryDirectory();
  writeFileSync(join(directory, 'cluster.json'), JSON.stringify({ format }));
  ClusterMetadata.open(new NodeFileSystem(), directory, undefined);
}

describe('a newer format', () => {
  test('is rejected in node.json and peers.json', () => {
    const fs = new CrashFileSystem();
    fs.makeDirectory('data');
    writeChecksummedJson(fs, 'data', 'node.json', { format: 10 });
    expect(() => readChecksummedJson(fs, 'data/node.json', expectObject)).toThrow(
      new StorageError(
        'Cannot read "data/node.json": it has format 10, but this program supports only formats up to 9; upgrade oxide-kv',
      ),
    );
  });

  test('is rejected in a log segment, and is not reported as damage', () => {
    const header = encodeSegmentHeader(1, 0, TAG);
    const view = new DataView(header.buffer);
    // The format version is at offset 8 of the header, and the checksum is at offset 20.
    view.setUint32(8, 9, true);
    view.setUint32(20, crc32(header, 0, 20), true);
    const fs = new CrashFileSystem();
    fs.makeDirectory('wal');
    fs.overwriteFile('wal/000001.wal', header);
    expect(() => Wal.open({ fs, tag: TAG, directory: 'wal' })).toThrow(
      new StorageError(
        'Cannot open segment "wal/000001.wal": it has format 9, but this program supports only formats up to 4; upgrade oxide-kv',
      ),
    );
  });

  test('is rejected in cluster.json', () => {
    expect(() => openCluster(10)).toThrow(
      /^Cannot read ".*\/cluster.json": it has format 10, but this program supports only formats up to 9; upgrade oxide-kv$/,
    );
  });
});
