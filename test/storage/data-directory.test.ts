import { describe, expect, test } from 'vitest';
import { toLatin1, encodeUtf8 } from '../../src/lib/bytes.ts';
import { CorruptionError, StorageError } from '../../src/lib/errors.ts';
import { Random } from '../../src/lib/random.ts';
import { CrashFileSystem, PowerCut } from '../../src/sim/engine/disk.ts';
import { writeChecksummedJson } from '../../src/storage/checksummed-json.ts';
import { readIdentity, type NodeIdentity, openDataDirectory } from '../../src/storage/data-directory.ts';
import type { DataDirectoryOptions } from '../../src/storage/data-directory.ts';
import type { FileSystem } from '../../src/storage/fs.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { crashWorstCase, failNthCall } from '../support/disk-faults.ts';
import { getStride } from '../support/iterations.ts';

const PATH = '/var/data/node-1';

function open(fs: FileSystem, overrides: Partial<DataDirectoryOptions> = {}): NodeIdentity {
  return openDataDirectory({
    fs,
    path: PATH,
    cluster: 'demo',
    nodeId: 1,
    createDirectoryId: () => 'first',
    ...overrides,
  });
}

/** Returns the text of a checksummed JSON file with these fields. */
function formatChecksummedJson(fields: Readonly<Record<string, unknown>>): string {
  const fs = new CrashFileSystem();
  writeChecksummedJson(fs, '.', 'file', fields);
  return toLatin1(fs.peekFile('file'));
}

