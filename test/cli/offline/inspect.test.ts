/**
 * Tests `inspect` on data directories that are intact, end in a torn write, are damaged at any byte, or have a newer
 * format.
 */

import { describe, expect, test } from 'vitest';
import { inspect, listNodeDirectories } from '../../../src/cli/offline/inspect.ts';
import { Random } from '../../../src/lib/random.ts';
import type { CrashFileSystem } from '../../../src/sim/engine/disk.ts';
import { writeChecksummedJson } from '../../../src/storage/checksummed-json.ts';
import type { FileSystem } from '../../../src/storage/fs.ts';
import { RECORD_HEADER_BYTES } from '../../../src/storage/wal/record.ts';
import { getStride } from '../../support/iterations.ts';
import { LONG } from '../../support/tags.ts';
import { DIRECTORY, createDataDirectory, inspectDirectory, listFiles, readAllFiles } from './support.ts';

const SEGMENT_2 = `${DIRECTORY}/wal/000002.wal`;

function flipBits(fs: CrashFileSystem, path: string, offset: number, mask = 0x01): void {
  const bytes = new Uint8Array(fs.peekFile(path));
  bytes[offset] = (bytes[offset] ?? 0) ^ mask;
  fs.overwriteFile(path, bytes);
}

function rejectWrite(): never {
  throw new Error('Unexpected write to a read-only file system');
}

/** Wraps a file system so that every attempt to change anything fails. */
function makeReadOnly(fs: FileSystem): FileSystem {
  return {
    open: (path, mode) => (mode === 'read' ? fs.open(path, mode) : rejectWrite()),
    exists: (path) => fs.exists(path),
    list: (directory) => fs.list(directory),
    makeDirectory: rejectWrite,
    rename: rejectWrite,
    remove: rejectWrite,
    syncDirectory: rejectWrite,
    freeBytes: () => fs.freeBytes(DIRECTORY),
  };
}

describe.each(['memory', 'lsm'] as const)('inspect() of a directory with engine %s', (kind) => {
  test("reports the node's identity, members and log, and changes nothing", () => {
    const fs = createDataDirectory(kind);
    const before = readAllFiles(fs);
    for (const verify of [false, true]) {
      const report = inspectDirectory(makeReadOnly(fs), verify);
      expect(report).toMatchObject({
        path: DIRECTORY,
        format: 9,
        identity: { cluster: 'test', nodeId: 1, dataDirectoryId: 'directory1' },
        engine: kind,
        initialMembers: [1, 2, 3],
        members: { index: 4, text: 'n1 n2 n3' },
        leftovers: [],
        verified: verify,
        findings: [],
      });
      expect(report.log).toMatchObject({
        hardState: { term: 2, vote: 3, commit: 6 },
        firstIndex: 1,
        lastIndex: 10,
        firstTerm: 1,
        lastTerm: 2,
      });
      const [first, second] = report.log?.segments ?? [];
      expect(first).toMatchObject({ name: '000001.wal', records: 2, entries: 7, tornBytes: 0 });
      expect(first).toMatchObject({ firstIndex: 1, lastIndex: 6, firstTerm: 1, lastTerm: 2 });
      expect(second).toMatchObject({ records: 2, entries: 4, firstIndex: 7, lastIndex: 10, firstTerm: 2 });
    }
    expect(readAllFiles(fs)).toEqual(before);
    expect(fs.openFileCount).toBe(0);
  });

  test('detects a changed byte at any position', () => {
    const fs = createDataDirectory(kind);
    const paths = listFiles(fs, DIRECTORY);
    expect(paths.length).toBeGreaterThan(4);
    for (const path of paths) {
      // A manifest ends with an empty record that confirms that the previous edit is durable. Damage to this last
      // record looks like a torn write, so its bytes are skipped.
      const skippedBytes = path.includes('MANIFEST') ? RECORD_HEADER_BYTES : 0;
      const length = fs.peekFile(path).length - skippedBytes;
      const missedOffsets: number[] = [];
      for (let offset = 0; offset < length; offset += getStride()) {
        flipBits(fs, path, offset);
        const { findings, log } = inspectDirectory(fs, true);
        flipBits(fs, path, offset);
        const isTorn = log?.segments.some(({ tornBytes }) => tornBytes > 0) === true;
        if (findings.length === 0 && !isTorn) missedOffsets.push(offset);
      }
      expect(missedOffsets, path).toEqual([]);
    }
  });

  test('detects every missing or truncated file', () => {
    const files = listFiles(createDataDirectory(kind), DIRECTORY);
    for (const path of files) {
      const fs = createDataDirectory(kind);
      fs.remove(path);
      // The loss of these files cannot be detected, because no other file records that they existed.
      if (path.includes('newest-segment') || path.endsWith('peers.json') || path.endsWith('.jsonl')) continue;
      const report = path.endsWith('node.json') ? undefined : inspectDirectory(fs, false);
      if (report === undefined) expect(listNodeDirectories(DIRECTORY, fs)).toEqual([]);
      else expect(report.findings, path).not.toEqual([]);
    }
    for (const path of files) {
      const fs = createDataDirectory(kind);
      // A truncated manifest is not reported, because it looks as if a crash had torn its last record.
      if (path.includes('MANIFEST') || fs.peekFile(path).length === 0) continue;
      fs.overwriteFile(path, fs.peekFile(path).slice(0, -1));
      const { findings, log } = inspectDirectory(fs, false);
      const isTorn = log?.segments.some(({ tornBytes }) => tornBytes > 0) === true;
      expect(isTorn || findings.length > 0, path).toBe(true);
    }
  });

  test('reports damage in several files at once', () => {
    const fs = createDataDirectory(kind);
    const [firstSegment = ''] = listFiles(fs, `${DIRECTORY}/wal`);
    const checkpointFile = listFiles(fs, DIRECTORY).find((path) => /\.(?:jsonl|sst)$/.test(path)) ?? '';
    flipBits(fs, firstSegment, 60);
    flipBits(fs, checkpointFile, 20);
    flipBits(fs, `${DIRECTORY}/peers.json`, 20);
    const { findings } = inspectDirectory(fs, true);
    expect(findings.map(({ file }) => `${DIRECTORY}/${file}`)).toEqual([
      `${DIRECTORY}/peers.json`,
      firstSegment,
      checkpointFile,
    ]);
    expect(findings[1]?.message).toMatch(/^offset 24: checksum is [0-9a-f]{8}, expected [0-9a-f]{8}; more seg/);
  });
});

