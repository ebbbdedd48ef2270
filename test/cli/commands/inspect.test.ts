/** Tests the output and exit code of `oxide-kv inspect` for directories that are intact, in use or damaged. */

import { appendFileSync, mkdirSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Writable } from 'node:stream';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { CliOutput } from '../../../src/cli/io/output.ts';
import { run } from '../../../src/cli/main.ts';
import { DirectoryLock } from '../../../src/cluster/directory/directory-lock.ts';
import { NodeFileSystem } from '../../../src/storage/fs.ts';
import { copyFixture } from '../../fixtures/copy.ts';
import { sharedDirectory } from '../../support/directories.ts';
import { type CommandResult, createFakeContext, runInProcess } from '../fake-context.ts';
import { fillDirectory } from '../offline/support.ts';

const folder = sharedDirectory();

function createDirectory(name: string, kind: 'memory' | 'lsm' = 'memory'): string {
  const path = join(folder, name);
  fillDirectory(new NodeFileSystem(), path, kind);
  return path;
}

async function inspect(args: readonly string[], isTty = false): Promise<CommandResult> {
  return await runInProcess(['inspect', ...args], { isTty });
}

describe('oxide-kv inspect', () => {
  test('reports the contents of a directory', async () => {
    const path = createDirectory('memory');
    expect(await inspect([path, '--verify'])).toEqual({
      code: 0,
      out: [
        `Data directory ${path}`,
        '  owner       node 1 of cluster "test", directory id directory1',
        '  format      9, engine memory',
        '  initially   n1 n2 n3',
        '  members     n1 n2 n3 (as of index 4)',
        '  hard state  term 2, vote n3, commit 6',
        '  last entry  term 2, index 10',
        '  log         entries 1 to 10, terms 1 to 2, 2 segments, 672 B',
        '    wal/000001.wal  419 B, 2 records',
        '      7 entries, 1 to 6, terms 1 to 2',
        '    wal/000002.wal  253 B, 2 records',
        '      4 entries, 7 to 10, term 2',
        '  snapshot    snapshots/snapshot-00000000000000000004.jsonl: index 4, term 1, 3 versions, 513 B, format 6',
        '  Valid: 6 files, 1.4 KiB, every byte read',
        '',
      ].join('\n'),
      err: '',
    });
  });

  test('reports an LSM tree, as text and as JSON', async () => {
    const path = createDirectory('lsm', 'lsm');
    const { code, out } = await inspect([path, '--no-verify']);
    expect(code).toBe(0);
    expect(out).toContain('  tree        lsm/MANIFEST-000001\n    checkpoint: index 4, term 1, lsm/000002.state');
    expect(out).toMatch(/ {4}L0: 1 table, \d+ B, 3 versions, keys "apple" to "\ufffd", revisions 1 to 3\n/);
    expect(out).toMatch(/ {2}No damage seen in 9 files, [\d.]+ KiB, but not every byte was read\n$/);
    const json = await inspect([path, '--json']);
    expect(json.err).toBe('');
    expect(JSON.parse(json.out)).toMatchObject({
      valid: true,
      nodes: [
        {
          path,
          engine: 'lsm',
          usedBy: null,
          verified: true,
          tree: { levels: [{ level: 0, firstKey: 'apple', lastKey: { base64: '/w==' } }] },
          log: { lastIndex: 10 },
          findings: [],
        },
      ],
    });
  });

  test('reports all damage with file and offset, and exits with 1', async () => {
    const path = createDirectory('damaged');
    const file = join(path, 'wal', '000001.wal');
    const bytes = readFileSync(file);
    bytes[100] = (bytes[100] ?? 0) ^ 1;
    writeFileSync(file, bytes);
    const { code, out } = await inspect([path]);
    expect(code).toBe(1);
    expect(out).toMatch(/ {2}DAMAGE {6}wal\/000001\.wal: offset 24: checksum is \w{8}, expected \w{8}; more/);
    expect(out).toMatch(/ {2}Not valid: 1 problem in 6 files, [\d.]+ KiB\n$/);
    const json = await inspect([path, '--json']);
    expect(json.code).toBe(1);
    expect(JSON.parse(json.out)).toMatchObject({
      valid: false,
      nodes: [{ findings: [{ file: 'wal/000001.wal', kind: 'damaged' }] }],
    });
  });

  test.each([
    ['memory', 'snapshots', '.jsonl'],
    ['lsm', 'lsm', '.sst'],
  ] as const)(
    'finds damage inside a file of the %s engine, which a quick look leaves open',
    async (kind, subfolder, suffix) => {
      const path = createDirectory(`inside-${kind}`, kind);
      const name = readdirSync(join(path, subfolder)).find((each) => each.endsWith(suffix)) ?? expect.fail('No file');
      const file = join(path, subfolder, name);
      writeFileSync(file, readFileSync(file, 'latin1').replace('apple', 'apply'), 'latin1');
      expect(await inspect([path])).toMatchObject({ code: 1, out: expect.stringContaining('Not valid') });

      const { code, out } = await inspect([path, '--no-verify', '--json']);
      expect(code).toBe(0);
      expect(JSON.parse(out)).toMatchObject({ valid: null, nodes: [{ valid: null, verified: false }] });
    },
  );

  test('reports that a process is using the directory, and treats a partial last record as a write in progress', async () => {
    const path = createDirectory('used');
    writeFileSync(join(path, 'LOCK.1.local.0a1b2c3d.host'), '');
    const lock = await DirectoryLock.take(path);
    appendFileSync(join(path, 'wal', '000002.wal'), 'half');
    const { code, out } = await inspect([path]);
    lock.release();
    expect(code).toBe(0);
    expect(out).toContain(`in use      by process ${process.pid}; this shows the data that were durable a moment ago`);
    expect(out).toContain('4 bytes at the end: still being written');
  });

  test.each([
    ['is not reported if each attempt meets it in another place', ['000001.wal', '000002.wal', '000001.wal'], 0],
    ['is reported if it stays in its place', ['000001.wal', '000001.wal', '000001.wal'], 1],
  ])('damage in a directory that is in use %s', async (name, vanishingFiles, code) => {
    const path = createDirectory(name);
    const lock = await DirectoryLock.take(path);
    onTestFinished(() => lock.release());

    // Each attempt looks for damage.json once, before it reads the log.
    const exists = vi.spyOn(NodeFileSystem.prototype, 'exists');
    const countAttempts = (): number => exists.mock.calls.filter(([file]) => file.endsWith('damage.json')).length;
    const realFs = new NodeFileSystem();
    const open = realFs.open.bind(realFs);
    vi.spyOn(NodeFileSystem.prototype, 'open').mockImplementation((file, mode) => {
      const isGone = file.endsWith(`/${vanishingFiles[countAttempts() - 1]}`);
      return open(isGone ? `${file}.gone` : file, mode);
    });
    onTestFinished(() => {
      vi.restoreAllMocks();
    });

    expect(await inspect([path])).toMatchObject({ code, out: expect.not.stringContaining('Valid') });
    expect(countAttempts()).toBe(3);
  });

  test('shows all nodes of a cluster', async () => {
    const cluster = join(folder, 'cluster');
    mkdirSync(cluster);
    const record = { format: 9, cluster: 'test', nodes: 1, nextId: 3, removed: [1], engine: 'memory' };
    writeFileSync(join(cluster, 'cluster.json'), JSON.stringify({ ...record, hasCreatedNodes: true }));
    createDirectory('cluster/node-2');
    createDirectory('cluster/node-10');
    const { code, out } = await inspect([`${cluster}/`]);
    expect(code).toBe(0);
    expect(out.match(/^Data directory .*$/gm)).toEqual(
      ['node-2', 'node-10'].map((name) => `Data directory ${cluster}/${name}`),
    );
  });

  test.each([false, true])(
    'does not call a cluster valid that has lost a node, whose folder exists: %s',
    async (exists) => {
      const cluster = join(folder, `lost-${exists}`);
      mkdirSync(join(cluster, exists ? 'node-1' : ''), { recursive: true });
      const record = { format: 9, cluster: 'test', nodes: 2, nextId: 3, removed: [], engine: 'memory' };
      writeFileSync(join(cluster, 'cluster.json'), JSON.stringify({ ...record, hasCreatedNodes: true }));
      createDirectory(`lost-${exists}/node-2`);
      const { code, out } = await inspect([cluster]);
      expect([code, out.match(/Valid/g)?.length]).toEqual([1, 1]);
      expect(out).toMatch(/DAMAGE +node-1: its files are gone/);
    },
  );

  test.each([
    ['a damaged cluster.json', 'cluster.json', (file: string) => writeFileSync(file, '{}')],
    ['a lost node.json', 'node-1/node.json', (file: string) => rmSync(file)],
  ])('does not call a cluster with %s valid', async (_, name, damage) => {
    const path = copyFixture('format-9-lsm');
    damage(join(path, name));
    expect(await inspect([path])).toMatchObject({ code: 1, out: expect.stringMatching(/DAMAGE .*\.json/) });
    expect(JSON.parse((await inspect([path, '--json'])).out)).toMatchObject({ valid: false });
  });

  test('exits with 2 if the path is not a data directory', async () => {
    const message = `Cannot inspect "${folder}": it has neither a node.json nor a cluster.json, so it is not a data directory`;
    expect(await inspect([folder])).toEqual({ code: 2, out: '', err: `oxide-kv: ${message}\n` });
    const { code, out } = await inspect([folder, '--json']);
    expect(code).toBe(2);
    expect(JSON.parse(out)).toEqual({ ok: false, code: 'bad_request', message });
    expect((await inspect([process.execPath])).code).toBe(2);
    const missingPath = join(folder, 'nothing');
    const err = `oxide-kv: Cannot inspect "${missingPath}": it does not exist\n`;
    expect(await inspect([missingPath])).toEqual({ code: 2, out: '', err });
  });

  test.each([['inspect'], ['inspect a b'], ['inspect a --verfy']])('%s is a usage error', async (line) => {
    expect(await runInProcess(line.split(' '))).toMatchObject({ code: 64 });
  });

  test('shows a progress bar on a terminal, and removes it at the end', async () => {
    let nowMs = 0;
    const clock = vi.spyOn(performance, 'now').mockImplementation(() => (nowMs += 250));
    try {
      const { err } = await inspect([createDirectory('bar'), '--verify'], true);
      expect(err).toMatch(/\r▓+░+ +\d+% {2}419 B of 1\.2 KiB {2}wal\/000001\.wal/);
      expect(err.endsWith('\r\u001b[K')).toBe(true);
    } finally {
      clock.mockRestore();
    }
  });
});