describe('DataDirectory', () => {
  test('open() durably creates the directory, its parents and its subdirectories', () => {
    const fs = new CrashFileSystem();
    const directory = open(fs);
    expect(directory).toMatchObject({ cluster: 'demo', dataDirectoryId: 'first' });
    const crashedFs = crashWorstCase(fs);
    expect(crashedFs.list(PATH)).toEqual(['node.json', 'snapshots', 'wal']);
    expect(Buffer.from(crashedFs.peekFile(`${PATH}/node.json`)).toString()).toBe(
      '{"format":9,"cluster":"demo","nodeId":1,"dataDirectoryId":"first","engine":"memory","crc32":"d7109566"}\n',
    );
  });

  test.each(['memory', 'lsm'] as const)('open() remembers the engine %s, and rejects the other', (engine) => {
    const fs = new CrashFileSystem();
    open(fs, { engine });
    const reopened = open(crashWorstCase(fs));
    expect(reopened.engine).toBe(engine);
    const other = engine === 'lsm' ? 'memory' : 'lsm';
    expect(() => open(crashWorstCase(fs), { engine: other })).toThrow(
      `Cannot open data directory "${PATH}": its data were written by the engine "${engine}", not "${other}"; omit the engine option, or choose another directory`,
    );
  });

  test('open() succeeds even if an ancestor directory cannot be synced for lack of read permission', () => {
    const fs = new CrashFileSystem();
    fs.makeDirectory('/var/data');
    fs.intercept = (call) =>
      call.kind === 'syncDirectory' && call.path === '/var' ? { kind: 'error', errno: 'EACCES' } : undefined;
    expect(open(fs).dataDirectoryId).toBe('first');
  });

  test('open() keeps the data directory id when it reopens a directory', () => {
    const fs = new CrashFileSystem();
    open(fs);
    const reopened = open(fs, { createDirectoryId: () => expect.fail('open() generated a second data directory id') });
    expect(reopened).toMatchObject({ cluster: 'demo', dataDirectoryId: 'first' });
  });

  test('open() works on the real file system', () => {
    const root = temporaryDirectory();
    const fs = new NodeFileSystem();
    const path = `${root}/a/b`;
    expect(open(fs, { path }).dataDirectoryId).toBe('first');
    expect(open(fs, { path, createDirectoryId: () => 'second' }).dataDirectoryId).toBe('first');
    expect(fs.list(path)).toEqual(['node.json', 'snapshots', 'wal']);
  });

  test('open() without a cluster name uses the stored name', () => {
    const fs = new CrashFileSystem();
    open(fs);
    expect(open(fs, { cluster: undefined }).cluster).toBe('demo');
    const directoryWithoutCluster = open(fs, { path: '/nameless', cluster: undefined });
    expect(directoryWithoutCluster.cluster).toBeUndefined();
    expect(open(fs, { path: '/nameless', cluster: 'demo' }).cluster).toBeUndefined();
  });

  test('open() rejects the directory of another node or cluster and changes nothing', () => {
    const fs = new CrashFileSystem();
    open(fs);
    const filesBefore = fs.list(PATH);
    expect(() => open(fs, { nodeId: 2 })).toThrow(
      new StorageError(`Cannot open data directory "${PATH}": "${PATH}/node.json" belongs to node 1, not node 2`),
    );
    expect(() => open(fs, { cluster: 'prod' })).toThrow(
      /belongs to cluster "demo", not "prod"; start the node with the same addresses/,
    );
    expect(fs.list(PATH)).toEqual(filesBefore);
  });

  test('open() names the address that differs from the first start, even if it has changed the id', () => {
    const fs = new CrashFileSystem();
    open(fs, { nodeId: 1, cluster: '1=b:1,2=x:1' });
    expect(() => open(fs, { nodeId: 2, cluster: '1=a:1,2=b:1' })).toThrow(
      /: this command lists a:1 where the directory lists x:1\. If .* never joined .* new --data .* Keep the old directory/,
    );
  });

  test('open() rejects a node.json that has a newer format, is damaged or is incomplete, and never overwrites it', () => {
    const cases: readonly (readonly [string, new (message: string) => Error, RegExp])[] = [
      ['{"format":10,"anything":true}', StorageError, /has format 10, but this program supports only formats up to 9/],
      ['{"format":9,"cluster":"demo","nodeId":1,"dataDirectoryId":"x"}', CorruptionError, /with its checksum$/],
      ['', CorruptionError, /it is not a JSON object$/],
      ['{"format":9,"cluster":"demo","nodeId":1,"incarn', CorruptionError, /it is not a JSON object$/],
      ['[]', CorruptionError, /it is not a JSON object$/],
      ['null', CorruptionError, /it is not a JSON object$/],
      [
        formatChecksummedJson({ cluster: 'demo', nodeId: '1', dataDirectoryId: 'x' }),
        CorruptionError,
        /nodeId is "1", expected/,
      ],
      [
        formatChecksummedJson({ cluster: 7, nodeId: 1, dataDirectoryId: 'x' }),
        CorruptionError,
        /cluster is 7, expected text/,
      ],
      [
        formatChecksummedJson({ cluster: 'demo', nodeId: 1 }),
        CorruptionError,
        /dataDirectoryId is missing, expected text/,
      ],
      ['{"cluster":"demo","nodeId":1,"dataDirectoryId":"x"}', CorruptionError, /with its checksum$/],
      ['\xff', CorruptionError, /it is not UTF-8 text$/],
    ];
    for (const [text, errorClass, message] of cases) {
      const fs = new CrashFileSystem();
      fs.makeDirectory(PATH);
      const bytes = Buffer.from(text, 'latin1');
      fs.overwriteFile(`${PATH}/node.json`, bytes);
      expect(() => open(fs), text).toThrow(errorClass);
      expect(() => open(fs), text).toThrow(message);
      expect(() => open(fs), text).toThrow(`"${PATH}/node.json"`);
      expect(fs.list(PATH)).toEqual(['node.json']);
      expect(fs.peekFile(`${PATH}/node.json`)).toEqual(new Uint8Array(bytes));
    }
  });

  test('open() rejects a directory with unrelated files, and writes nothing to it', () => {
    for (const name of ['photo.jpg', 'wal', '.bashrc', 'LOCK']) {
      const fs = new CrashFileSystem();
      fs.makeDirectory(PATH);
      fs.overwriteFile(`${PATH}/${name}`, encodeUtf8('x'));
      fs.intercept = (call) => (call.kind === 'create' ? expect.fail(`created ${call.path}`) : undefined);
      expect(() => open(fs), name).toThrow(`it contains "${name}" but no "node.json"`);
      expect(fs.list(PATH)).toEqual([name]);
    }
    const fs = new CrashFileSystem();
    fs.overwriteFile('file', encodeUtf8('x'));
    expect(() => open(fs, { path: 'file' })).toThrow(StorageError);
  });

  test("open() suggests a node's subdirectory when it is given the directory of a whole cluster", () => {
    const fs = new CrashFileSystem();
    for (const name of ['node-2', 'node-1']) fs.makeDirectory(`${PATH}/${name}`);
    expect(() => open(fs)).toThrow(
      `it contains the directories of several nodes; choose one of them, such as "${PATH}/node-1"`,
    );
  });

  test("open() names the restore and its file when it is given etcd's directory", () => {
    const fs = new CrashFileSystem();
    fs.makeDirectory(`${PATH}/member/snap`);
    fs.overwriteFile(`${PATH}/member/snap/db`, encodeUtf8('x'));
    for (const path of [PATH, `${PATH}/member`]) {
      expect(() => open(fs, { path })).toThrow(new RegExp(`snapshot restore.*"${PATH}/member/snap/db"`));
    }
  });

  const volumeNames = ['lost+found', '.snapshot', '.zfs', '.fseventsd', '#recycle', 'System Volume Information'];
  test.each(volumeNames)('open() accepts a directory with only a lock file and the %s of a new volume', (name) => {
    const fs = new CrashFileSystem();
    fs.makeDirectory(`${PATH}/${name}`);
    fs.overwriteFile(`${PATH}/LOCK.7.local.0a1b2c3d.host`, new Uint8Array(0));
    expect(open(fs).dataDirectoryId).toBe('first');
  });

  test.each(['aquota.user', 'aquota.group', '@Recycle', '@Recently-Snapshot', '._.Trashes', '._.DS_Store'])(
    'open() accepts a volume with the entry %s',
    (name) => {
      const fs = new CrashFileSystem();
      fs.makeDirectory(PATH);
      fs.overwriteFile(`${PATH}/${name}`, new Uint8Array(0));
      expect(open(fs).dataDirectoryId).toBe('first');
    },
  );

  test('open() suggests a subfolder of a directory with other files', () => {
    const fs = new CrashFileSystem();
    fs.makeDirectory(PATH);
    fs.overwriteFile(`${PATH}/notes.txt`, new Uint8Array(0));
    expect(() => open(fs)).toThrow(`a subfolder such as "${PATH}/oxide-kv-data"`);
  });

  test('open() detects a single flipped bit in node.json, and changes nothing', () => {
    const fs = new CrashFileSystem();
    open(fs);
    const path = `${PATH}/node.json`;
    const intactBytes = fs.peekFile(path);
    expect(intactBytes.length).toBeGreaterThan(80);
    for (let bit = 0; bit < 8 * intactBytes.length; bit += getStride()) {
      const bytes = intactBytes.slice();
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      fs.overwriteFile(path, bytes);
      expect(() => open(fs), `bit ${bit}`).toThrow(CorruptionError);
      expect(() => open(fs), `bit ${bit}`).toThrow(/^Cannot read "[^"]*": /);
      expect(fs.peekFile(path)).toEqual(bytes);
    }
    fs.overwriteFile(path, intactBytes);
    expect(open(fs).dataDirectoryId).toBe('first');
  });

  test('readIdentity() returns the cluster and the node that a directory belongs to, without locking it', () => {
    const fs = new CrashFileSystem();
    expect(readIdentity(fs, PATH)).toBeUndefined();
    open(fs);
    const filesBefore = fs.list(PATH);
    expect(readIdentity(fs, PATH)).toEqual({
      cluster: 'demo',
      nodeId: 1,
      dataDirectoryId: 'first',
      engine: 'memory',
    });
    expect(fs.list(PATH)).toEqual(filesBefore);
  });

  test('a directory can be opened after a power cut at any call during its creation, and keeps its id if the first open() had returned', () => {
    let powerCutCount = 0;
    for (let n = 1; ; n++) {
      let isDone = false;
      for (let seed = 0; seed < 12; seed++) {
        const fs = new CrashFileSystem();
        fs.intercept = failNthCall(n, { kind: 'powerCut' });
        let returnedDirectoryId: string | undefined;
        try {
          returnedDirectoryId = open(fs).dataDirectoryId;
          isDone = true;
        } catch (error) {
          expect(error).toBeInstanceOf(PowerCut);
          powerCutCount += 1;
        }
        const crashedFs = fs.crash(new Random(`${n}/${seed}`));
        const reopened = open(crashedFs, { createDirectoryId: () => 'second' });
        if (returnedDirectoryId !== undefined) expect(reopened.dataDirectoryId).toBe(returnedDirectoryId);
        expect(open(crashWorstCase(crashedFs), { createDirectoryId: () => 'third' }).dataDirectoryId).toBe(
          reopened.dataDirectoryId,
        );
      }
      if (isDone) break;
    }
    // Creating the directory makes more than 15 file system calls, and each is tested with 12 seeds.
    expect(powerCutCount).toBeGreaterThan(12 * 15);
  });

  test('open() throws if any file system call fails while it creates the directory, and succeeds on the next attempt', () => {
    for (let n = 1; ; n++) {
      const fs = new CrashFileSystem();
      fs.intercept = failNthCall(n, { kind: 'error', errno: 'EIO' });
      let isDone = false;
      try {
        open(fs);
        isDone = true;
      } catch (error) {
        expect(error).toBeInstanceOf(StorageError);
      }
      fs.intercept = undefined;
      expect(fs.openFileCount).toBe(0);
      const reopened = open(fs, { createDirectoryId: () => 'second' });
      expect(readIdentity(crashWorstCase(fs), PATH)?.dataDirectoryId).toBe(reopened.dataDirectoryId);
      if (isDone) {
        expect(n, 'the number of calls that were made to fail').toBeGreaterThan(3);
        break;
      }
      expect(n).toBeLessThan(60);
    }
  });
});
