/**
 * Tests that stopping a cluster leaks nothing and settles all pending calls, and that a failed start gives its reason.
 */

import {
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { dirname, join } from 'node:path';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client/connect.ts';
import { Cluster } from '../../src/cluster/cluster.ts';
import { at } from '../../src/lib/assert.ts';
import { readBootIds } from '../../src/node/peers/boot-ids.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { CliProcess } from '../cli/processes.ts';
import { copyFixture } from '../fixtures/copy.ts';
import { ClientTimeouts, LONG_TIMEOUT, LONG_TIMEOUT_MS } from '../support/client-timeouts.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { until } from '../support/until.ts';
import { awaitConvergence, catchErrorCode, collectEvents, runProgram, sharedCluster, startCluster } from './support.ts';

const getCluster = sharedCluster();

describe('Cluster.start() and stop()', () => {
  test('leave no thread, timer, port or file, so the program exits by itself', async () => {
    const { code, out } = await runProgram(`
      const cluster = await Cluster.start({ nodes: 3, clientPorts: true });
      const client = cluster.client();
      await client.set('a', 'b');
      await cluster.nodes[0].crash();
      await client.get('a');
      await cluster.stop();
      console.log([cluster.dataDir, ...cluster.nodes.map((node) => node.client)].join(' '));
    `);
    expect(code, out).toBe(0);
    const [dataDir, ...addresses] = out.trim().split(' ');
    expect(dataDir).toContain('oxide-kv-');
    expect(existsSync(dataDir ?? '')).toBe(false);
    expect(addresses).toHaveLength(3);
    for (const address of addresses) {
      const server = createServer();
      await new Promise<void>((resolve, reject) => {
        server.once('error', reject);
        server.listen(Number(address.split(':')[1]), '127.0.0.1', resolve);
      });
      await new Promise((resolve) => server.close(resolve));
    }
  });

  test('reject all later calls, so a stopped cluster no longer touches its data', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    const node = cluster.node(1);
    await node.crash();
    expect(await catchErrorCode(node.compact())).toBe('unavailable');
    const waiting = catchErrorCode(cluster.leader());
    await cluster.stop();
    expect(await waiting).toBe('closed');
    const calls = [cluster.leader(), cluster.addNode(), cluster.reset(), node.restart(), node.wipe()];
    expect(await Promise.all(calls.map(catchErrorCode))).toEqual(calls.map(() => 'closed'));
    expect(readdirSync(join(dataDir, 'node-1'))).not.toEqual([]);
  });

  test('keep the data in dataDir, even if a node has crashed, and allow stop() to be called twice', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir });
    await first.client().set('a', 'kept');
    await Promise.all([first.stop(), first.stop()]);
    expect(first.view().nodes.map((node) => node.state)).toEqual(['stopped']);
    const second = await startCluster({ dataDir });
    expect(await second.client().getText('a')).toBe('kept');
    await second.node(1).crash();
    await second.stop();
    const third = await startCluster({ dataDir });
    expect(await third.client().getText('a')).toBe('kept');
  });

  test('without stop(), a cluster does not keep the program alive, and its files are deleted on exit, SIGTERM or SIGINT', async () => {
    const endings = ['', "process.kill(process.pid, 'SIGTERM');", "process.kill(process.pid, 'SIGINT');"];
    await Promise.all(
      endings.map(async (finalCode) => {
        const directory = temporaryDirectory();
        const { out } = await runWithoutStop(directory, finalCode);
        expect(out).toBe('1\n');
        expect(readdirSync(directory), finalCode).toEqual([]);
      }),
    );
  });

  test('are not harmed by a listener that throws', async () => {
    const { out } = await runProgram(`
      const thrown = new Set();
      process.on('uncaughtException', ({ message }) => thrown.add(message));
      const cluster = await Cluster.start({ nodes: 1 });
      cluster.onView(() => { throw new Error('view listener'); });
      cluster.onEvent(() => { throw new Error('event listener'); });
      await (await cluster.leader()).restart();
      await cluster.client().set('a', '1');
      await cluster.stop();
      process.once('beforeExit', () => console.log([...thrown].toSorted().join()));
    `);
    expect(out.trim()).toBe('event listener,view listener');
  });

  test('still find the temporary directory after process.chdir(), and require dataDir if TMPDIR does not exist', async () => {
    const [directory, dataDir] = [temporaryDirectory(), temporaryDirectory()];
    const { out } = await runProgram(`
      process.chdir(${JSON.stringify(directory)});
      process.env.TMPDIR = '.';
      const cluster = await Cluster.start({ nodes: 1 });
      process.chdir('/');
      await cluster.node(1).restart();
      await cluster.stop();
      process.env.TMPDIR = '/missing';
      await Cluster.start().catch(({ message }) => console.log(message));
      await (await Cluster.start({ nodes: 1, dataDir: ${JSON.stringify(dataDir)} })).stop();
      console.log('done');
    `);
    expect(out).toMatch(/^Cannot create a temporary directory in "\/missing": ENOENT.*; set TMPDIR.*\ndone\n$/);
    expect(readdirSync(directory)).toEqual([]);
  });

  test('remove the temporary directory of a killed process, but no directory that is in use', async () => {
    const directory = temporaryDirectory();
    await runWithoutStop(directory, "process.kill(process.pid, 'SIGKILL');");
    const [leftover = ''] = readdirSync(directory);
    expect(leftover).toMatch(/^oxide-kv-tmp-/);
    const startSecondCluster = `
      await Cluster.start({ nodes: 1 });
      while (readdirSync(tmpdir()).includes('${leftover}')) await new Promise((resolve) => setTimeout(resolve, 10));
      console.log(readdirSync(tmpdir()).length);
    `;
    expect((await runWithoutStop(directory, startSecondCluster)).out).toBe('1\n2\n');
  });

  test('release all threads and locks after a failed start', async () => {
    const directory = temporaryDirectory();
    const { code, out } = await runProgram(`
      await (await Cluster.start({ nodes: 1, dataDir: ${JSON.stringify(directory)} })).stop();
      const message = await Cluster.start({ nodes: 3, dataDir: ${JSON.stringify(directory)} }).catch((error) => error.message);
      console.log(message);
    `);
    expect(code, out).toBe(0);
    expect(out.trim()).toBe(
      `Cannot open "${directory}": it holds a cluster of 1 node, not 3; omit the number of nodes, or choose another directory`,
    );
    await expect(Cluster.start({ dataDir: join(directory, 'node-1') })).rejects.toThrow(
      /it is the directory of a single node, not of a cluster/,
    );
    expect(readdirSync(`${directory}/node-1`).filter((name) => name.startsWith('LOCK'))).toEqual([]);
  });
});