test('inspect --keys prints the key-values of one node as JSON lines', async () => {
  // This test uses a fixture, because the log that `fillDirectory` writes holds commands that a state machine cannot
  // apply.
  const path = join(copyFixture('format-9-lsm'), 'node-1');
  expect(await inspect([path, '--keys', 'log/c'])).toEqual({
    code: 0,
    out: '{"key":"log/color","value":"blue"}\n',
    err: expect.stringMatching(/^As of index \d+, revision 19; entries after \d+ may not be committed\n$/),
  });
  expect((await inspect([path, '--keys', 'log/b', '--json'])).out).toBe('{"key":"log/bytes","valueBase64":"AP+A"}\n');
  expect((await inspect([join(folder, 'cluster'), '--keys', ''])).code).toBe(64);
  // If the log is damaged, the keys from before the damage are printed.
  const segment = join(path, 'wal', '000001.wal');
  const bytes = readFileSync(segment);
  const offset = bytes.indexOf('log/colorgreen');
  bytes[offset] = (bytes[offset] ?? 0) ^ 1;
  writeFileSync(segment, bytes);
  expect(await inspect([path, '--keys', 'log/c'])).toEqual({
    code: 1,
    out: '{"key":"log/color","value":"red"}\n',
    err: expect.stringMatching(
      /^As of index \d+, .*\nLater writes are missing because the log is damaged: wal\/000001\.wal: offset \d+: /,
    ),
  });
});