describe('inspect()', () => {
  test('counts the levels, versions and keys of an LSM tree', () => {
    const { tree } = inspectDirectory(createDataDirectory('lsm'), true);
    expect(tree?.levels).toMatchObject([
      {
        level: 0,
        tables: 1,
        versions: 3,
        firstKey: 'apple',
        lastKey: '\xff',
        revisionMin: 1,
        revisionMax: 3,
      },
    ]);
    expect(tree?.checkpoint).toMatchObject({ index: 4, term: 1, verified: true });
  });

  test('counts the versions in a snapshot', () => {
    const { snapshots } = inspectDirectory(createDataDirectory('memory'), false);
    expect(snapshots).toMatchObject([{ index: 4, term: 1, versions: 3, format: 6, verified: false }]);
  });

  test('distinguishes a torn tail from damage', () => {
    const fs = createDataDirectory('memory');
    fs.overwriteFile(SEGMENT_2, Buffer.concat([fs.peekFile(SEGMENT_2), Buffer.from('half a record')]));
    const { log, findings } = inspectDirectory(fs, true);
    expect(findings).toEqual([]);
    expect(log?.segments.map(({ tornBytes }) => tornBytes)).toEqual([0, 13]);
    expect(log?.lastIndex).toBe(10);
  });

  test('lists obsolete and temporary files as leftovers, and reports unknown files as problems', () => {
    const fs = createDataDirectory('lsm');
    for (const path of ['lsm/000099.sst', 'lsm/MANIFEST-000009', 'snapshots/x.tmp']) {
      fs.overwriteFile(`${DIRECTORY}/${path}`, new Uint8Array(3));
    }
    expect(inspectDirectory(fs, false).leftovers).toEqual(['lsm/000099.sst', 'lsm/MANIFEST-000009', 'snapshots/x.tmp']);
    for (const path of ['lsm/notes.txt', 'wal/notes.txt', 'snapshots/notes.txt']) {
      fs.overwriteFile(`${DIRECTORY}/${path}`, new Uint8Array(3));
    }
    const message = 'it does not belong there; move it away';
    expect(inspectDirectory(fs, false).findings).toEqual(
      ['wal', 'lsm', 'snapshots'].map((folder) => ({
        file: `${folder}/notes.txt`,
        kind: 'unreadable',
        message,
      })),
    );
  });

  test('reports a newer format as unreadable, not as damaged', () => {
    const fs = createDataDirectory('memory');
    writeChecksummedJson(fs, DIRECTORY, 'node.json', { format: 99, nodeId: 1 });
    expect(inspectDirectory(fs, false).findings).toMatchObject([
      { file: 'node.json', kind: 'unreadable', message: expect.stringContaining('has format 99') },
    ]);
  });

  test('reports a gap between the snapshot and the start of the log', () => {
    const fs = createDataDirectory('memory');
    fs.remove(`${DIRECTORY}/wal/000001.wal`);
    expect(inspectDirectory(fs, true).findings).toEqual([
      {
        file: 'wal',
        kind: 'damaged',
        message: 'the log begins after 6, but the newest snapshot ends at 4',
      },
    ]);
  });

  test('yields the name and size of each file that it has read, to report progress', () => {
    const fs = createDataDirectory('lsm');
    const steps = [...inspect({ fs, path: DIRECTORY, verify: true })];
    expect(steps.map(({ file }) => file)).toEqual([
      'wal/000001.wal',
      'wal/000002.wal',
      'lsm/000001.sst',
      'lsm/000002.state',
    ]);
    for (const { file, bytes } of steps) expect(bytes).toBe(fs.peekFile(`${DIRECTORY}/${file}`).length);
  });

  test("listNodeDirectories() returns a node's own directory, a cluster's node directories sorted by id, or an empty list", () => {
    const fs = createDataDirectory('memory');
    expect(listNodeDirectories(DIRECTORY, fs)).toEqual([DIRECTORY]);
    expect(listNodeDirectories('data', fs)).toEqual([]);
    for (const id of [10, 2]) fs.makeDirectory(`data/node-${id}`);
    fs.overwriteFile('data/cluster.json', new Uint8Array(0));
    expect(listNodeDirectories('data', fs)).toEqual(['data/node-1', 'data/node-2', 'data/node-10']);
  });

  test('never throws if a file is replaced with random bytes', LONG, () => {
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