describe('Cluster.start() rejects', () => {
  test('a directory that this process uses', async () => {
    const dataDir = temporaryDirectory();
    const first = await startCluster({ nodes: 1, dataDir });
    await expect(Cluster.start({ nodes: 1, dataDir })).rejects.toThrow(`in use by process ${process.pid}`);
    await first.client().set('a', 'undisturbed');
    expect(await first.client().getText('a')).toBe('undisturbed');
  });

  test.each([
    ['notes.txt', /it contains "notes.txt" but no "cluster.json"/],
    ['member/snap/db', /it holds the data of etcd.*snapshot restore.*member\/snap\/db/],
  ])('a directory that has %s but no store, and leaves it alone', async (file, message) => {
    const dataDir = temporaryDirectory();
    mkdirSync(dirname(join(dataDir, file)), { recursive: true });
    writeFileSync(join(dataDir, file), '');
    await expect(Cluster.start({ nodes: 1, dataDir })).rejects.toThrow(message);
    expect(readdirSync(dataDir)).toHaveLength(1);
  });

  test('neither a fresh volume, nor a store with other files beside it', async () => {
    const dataDir = temporaryDirectory();
    for (const name of ['lost+found', 'node-1']) mkdirSync(join(dataDir, name));
    for (const name of ['.DS_Store', 'desktop.ini', 'cluster.json.tmp']) writeFileSync(join(dataDir, name), '');
    const first = await startCluster({ nodes: 1, dataDir });
    await first.client().set('a', 'kept');
    await first.stop();

    writeFileSync(join(dataDir, 'notes.txt'), '');
    const second = await startCluster({ dataDir });
    expect(await second.client().getText('a')).toBe('kept');
  });

  test('a port that is in use if strict is set, and otherwise moves to the next free ports and emits an event', async () => {
    const basePort = await findFreePorts(8);
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(basePort + 1, '127.0.0.1', resolve));
    onTestFinished(() => void server.close());
    const strictStart = Cluster.start({ nodes: 2, clientPorts: { basePort, strict: true } });
    await expect(strictStart).rejects.toThrow(`Cannot listen on 127.0.0.1:${basePort + 1}: the port is taken`);
    const cluster = await startCluster({ nodes: 2, clientPorts: { basePort } });
    expect(cluster.nodes.map((node) => node.client)).toEqual([2, 3].map((offset) => `127.0.0.1:${basePort + offset}`));
    expect(collectEvents(cluster).find(({ kind }) => kind === 'ports')?.text).toContain(
      `using ${basePort + 2}–${basePort + 3}`,
    );
  });

  test('with the cause of the failure, even if the node’s thread exits immediately', async () => {
    const dataDir = temporaryDirectory();
    writeFileSync(`${dataDir}/node-1`, 'not a directory');
    for (let i = 0; i < 2; i++) {
      // With many starts at once, the failure message races with the end of the thread.
      const starts = Array.from({ length: 4 }, () => Cluster.start({ nodes: 1, dataDir }));
      for (const result of await Promise.allSettled(starts)) {
        expect(result).toMatchObject({
          status: 'rejected',
          reason: { name: 'StartError', code: 'StorageError', message: expect.stringContaining('node-1') },
        });
      }
    }
  });

  test('a directory that another process uses', async () => {
    const directory = temporaryDirectory();
    const port = String(await findFreePorts(1));
    const otherProcess = new CliProcess([
      'serve',
      '--json',
      '--nodes',
      '1',
      '--data',
      directory,
      '--client-port',
      port,
    ]);
    onTestFinished(async () => void (await otherProcess.stop('SIGKILL')));
    await otherProcess.waitForOutput(/"ready"/);
    await expect(Cluster.start({ nodes: 1, dataDir: directory })).rejects.toMatchObject({
      name: 'StartError',
      message: expect.stringMatching(/^Cannot open data directory ".*": it is in use by process \d+/),
    });
  });

  test('a log that is damaged in the middle, and names the file and the offset', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    const client = cluster.client();
    for (let i = 0; i < 18; i++) await client.set(`k${i}`, 'x'.repeat(1000));
    await cluster.stop();
    const segment = `${dataDir}/node-1/wal/000001.wal`;
    flipBit(segment, Math.floor(statSync(segment).size / 2));
    const error: unknown = await Cluster.start({ nodes: 1, dataDir }).catch((reason: unknown) => reason);
    expect(error).toMatchObject({ name: 'StartError', code: 'CorruptionError' });
    expect(String(error)).toMatch(/Cannot open segment ".*\/000001\.wal": damaged at offset \d+: checksum is/);
    flipBit(segment, Math.floor(statSync(segment).size / 2));
    const reopened = await startCluster({ nodes: 1, dataDir });
    expect(await reopened.client().scan('k', { limit: 1 })).toHaveLength(1);
  });

  test('a log without its newest segment, and names the file and the recipe for a new disk', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    await cluster.client().set('k', 'x');
    await cluster.stop();
    rmSync(`${dataDir}/node-1/wal`, { recursive: true });
    await expect(Cluster.start({ nodes: 1, dataDir })).rejects.toThrow(
      /node-1\/wal\/000001\.wal", the newest segment of the log: it is missing; .* "New disk" in the guide/,
    );
  });

  test('a cluster in which most initial members have lost their files, until they are back', async () => {
    const dataDir = copyFixture('format-9-memory');
    for (const id of [1, 2]) renameSync(`${dataDir}/node-${id}`, `${dataDir}.${id}`);
    mkdirSync(`${dataDir}/node-2`);
    await expect(Cluster.start({ dataDir })).rejects.toThrow('the directories of node-1, node-2 are missing');
    expect(readdirSync(dataDir)).toEqual(['cluster.json', 'node-2', 'node-3']);

    for (const id of [1, 2]) cpSync(`${dataDir}.${id}/node.json`, `${dataDir}/node-${id}/node.json`);
    await expect(Cluster.start({ dataDir })).rejects.toThrow('have lost their files');
    for (const id of [1, 2]) rmSync(`${dataDir}/node-${id}/node.json`);

    for (const id of [1, 2]) renameSync(`${dataDir}.${id}`, `${dataDir}/node-${id}`);
    const cluster = await startCluster({ dataDir });
    expect(await cluster.client().get('log/color')).toEqual(Buffer.from('blue'));
  });

  test('a cluster that has lost one directory before each of two starts', async () => {
    const dataDir = temporaryDirectory();
    for (const id of [1, 2]) {
      const cluster = await startCluster({ nodes: 3, dataDir });
      await cluster.client().set('city', 'lisbon');
      if (id === 1) await awaitConvergence(cluster);
      await cluster.stop();
      rmSync(`${dataDir}/node-${id}`, { recursive: true });
    }
    await expect(startCluster({ dataDir })).rejects.toThrow('the directories of node-1, node-2 are missing');
  });

  test('a cluster that has lost the directories of all its nodes', async () => {
    const dataDir = temporaryDirectory();
    const cluster = await startCluster({ nodes: 1, dataDir });
    await cluster.stop();
    rmSync(`${dataDir}/node-1`, { recursive: true });
    await expect(Cluster.start({ dataDir })).rejects.toThrow('the directories of its nodes are missing');
    expect(readdirSync(dataDir)).toEqual(['cluster.json']);
  });
});