test('inspect --keys fails if a table is gone, and says so if a running node may have replaced it', async () => {
  const path = join(copyFixture('format-9-lsm'), 'node-1');
  const table = readdirSync(join(path, 'lsm')).find((name) => name.endsWith('.sst')) ?? expect.fail('No table');
  rmSync(join(path, 'lsm', table));
  expect(await inspect([path, '--keys', ''])).toMatchObject({ code: 1, err: expect.not.stringContaining('running') });

  const lock = await DirectoryLock.take(path);
  onTestFinished(() => lock.release());
  const err = expect.stringMatching(/The node is running.*`oxide-kv export`\n$/);
  expect(await inspect([path, '--keys', ''])).toMatchObject({ code: 1, err });

  // The node stops before the last key has been printed.
  const context = createFakeContext({});
  vi.spyOn(context.out, 'writeAndWait').mockImplementationOnce(async () => lock.release());
  expect(await run(['inspect', path, '--keys', ''], context)).toBe(1);
  expect(context.errSink.text).toMatch(/The node was running.*`oxide-kv export`\n$/);
});

test('inspect --keys waits for a slow reader, so that a large store does not pile up in memory', async () => {
  const path = join(copyFixture('format-9-lsm'), 'node-1');
  const backlogs: number[] = [];
  const pipe = new Writable({
    highWaterMark: 1,
    write(chunk: Buffer, _encoding, done) {
      if (chunk.length > 0) backlogs.push(this.writableLength - chunk.length);
      setImmediate(done);
    },
  });

  const context = { ...createFakeContext({}), out: new CliOutput(pipe) };
  expect(await run(['inspect', path, '--keys', ''], context)).toBe(0);

  expect(backlogs.length).toBeGreaterThan(3);
  expect(Math.max(...backlogs)).toBe(0);
});
