/** Fills the heap and the disk of three real nodes, while clients hold a lock, renew a lease and watch. */

import { execFileSync } from 'node:child_process';
import { statfsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { connect } from '../../src/client.ts';
import { temporaryDirectory } from '../support/directories.ts';
import { findFreePorts } from '../support/ports.ts';
import { probeMount, requireKernel } from '../support/requirements.ts';
import { CliProcess } from './processes.ts';

const TTL_MS = 6000;
/**
 * A renewal must finish within a quarter of this. Beside the other long tests, a node may get only a tenth of a core.
 */
const LOCK_TTL_MS = 24_000;
const WAIT = { timeout: 30_000, interval: 100 };
const NO_SPACE = 'etcdserver: mvcc: database space exceeded';
const SMALL_HEAP = { NODE_OPTIONS: '--max-old-space-size=48' };
const SERVICE_KEY = btoa('service');

let directory = '';
let port = 0;
let servers: CliProcess[] = [];

beforeEach(async () => {
  directory = temporaryDirectory();
  port = await findFreePorts(6);
});

afterEach(() => killServers());

async function killServers(): Promise<void> {
  await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  servers = [];
}

function formatPeer(node: number): string {
  return `127.0.0.1:${port + 3 + node}`;
}

/** Starts three processes with the default timeouts. */
async function startNodes(engine: string, smallHeapNodes: readonly number[] = []): Promise<void> {
  servers = [0, 1, 2].map((node) => {
    const peers = [0, 1, 2].filter((other) => other !== node).map(formatPeer);
    const addresses = [
      '--addr',
      formatPeer(node),
      '--client-addr',
      `127.0.0.1:${port + node}`,
      '--peers',
      peers.join(','),
    ];
    const args = ['--data', join(directory, `n${node}`), '--engine', engine];
    return new CliProcess(['node', ...args, ...addresses], { env: smallHeapNodes.includes(node) ? SMALL_HEAP : {} });
  });
  for (const node of [0, 1, 2]) {
    await expect.poll(() => call('kv/range', { key: btoa('a') }, node), WAIT).toContain('"header"');
  }
}

/** Calls etcd's JSON gateway at the node with this offset, and returns the text of the response. */
async function call(path: string, body: unknown, node = 0): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${port + node}/v3/${path}`, {
    method: 'POST',
    body: JSON.stringify(body),
  });
  return await response.text();
}

/** Writes new keys through all nodes until each writer is rejected. Returns the number of acknowledged keys. */
async function fill(valueBytes: number, keysPerTxn: number): Promise<number> {
  const value = btoa('v'.repeat(valueBytes));
  let nextKey = 0;
  let keyCount = 0;
  const createPut = (): unknown => ({ request_put: { key: btoa(`data/${nextKey++}`), value } });
  const write = async (node: number): Promise<void> => {
    for (;;) {
      const response = await call('kv/txn', { success: Array.from({ length: keysPerTxn }, createPut) }, node);
      if (response.includes(NO_SPACE)) return;
      if (response.includes('"succeeded":true')) keyCount += keysPerTxn;
    }
  };
  await Promise.all([0, 1, 2, 0, 1, 2].map(write));
  return keyCount;
}

async function deleteDataAndWrite(): Promise<void> {
  expect(await call('kv/deleterange', { key: btoa('data/'), range_end: btoa('data0') })).toContain('"deleted"');
  const writeAtAllNodes = async (): Promise<void> => {
    for (const node of [0, 1, 2]) {
      expect(await call('maintenance/alarm', {}, node)).not.toContain('NOSPACE');
      expect(await call('kv/put', { key: btoa('again') }, node)).toContain('"header"');
    }
  };
  await expect.poll(writeAtAllNodes, WAIT).toBeUndefined();
}

async function expectAlarm(): Promise<void> {
  await expect.poll(() => call('maintenance/alarm', {}), WAIT).toContain('NOSPACE');
}

/** Waits until the lease would have expired without renewals, and until the lock has been renewed. */
async function expectRenewals(): Promise<void> {
  const leaseTimeout = sleep(1.5 * TTL_MS);
  let leastSecondsLeft = Infinity;
  const readGainedSeconds = async (): Promise<number> => {
    const ID = /"lease":"(-?\d+)"/.exec(await call('kv/range', { key: btoa('lock') }))?.[1];
    const secondsLeft = Number(/"TTL":"(\d+)"/.exec(await call('lease/timetolive', { ID }))?.[1]);
    if (secondsLeft < leastSecondsLeft) leastSecondsLeft = secondsLeft;
    return secondsLeft - leastSecondsLeft;
  };
  await expect.poll(readGainedSeconds, WAIT).toBeGreaterThan(1);
  await leaseTimeout;
}

/**
 * Runs `work` while one client holds a lock, one renews a lease, and one watches both. Checks that none of them was
 * disturbed.
 */
async function runUnderClients(work: () => Promise<void>): Promise<void> {
  const client = await connect([0, 1, 2].map((i) => `127.0.0.1:${port + i}`));
  onTestFinished(() => client.close());
  await call('lease/grant', { ID: 1, TTL: TTL_MS / 1000 });
  await call('kv/put', { key: SERVICE_KEY, lease: 1 });
  const renewals = setInterval(() => void call('lease/keepalive', { ID: 1 }, 1).catch(() => undefined), TTL_MS / 8);
  onTestFinished(() => clearInterval(renewals));
  const firstChange = client.watch('service')[Symbol.asyncIterator]().next();
  firstChange.catch(() => undefined);
  await client.lock(
    'lock',
    async (signal, _token, fencedClient) => {
      await work();
      expect(signal.aborted, `the lock was lost:\n${servers.flatMap(({ lines }) => lines.slice(-30)).join('\n')}`).toBe(
        false,
      );
      await fencedClient.set('service', 'done');
    },
    { ttlMs: LOCK_TTL_MS },
  );
  // The first change would be a deletion if the lease had expired.
  expect((await firstChange).value).toMatchObject({ value: Buffer.from('done') });
  clearInterval(renewals);
  for (const server of servers) expect(server.out + server.err).not.toMatch(/out of memory|is down|stops voting/);
}

describe('a full heap', () => {
  test('loses no lock, survives a restart, and has room again after a deletion', async () => {
    await startNodes('memory', [0, 1, 2]);
    await runUnderClients(async () => {
      expect(await fill(1000, 128)).toBeGreaterThan(8000);
      await expectAlarm();
      await expectRenewals();
      await deleteDataAndWrite();
    });
    const keyCount = await fill(10_000, 16);
    await killServers();
    await startNodes('memory', [0, 1, 2]);
    const range = { key: btoa('data/'), range_end: btoa('data0'), count_only: true };
    // A read may time out while the nodes replay their logs.
    await expect
      .poll(async () => Number(JSON.parse(await call('kv/range', range)).count), WAIT)
      .toBeGreaterThanOrEqual(keyCount);
    await deleteDataAndWrite();
  });

  test('is prevented on the node that has the smallest one', async () => {
    await startNodes('memory', [2]);
    expect(await fill(100_000, 4)).toBeLessThan(200);
    expect(servers.map(({ err }) => err.includes('needs a heap of 128 MiB'))).toEqual([false, false, true]);
    await deleteDataAndWrite();
  });
});

describe.each(['memory', 'lsm'])('a full disk (%s)', requireKernel(['mount', 'umount'], probeMount), (engine) => {
  beforeEach(() => {
    execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=48m', 'tmpfs', directory]);
  });

  afterEach(async () => {
    await killServers();
    execFileSync('umount', ['-l', directory]);
  });

  test('loses no lock, and has room again after a deletion', async () => {
    await startNodes(engine);
    await runUnderClients(async () => {
      expect(await fill(10_000, 4)).toBeGreaterThan(200);
      await expectRenewals();
      await fill(10_000, 4);
      await deleteDataAndWrite();
      // The three nodes share the disk of 48 MiB, and each preallocates up to 1 MiB of its log.
      const revision = /"revision":"(\d+)"/.exec(await call('kv/range', { key: btoa('a') }))?.[1];
      await call('kv/compaction', { revision });
      const defragmentAndMeasureBytes = async (): Promise<number> => {
        for (const node of [0, 1, 2]) expect(await call('maintenance/defragment', {}, node)).toBe('{}');
        const { blocks, bavail, bsize } = statfsSync(directory);
        return (blocks - bavail) * bsize;
      };
      await expect.poll(defragmentAndMeasureBytes, WAIT).toBeLessThan(5 * 2 ** 20);
    });
  });
});