describe('no call stays pending forever', () => {
  test('client requests are rejected when the cluster stops', async () => {
    const timeouts = new ClientTimeouts();
    const cluster = await startCluster({ nodes: 1 });
    const client = cluster.client();
    await client.set('a', '1');
    cluster.node(1).freeze();
    const writes = [client.set('a', '2'), client.delete('a'), client.cas('a', '1', '3')];
    const others = [client.get('a'), client.scan(''), cluster.client().set('waits for its session', '1')];
    const codes = Promise.all([...writes, ...others].map((request) => catchErrorCode(request)));
    await timeouts.waitForAttempts(writes.length + others.length);
    await cluster.stop();
    expect(await codes).toEqual(['unknown', 'unknown', 'unknown', 'closed', 'closed', 'closed']);
    expect(await catchErrorCode(client.get('a'))).toBe('closed');
  });

  test('calls to a node settle when its thread dies', async () => {
    const cluster = await getCluster();
    const node = cluster.node(2);
    const restarts = [node.restart(), node.restart()];
    const crash = node.crash();
    const results = await Promise.allSettled([...restarts, crash]);
    expect(results.at(-1)?.status).toBe('fulfilled');
    await node.crash();
    await until('the node is down', () => node.state === 'crashed');
    await node.restart();
    node.freeze();
    // The frozen thread handles no more calls, but crash() must still settle.
    await node.crash();
    expect(node.state).toBe('crashed');
    expect(() => node.thaw()).toThrow('Node 2 is crashed, not frozen');
    expect(() => node.freeze()).toThrow('Node 2 is crashed, not running');
    await node.restart();
    await cluster.client().set('a', 'b');
    await awaitConvergence(cluster);
  });

  test('concurrent restarts start only one thread, and no thread outlives the cluster', async () => {
    const { out } = await runProgram(`
      const cluster = await Cluster.start({ nodes: 1, clientPorts: true });
      const node = cluster.node(1);
      await Promise.all([node.restart(), node.restart()]);
      const last = node.restart();
      await cluster.stop();
      await last.catch(({ code }) => console.log(code));
    `);
    expect(out).toBe('closed\n');
  });

  test('restart() of a frozen node resolves', async () => {
    const cluster = await getCluster();
    cluster.node(3).freeze();
    await cluster.node(3).restart();
    expect(cluster.node(3).state).toBe('running');
    await awaitConvergence(cluster);
  });

  test('client requests are rejected when they time out', async () => {
    const timeouts = new ClientTimeouts();
    const cluster = await getCluster();
    const client = cluster.client(LONG_TIMEOUT);
    await client.set('a', '1');
    for (const node of cluster.nodes) node.freeze();
    const codes = [client.set('a', '2'), client.get('a')].map((request) => catchErrorCode(request));
    await timeouts.waitForAttempts(2);
    timeouts.skip(0.9 * LONG_TIMEOUT_MS);
    expect(await Promise.race([...codes, yieldToEventLoop('pending')])).toBe('pending');
    timeouts.skip(0.2 * LONG_TIMEOUT_MS);
    expect(await Promise.all(codes)).toEqual(['unknown', 'unavailable']);
    for (const node of cluster.nodes) node.thaw();
    await until('the cluster responds again', async () => (await catchErrorCode(client.get('a'))) === 'none');
  });

  test('leader() times out when there is no leader', async () => {
    const cluster = await getCluster();
    await Promise.all(cluster.nodes.map((node) => node.crash()));
    await expect(cluster.leader({ timeoutMs: 100 })).rejects.toMatchObject({ code: 'unavailable' });
  });
});

describe('Cluster.onView()', () => {
  test('calls back about ten times a second, with a fresh status of every node', async () => {
    const cluster = await getCluster();
    const startMs = performance.now();
    let viewCount = 0;
    const statuses = cluster.nodes.map(() => new Set<unknown>());
    const unsubscribe = cluster.onView((view) => {
      viewCount += 1;
      for (const [i, node] of view.nodes.entries()) statuses[i]?.add(node.status);
    });
    // A busy machine delays this timer as much as that of the cluster.
    let tickCount = 0;
    const timer = setInterval(() => (tickCount += 1), 100);
    onTestFinished(() => clearInterval(timer));

    await until('the timer has fired ten times', () => tickCount >= 10);
    expect(viewCount).toBeGreaterThanOrEqual(8);
    await until('every node has reported four times', () => statuses.every(({ size }) => size >= 4));
    const elapsedSeconds = (performance.now() - startMs) / 1000;
    expect(viewCount / elapsedSeconds).toBeLessThanOrEqual(20);
    for (const { size } of statuses) expect(size / elapsedSeconds).toBeLessThanOrEqual(14);

    unsubscribe();
    const finalCount = viewCount;
    await new Promise((resolve) => onTestFinished(cluster.onView(resolve)));
    expect(viewCount).toBe(finalCount);
  });
});

/**
 * Runs a program that never stops its cluster, whose data is under `directory`. The program ends by running
 * `finalCode`.
 */
function runWithoutStop(directory: string, finalCode: string): ReturnType<typeof runProgram> {
  const prelude = `
    import { readdirSync } from 'node:fs';
    import { tmpdir } from 'node:os';
    process.env.TMPDIR = ${JSON.stringify(directory)};
  `;
  const program = `
    const cluster = await Cluster.start({ nodes: 1 });
    await cluster.client().set('a', '1');
    console.log(await cluster.client().getText('a'));
    await cluster.client().watch('a', { after: 0 })[Symbol.asyncIterator]().next();
    cluster.onEvent(() => undefined);
    cluster.onView(() => undefined);
    ${finalCode}
  `;
  return runProgram(program, prelude);
}

describe('Cluster.start() repeated with the same seed', () => {
  test('gives the copies of a directory different boot ids', async () => {
    const [original, copy] = [temporaryDirectory(), temporaryDirectory()];
    await (await startCluster({ nodes: 1, dataDir: original, seed: 7 })).stop();
    cpSync(original, copy, { recursive: true });
    await Promise.all([original, copy].map((dataDir) => startCluster({ dataDir, seed: 7 })));
    const [originalIds, copyIds] = [original, copy].map((dataDir) =>
      readBootIds(new NodeFileSystem(), `${dataDir}/node-1`),
    );
    expect(originalIds?.[0]).toEqual(copyIds?.[0]);
    expect(originalIds?.[1]?.runId).not.toBe(copyIds?.[1]?.runId);
  });

  test.each(['memory', 'lsm'] as const)('keeps the writes of all clients (%s)', async (engine) => {
    const dataDir = temporaryDirectory();
    for (let startNumber = 1; startNumber <= 3; startNumber++) {
      const cluster = await startCluster({ nodes: 1, dataDir, engine, seed: 7, clientPorts: true });
      const remote = await connect(cluster.node(1).client);
      for (const client of [cluster.client(), remote]) await client.set(`${startNumber}${client === remote}`, '');
      expect(await remote.scan('')).toHaveLength(2 * startNumber);
      await remote.close();
      await cluster.stop();
    }
  });
});

function flipBit(path: string, offset: number): void {
  const bytes = readFileSync(path);
  bytes[offset] = at(bytes, offset) ^ 1;
  writeFileSync(path, bytes);
}

describe('a torn tail of a log', () => {
  test('is truncated and reported, and all acknowledged writes remain', async () => {
    const dataDir = temporaryDirectory();
    // A single node cannot recover anything from peers.
    const cluster = await startCluster({ nodes: 1, dataDir });
    for (let i = 0; i < 20; i++) await cluster.client().set(`k${i}`, String(i));
    await cluster.stop();
    const segment = `${dataDir}/node-1/wal/000001.wal`;
    // A crash in the middle of a write leaves the beginning of a record.
    writeFileSync(segment, Buffer.concat([readFileSync(segment), Buffer.from('40000000deadbeef01', 'hex')]));
    const reopened = await startCluster({ dataDir });
    const events = collectEvents(reopened);
    await until('the truncation is reported', () =>
      events.some(({ node, kind, text }) => {
        return node === 1 && kind === 'recover' && text.endsWith('an unfinished write of 9 bytes was cut');
      }),
    );
    expect(await reopened.client().scan('k')).toHaveLength(20);
  });
});

test('damaged data that no peer can restore is reported with advice on how to recover', async () => {
  const dataDir = temporaryDirectory();
  const cluster = await startCluster({ nodes: 1, dataDir });
  for (let i = 0; i < 20; i++) await cluster.client().set(`k${i}`, String(i));
  await cluster.stop();
  const segment = `${dataDir}/node-1/wal/000001.wal`;
  const bytes = readFileSync(segment);
  bytes[bytes.length >> 1] = (bytes[bytes.length >> 1] ?? 0) ^ 1;
  writeFileSync(segment, bytes);
  await expect(Cluster.start({ dataDir })).rejects.toThrow(
    /damaged at offset \d+: .*; if other nodes have the data, remove this one .*; otherwise, restore a backup\. Keep the old directory/,
  );
});
