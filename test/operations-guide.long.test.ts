/** Runs each procedure of the guides for operators from their own text, and then compares the data. */

import { execFileSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdirSync, readFileSync, readdirSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { beforeEach, describe, expect, onTestFinished, test } from 'vitest';
import { EXIT } from '../src/cli/failure.ts';
import type { ClusterClient } from '../src/client/api.ts';
import { connect } from '../src/client/connect.ts';
import { LOCK_QUEUE_PREFIX } from '../src/client/sharding/reserved-keys.ts';
import { at } from '../src/lib/assert.ts';
import { ignoreExpectedError } from '../src/lib/errors.ts';
import { runInProcess } from './cli/fake-context.ts';
import { BIN, CliProcess } from './cli/processes.ts';
import { temporaryDirectory } from './support/directories.ts';
import { findFreePorts } from './support/ports.ts';
import { GUIDES, ROOT, findCodeBlocks } from './support/readme.ts';
import { probeMount, requireKernel, requireLinux, requirePrograms } from './support/requirements.ts';
import { startEtcd } from './support/transports.ts';

const RUN_TAGS = Array.from(readFileSync(import.meta.filename, 'utf8').matchAll(/readBlock\('([\w-]+)'/g), (match) =>
  at(match, 1),
);

/** The guides for operators are those with a block that this file runs. */
const GUIDE = [...GUIDES.values()].filter((page) => listTags(page).some((tag) => RUN_TAGS.includes(tag))).join('\n');

/** The blocks that this file does not run, each with the reason. */
const OTHER_BLOCKS = {
  cli: 'guides.long.test.ts runs it',
  status: 'guides.long.test.ts runs it',
  'start-and-write': 'readme.long.test.ts runs it',
  systemd: 'it needs systemd as the first process; guides.long.test.ts checks the options of its command',
  lsm: 'its dashboard needs a terminal; readme.test.ts runs that demo without one',
  js: 'it is one call of connect(), with the addresses of other machines',
};

const HAS_ETCDUTL = requirePrograms('etcdutl').skip !== true;

let folder: string;
/**
 * The first of 16 ports: 4 for the clients of the store, 4 for its peers, 2 for etcd, and the rest for a second store.
 */
let firstPort: number;
let storeAddress: string;
let etcdAddress: string;

beforeEach(async () => {
  folder = temporaryDirectory();
  firstPort = await findFreePorts(16);
  storeAddress = `127.0.0.1:${firstPort}`;
  etcdAddress = `127.0.0.1:${firstPort + 8}`;
});

/** Lists the tags of the code blocks in a text. A block without a tag is listed under its language. */
function listTags(text: string): readonly string[] {
  return Array.from(text.matchAll(/^ *```(?:\w+ )?(.+)$/gm), (match) => at(match, 1));
}

/** Returns a block of the guide, with the addresses of this test and the executable of this build. */
function readBlock(tag: string, servePort = firstPort): string {
  // One pass replaces both addresses, because the store's port may begin like etcd's, as 23792 does.
  return findCodeBlocks(tag, GUIDE)
    .join('')
    .replaceAll('\\\n', '')
    .replaceAll(/127\.0\.0\.1:(?:9001|2379)/g, (address) => (address.endsWith(':9001') ? storeAddress : etcdAddress))
    .replaceAll(/--addr 10\.0\.0\.(\d)/g, (text, id) => `--client-addr 127.0.0.1:${firstPort + Number(id) - 1} ${text}`)
    .replaceAll(/10\.0\.0\.(\d):8001/g, (_, id) => `127.0.0.1:${firstPort + 3 + Number(id)}`)
    .replaceAll('oxide-kv serve', `$& --client-port ${servePort}`)
    .replaceAll('npx oxide-kv', `'${process.execPath}' '${BIN}'`);
}

function stopAfterTest(child: CliProcess): CliProcess {
  onTestFinished(async () => void (await child.stop('SIGKILL')));
  return child;
}

function startShell(script: string): CliProcess {
  const options = { program: 'bash', cwd: folder, env: { OXIDE_KV_ENDPOINT: storeAddress } };
  return stopAfterTest(new CliProcess(['-eo', 'pipefail', '-c', script], options));
}

/** Runs a script whose commands must all succeed, and returns its output. */
async function runShell(script: string): Promise<string> {
  const { exitStatus, out, err } = await startShell(script).finished;
  expect(exitStatus, `${script}\n${out}${err}`).toBe(0);
  return out;
}

/** Runs the lines of a block in order. Each server gets a terminal of its own, and is returned. */
async function runWithServers(block: string): Promise<readonly CliProcess[]> {
  const servers: CliProcess[] = [];
  for (const line of block.trimEnd().split('\n')) {
    if (/' (?:serve|node) /.test(line)) {
      const server = startShell(`exec ${line}`);
      await server.waitForOutput(/Ready: |for clients {2}/);
      servers.push(server);
    } else {
      await runShell(line);
    }
  }
  return servers;
}

async function runCommand(args: readonly string[], address: string, stdin = ''): Promise<string> {
  const { code, out, err } = await runInProcess([...args, '-e', `etcd://${address}`], { stdin });
  expect(code, err).toBe(0);
  return out;
}

/** Returns the lines of an export, without the remaining times of the keys that expire, and without locks. */
async function readData(address: string): Promise<readonly string[]> {
  const lines = await runCommand(['export', '-'], address);
  const records = lines.replaceAll(/(?<="ttlMs"):\d+/g, '').match(/.+/g) ?? [];
  return records.filter((record) => !record.includes('leader'));
}

/** Writes a binary value, an expiring key and `userCount` plain keys, and returns all data of the store. */
async function fill(address: string, userCount = 20): Promise<readonly string[]> {
  const users = Array.from({ length: userCount }, (_, i) => ({ key: `user/${i}`, value: `${i} of ${userCount}` }));
  const records = [{ key: 'bytes', valueBase64: 'AP+A' }, { key: 'session', value: 'ann', ttlMs: 3_600_000 }, ...users];
  await runCommand(['import', '-'], address, records.map((record) => `${JSON.stringify(record)}\n`).join(''));

  const data = await readData(address);
  expect(data.length).toBeGreaterThanOrEqual(records.length);
  return data;
}

async function startStore(): Promise<readonly string[]> {
  await runWithServers(readBlock('serve'));
  return await fill(storeAddress);
}

async function launchEtcd(): Promise<void> {
  stopAfterTest(startEtcd(join(folder, 'etcd-data'), firstPort + 8));
  await expect.poll(async () => (await fetch(`http://${etcdAddress}/health`)).ok).toBe(true);
}

async function deleteKeys(address: string, prefix: string): Promise<void> {
  await using client = await connect(`etcd://${address}`);
  await client.clear(prefix);
}

test('every block of the guide is run here, or listed with a reason', () => {
  expect(new Set(listTags(GUIDE))).toEqual(new Set([...RUN_TAGS, ...Object.keys(OTHER_BLOCKS)]));
});

test('every section about an emergency has a block that is run here', () => {
  const [list = ''] = /\*\*Something is wrong.*?\n- /s.exec(GUIDE) ?? [];
  const sections = GUIDE.split(/^##? /m).filter((section) => section.startsWith('When '));
  expect(list.match(/#when-/g)).toHaveLength(sections.length);
  expect(sections.filter((section) => !/```sh \w/.test(section))).toEqual([]);
});

test('a store keeps its keys when it changes its engine', requireLinux('bash'), async () => {
  const data = await startStore();
  await runShell(readBlock('change-engine'));

  const port = firstPort + 10;
  await runWithServers(`${readBlock('serve', port).trim()} --data big-data`);
  expect(await readData(`127.0.0.1:${port}`)).toEqual(data);
  expect(readdirSync(join(folder, 'big-data', 'node-1'))).toContain('lsm');
});

function runOnMachine(id: number, script: string): Promise<string> {
  return runShell(`export OXIDE_KV_ENDPOINT=127.0.0.1:${firstPort + id - 1}\n${script}`);
}

/** Follows the recipe for a new disk, whose example is node 2. */
async function renewDisk(id: number): Promise<void> {
  const block = readBlock('new-disk')
    .replace(getMachineCommand(2), getMachineCommand(id))
    .replace('remove 2', `remove ${id}`)
    .replace(/add 2 .*/, `add ${id} 127.0.0.1:${firstPort + 3 + id}`);
  await runWithServers(block);
  await runOnMachine(id, readBlock('renewed-voter'));
}

test('two machines get new disks, one right after the other', requireLinux('bash'), async () => {
  const machines = await runWithServers(readBlock('machines'));
  await using client = await connect(storeAddress);
  // With these values, a new node is still catching up when `member add` has ended.
  for (let i = 0; i < 40; i++) await client.set('large', 'v'.repeat(1_000_000));
  await client.delete('large');
  const data = await fill(storeAddress);

  for (const id of [2, 3]) {
    await at(machines, id - 1).stop('SIGKILL');
    rmSync(getMachineDirectory(id), { recursive: true });
    await renewDisk(id);
  }

  await at(machines, 0).stop('SIGKILL');
  expect(await readData(`127.0.0.1:${firstPort + 2}`)).toEqual(data);
});

const NEEDS_MOUNT = requireKernel(['bash', 'mount', 'umount'], probeMount);

async function haveWritesStopped(): Promise<boolean> {
  if ((await run('set', 'x', '1', '--timeout', '2s')).code !== 0) return true;
  // A snapshot may have made room on the small disk again.
  await run('set', 'filler', 'v'.repeat(100_000), '--timeout', '2s');
  return false;
}

test('a machine gets a new disk while another one is at its quota', NEEDS_MOUNT, async () => {
  const smallDisk = getMachineDirectory(3);
  mkdirSync(smallDisk);
  execFileSync('mount', ['-t', 'tmpfs', '-o', 'size=64m', 'tmpfs', smallDisk]);
  onTestFinished(() => void execFileSync('umount', ['-l', smallDisk]));
  const machines = await runWithServers(readBlock('machines'));
  await expect.poll(() => run('transfer', '1')).toMatchObject({ code: 0 });

  await using client = await connect(storeAddress);
  let keyCount = 0;
  const writeAndReadStatus = async (): Promise<string> => {
    for (let i = 0; i < 3; i++) await client.set(`large/${keyCount++}`, 'v'.repeat(200_000));
    return (await run('status')).out;
  };
  await expect.poll(writeAndReadStatus, { timeout: 90_000 }).toMatch(/^n3: It cannot complete its writes/m);

  await at(machines, 1).stop('SIGKILL');
  rmSync(getMachineDirectory(2), { recursive: true });
  // The recipe begins when writes have stopped, by which time the leader has noticed that the node is gone.
  await expect.poll(haveWritesStopped, { timeout: 90_000 }).toBe(true);
  await renewDisk(2);

  await expect.poll(() => run('set', 'x', '2')).toMatchObject({ code: 0 });
  expect(await client.scan('large/')).toHaveLength(keyCount);
});

test('each recipe that adds a voter goes on to wait for it', () => {
  const recipes = GUIDE.split(/^(?:#+|-) /m).filter((recipe) => recipe.includes('member add'));
  expect(recipes.length).toBeGreaterThanOrEqual(4);
  for (const recipe of recipes) expect(recipe.split('member add').at(-1)).toContain('status --wait');
});

test.each([
  ['## When a disk damages data', '```sh'],
  ['If you need all the data', '--engine'],
  ['## Move a live store', 'Save'],
  ['## Export and import', '```sh'],
  ['To change the engine', 'snapshot save'],
  ['For millions of keys', 'backup'],
])('the writers are stopped first in "%s"', (start, move) => {
  const recipe = at(GUIDE.split(start), 1);
  expect(at(recipe.split(move), 0)).toMatch(/stop the (?:writers|programs)/);
});

test('a replaced machine and a fourth one get all data', requireLinux('bash'), async () => {
  const machines = await runWithServers(readBlock('machines'));
  const data = await fill(storeAddress);

  await at(machines, 1).stop('SIGKILL');
  rmSync(join(folder, `oxide-kv-node-127.0.0.1-${firstPort + 5}`), { recursive: true });
  await renewDisk(2);
  await runWithServers(readBlock('fourth-machine'));
  await runOnMachine(4, readBlock('fourth-voter'));

  // Without the first machine, a majority needs both new ones. Each node reads from its own state.
  await at(machines, 0).stop();
  for (const id of [2, 4]) expect(await readData(`127.0.0.1:${firstPort + id - 1}`)).toEqual(data);
});

const run = (...args: string[]): ReturnType<typeof runInProcess> => runInProcess([...args, '-e', storeAddress]);
const getMachineDirectory = (id: number): string => join(folder, `oxide-kv-node-127.0.0.1-${firstPort + 3 + id}`);
const getMachineCommand = (id: number): string => at(readBlock('machines').split('\n'), id);

/** Deletes the log of a stopped node, expects the remedy, and takes its first step. */
async function loseLog(directory: string, command: string): Promise<void> {
  rmSync(`${directory}/wal/000001.wal`);
  expect((await startShell(`exec ${command}`).finished).err).toContain('add it again with an empty directory');
  rmSync(directory, { recursive: true });
}

describe('after a loss of files', requireLinux('bash'), () => {
  test('the node at the address of serve comes back by the commands that status prints', async () => {
    const servers = await runWithServers(readBlock('serve'));
    const data = await fill(storeAddress);
    await at(servers, 0).stop();
    await loseLog(join(folder, 'oxide-kv-data/node-1'), readBlock('serve'));

    await runWithServers(readBlock('serve'));
    const remedy = /with "oxide-kv (member remove 1 -e \S+)" and "oxide-kv (member add 1 -e \S+)"/;
    await expect.poll(() => run('status')).toMatchObject({ code: 0, out: expect.stringMatching(remedy) });
    const [, ...commands] = remedy.exec((await run('status')).out) ?? expect.unreachable();
    for (const command of commands) expect(await runInProcess(command.split(' '))).toMatchObject({ code: 0 });
    expect(await run('status', '--wait', '10m')).toMatchObject({ code: 0 });
    expect((await run('member', 'list')).out).toMatch(/^1 +voter/m);
    expect(await readData(storeAddress)).toEqual(data);
  });

  test('serve starts without the folders of removed members, which found no store', async () => {
    const servers = await runWithServers(readBlock('serve'));
    const data = await fill(storeAddress);
    for (const id of ['2', '3']) expect(await run('member', 'remove', id)).toMatchObject({ code: 0 });
    await at(servers, 0).stop();
    for (const id of [2, 3]) rmSync(join(folder, `oxide-kv-data/node-${id}`), { recursive: true });

    await runWithServers(readBlock('serve'));
    expect(await readData(storeAddress)).toEqual(data);
    expect(await (await fetch(`http://127.0.0.1:${firstPort + 1}/readyz`)).text()).toContain('waits to be added');
  });

  test('a machine without its log comes back like one with a new disk', async () => {
    const machines = await runWithServers(readBlock('machines'));
    const data = await fill(storeAddress);
    await at(machines, 1).stop();
    await loseLog(getMachineDirectory(2), getMachineCommand(2));

    await renewDisk(2);
    expect(await readData(`127.0.0.1:${firstPort + 1}`)).toEqual(data);
  });

  test('a majority that comes back without its directories begins no second store', async () => {
    const machines = await runWithServers(readBlock('machines'));
    await fill(`127.0.0.1:${firstPort + 2}`);
    await Promise.all(machines.map((machine) => machine.stop('SIGKILL')));
    for (const id of [1, 2]) rmSync(getMachineDirectory(id), { recursive: true });
    for (const id of [1, 2]) await runWithServers(getMachineCommand(id));
    const waiting = { code: 1, out: expect.stringMatching(/n1 n2: It has no data, and waits for n3 at .* --join/) };
    await expect.poll(() => run('status')).toMatchObject(waiting);
    expect(await run('set', 'x', '1', '--timeout', '2s')).toMatchObject({ code: EXIT.unavailable });

    await runWithServers(getMachineCommand(3));
    const refused = { code: 1, out: expect.stringContaining('Too many voters have lost their data') };
    await expect.poll(() => run('status')).toMatchObject(refused);
  });
});

/** Restores a backup as a second store, and returns its data. */
async function readBackupData(file: string): Promise<readonly string[]> {
  const directory = join(folder, `${file}.restored`);
  const restoring = await runInProcess([
    'snapshot',
    'restore',
    join(folder, file),
    '--data',
    directory,
    '--nodes',
    '1',
  ]);
  expect(restoring.code, restoring.err).toBe(0);
  await runWithServers(`${readBlock('serve', firstPort + 10).trim()} --data ${directory}`);
  return await readData(`127.0.0.1:${firstPort + 10}`);
}

async function startServe(options: string, environment = ''): Promise<CliProcess> {
  return at(await runWithServers(`env ${environment} ${readBlock('serve').trim()} ${options}`), 0);
}

/** Starts three machines, fills the store, and kills all but the first. */
async function loseMajority(): Promise<{ data: readonly string[]; survivor: CliProcess }> {
  const machines = await runWithServers(readBlock('machines'));
  const data = await fill(storeAddress);
  expect(await run('status', '--wait', '60s')).toMatchObject({ code: 0 });
  await Promise.all(machines.slice(1).map((machine) => machine.stop('SIGKILL')));
  await expect.poll(() => run('status')).toMatchObject({ code: 1, err: expect.stringContaining('No leader') });
  return { data, survivor: at(machines, 0) };
}

/** Changes one byte of a value in the tables of a stopped node of `serve`. */
function damageTables(id: number, value: string): void {
  const directory = join(folder, `oxide-kv-data/node-${id}/lsm`);
  for (const name of readdirSync(directory).filter((each) => each.endsWith('.sst'))) {
    const text = readFileSync(join(directory, name), 'latin1');
    writeFileSync(join(directory, name), text.replace(value, `#${value.slice(1)}`), 'latin1');
  }
}

describe('in an emergency', requireLinux('bash', 'curl', 'etcdctl'), () => {
  test('a store without a leader serves again', async () => {
    const { data } = await loseMajority();
    await runWithServers(readBlock('no-leader'));
    expect(await readData(storeAddress)).toEqual(data);
  });

  test('the only survivor gives all its data to a new cluster, whose revisions are higher', async () => {
    const { data, survivor } = await loseMajority();
    const { err } = await run('snapshot', 'save', join(folder, 'refused.db'), '--timeout', '2s');
    expect(err).toContain("If a majority is lost for good, `oxide-kv inspect DIR --keys ''`");
    await survivor.stop('SIGKILL');
    const { out } = await runInProcess(['inspect', getMachineDirectory(1)]);
    const lastIndex = Number(/last entry {2}term \d+, index (\d+)/.exec(out)?.[1]);

    const recipe = readBlock('rescue').replaceAll('9901', String(firstPort + 10));
    await runShell(`trap 'kill $server' ERR\n${recipe.replace(' DIR ', ` ${getMachineDirectory(1)} `)}\nwait`);
    await runWithServers(readBlock('backup').replace(/.*\n/, '').replace('backup.db', 'rescued.db'));
    expect(await readData(storeAddress)).toEqual(data);
    expect(Number(/revision (\d+)/.exec((await run('set', 'a', '1')).out)?.[1])).toBeGreaterThan(1000 * lastIndex);
  });

  test('a rescued shard rejoins the other one, and completes the transactions that were committed', async () => {
    const addresses = [storeAddress, `127.0.0.1:${firstPort + 5}`];
    const startShard = (i: number) =>
      runWithServers(`${readBlock('serve', firstPort + 5 * i).trim()} -n 1 -d shard-${i}`);
    const servers = (await Promise.all([0, 1].map(startShard))).flat();
    const keys = Array.from({ length: 12 }, (_, i) => `key/${i}`);
    {
      await using writer = await connect(addresses.join('+'));
      for (const key of keys) await writer.set(key, 'old', { ttlMs: 3_600_000 });
    }

    // A client has committed a transaction, and died before it could apply the writes on this shard.
    await using shard = await connect(`etcd://${storeAddress}`);
    await using homeShard = await connect(`etcd://${at(addresses, 1)}`);
    const home = Number(
      at(await homeShard.scan('\0shard\0'), 0)
        .key.toString()
        .slice('\0shard\0'.length),
    );
    const lockedKeys = await shard.scan('key/');
    expect(lockedKeys.length).toBeGreaterThan(1);
    for (const [i, { key, revision }] of lockedKeys.entries()) {
      const write = i % 2 === 0 ? { action: 'update', revision } : { action: 'put', hasTtl: true };
      const header = JSON.stringify({ coordinator: 'carl', number: 1, home, ...write });
      await shard.set(`\0lock\0${key.toString()}`, `${header}\nnew`);
      if (i % 2 === 1) await shard.set(`\0time\0${key.toString()}`, '', { ttlMs: 3_600_000 });
    }
    await homeShard.set('\0coordinator\0carl', '1 committed');
    for (const { key } of await homeShard.scan('key/')) await homeShard.set(key, 'new', { ttlMs: 3_600_000 });
    await at(servers, 0).stop('SIGKILL');

    const recipe = readBlock('rescue')
      .replaceAll('9901', String(firstPort + 10))
      .replace(' DIR ', ' shard-0/node-1 ');
    await runShell(`umask 022; trap 'kill $server' ERR\n${recipe}\nwait`);
    expect(statSync(join(folder, 'rest.jsonl')).mode & 0o077).toBe(0);

    // The temporary store still has these keys, so a second rescue must not save it.
    const repetition = await startShell(`set +e\n${recipe.replace('rescued.db', 'second.db')}\nwait`).finished;
    expect(repetition.err).toContain('the store is not empty');
    expect(readdirSync(folder)).not.toContain('second.db');

    await runWithServers(readBlock('backup').replace(/.*\n/, '').replace('backup.db', 'rescued.db'));
    expect(await run('export', '-')).toMatchObject({ code: 64, err: expect.stringContaining('is one of 2 shards') });
    const { out } = await runInProcess(['export', '-', '-e', addresses.join('+')]);
    const records = out
      .trimEnd()
      .split('\n')
      .map((line): unknown => JSON.parse(line));
    expect(records).toHaveLength(keys.length);
    for (const key of keys) expect(records).toContainEqual({ key, value: 'new', ttlMs: expect.any(Number) });
  });

  test('a leader with a slow disk is found and relieved', async () => {
    const environment = `SLOW_SYNCS_FILE=sync-ms NODE_OPTIONS='--require "${ROOT}test/support/slow-syncs.cjs"'`;
    await runWithServers(readBlock('machines').replace('\n', `\nenv ${environment} `));
    await expect.poll(() => run('transfer', '1')).toMatchObject({ code: 0 });
    writeFileSync(join(folder, 'sync-ms'), '100');
    for (const key of ['a', 'b', 'c']) expect(await run('set', key, '1')).toMatchObject({ code: 0 });

    const [, sumSeconds] = /_sum (\S+)\n\w+_count \d+\n$/.exec(await runShell(readBlock('slow-disk'))) ?? [];
    expect(Number(sumSeconds)).toBeGreaterThan(0.3);
    await runShell(readBlock('slow-leader'));
    expect(JSON.parse((await run('status', '--json')).out)).toMatchObject({ leader: 2 });
  });

  test('replicas that differ are saved, and the one that is kept serves again', async () => {
    const original = await startServe('--nodes 1');
    const data = await fill(storeAddress);
    const backup = join(folder, 'original.db');
    await run('snapshot', 'save', backup);
    await original.stop();

    // Two restores of one backup have different revisions.
    for (const name of ['a', 'b']) {
      await runInProcess(['snapshot', 'restore', backup, '--data', join(folder, name), '--nodes', '2']);
    }
    cpSync(join(folder, 'b/node-2/snapshots'), join(folder, 'a/node-2/snapshots'), { recursive: true });
    await startServe('--data a');
    // As a follower, n2 learns of its removal in time to be outvoted and stop, which must not end `serve`.
    await expect.poll(() => run('transfer', '1')).toMatchObject({ code: 0 });
    const wait = { timeout: 60_000, interval: 250 };
    await expect.poll(async () => (await run('status')).out.match(/, disputed/g), wait).toHaveLength(2);

    // `etcdctl endpoint hashkv --cluster` begins with this call.
    const request = { method: 'POST', body: '{"linearizable":true}' };
    const response = await fetch(`http://${storeAddress}/v3/cluster/member/list`, request);
    expect(await response.json()).toMatchObject({ members: [{ name: 'n1' }, { name: 'n2' }] });

    await runShell(readBlock('dispute-backup') + readBlock('dispute-remove'));
    expect(await readData(storeAddress)).toEqual(data);
    expect(await readBackupData('node-1.db')).toEqual(data);
  });

  test('a cluster with two damaged nodes is restored from the third', async () => {
    const healthy = await startServe('--engine lsm');
    const data = await fill(storeAddress, 1000);
    for (const port of [firstPort + 1, firstPort + 2]) {
      await runInProcess(['status', '--wait', '60s', '-e', `127.0.0.1:${port}`]);
      await runInProcess(['snapshot', '-e', `127.0.0.1:${port}`]);
    }
    await healthy.stop();
    for (const id of [2, 3]) damageTables(id, '500 of 1000');
    const damaged = await startServe('');
    await expect
      .poll(async () => (await run('status')).out, { timeout: 60_000, interval: 250 })
      .toContain('so restore a backup');

    await runShell(readBlock('damage'));
    await damaged.stop();
    await startServe('--data restored');
    expect(await readData(storeAddress)).toEqual(data);
  });

  test('a full store is saved, and takes writes again', async () => {
    await startServe('', 'NODE_OPTIONS=--max-old-space-size=128');
    const data = await fill(storeAddress);
    await using client = await connect(storeAddress);
    const value = 'v'.repeat(1_000_000);
    let oldKeyCount = 0;
    const writeOldKeys = async (): Promise<void> => {
      for (; oldKeyCount < 200; oldKeyCount++) await client.set(`old/${oldKeyCount}`, value);
    };
    await expect(writeOldKeys()).rejects.toMatchObject({ code: 'storage_full' });

    expect(await runShell(readBlock('full').replace('/mnt/spare', folder))).toContain('quota');
    expect(await readData(storeAddress)).toEqual(data);
    expect(await readBackupData('before-deletion.db')).toHaveLength(data.length + oldKeyCount);
    await expect.poll(() => run('set', 'new', value)).toMatchObject({ code: 0 });

    const { revision } = JSON.parse((await run('status', '--json')).out).nodes[0];
    const [compact = '', defragment = ''] = readBlock('full-defrag').replace('REVISION', revision).split('\n');
    const { out, err } = await startShell(compact).finished;
    expect(out + err).toMatch(/^compacted revision|required revision has been compacted/);
    expect((await runShell(defragment)).match(/Finished defragmenting/g)).toHaveLength(3);
  });
});

test('each client reaches a store with TLS', requireLinux('bash', 'openssl', 'etcdctl', 'curl'), async () => {
  await runWithServers(readBlock('tls-server'));
  expect(await runShell(readBlock('tls-clients'))).toBe('OK, revision 2\ngreeting\nhello\nok\n');
});

describe('with one machine', requireLinux('bash', 'curl', 'etcd', 'etcdctl'), () => {
  test('the probes pass, and an import brings back what was exported', async () => {
    const data = await startStore();
    expect((await runShell(readBlock('probes'))).match(/200 OK/g)).toHaveLength(2);
    expect(await runShell(readBlock('metrics'))).toMatch(/^oxide_kv_requests_total\{/m);

    const [exportLine = '', ...otherLines] = readBlock('export').split('\n');
    await runShell(exportLine);
    await deleteKeys(storeAddress, '');
    await runShell(otherLines.join('\n'));

    expect(await readData(storeAddress)).toEqual(data);
    const users = gunzipSync(readFileSync(join(folder, 'users.jsonl.gz'))).toString();
    expect(users.trimEnd().split('\n')).toEqual(data.filter((line) => line.includes('user/')));
  });

  test('a backup restores all data, here and in etcd', async () => {
    const data = await startStore();
    await runWithServers(readBlock('backup', firstPort + 10));
    expect(await readData(`127.0.0.1:${firstPort + 10}`)).toEqual(data);

    // The guide gives this replacement for etcd 3.4.
    await runShell(readBlock('backup-for-etcd').replace('etcdutl', HAS_ETCDUTL ? 'etcdutl' : 'etcdctl'));
    await launchEtcd();
    expect(await readData(etcdAddress)).toEqual(data);
  });

  test('a move to etcd and back copies all data, also if the mirror is restarted', async () => {
    const firstData = await startStore();
    await launchEtcd();
    const away = readBlock('move-addresses');
    await using servers = await startLeaderAndStandby();
    await finishMove(away, await startMirror(away, etcdAddress));
    await servers.close();
    await expectLeaderAfterMove();
    expect(await readData(etcdAddress)).toEqual(firstData);
    for (const name of ['expiring.jsonl', 'old.txt']) expect(statSync(join(folder, name)).mode & 0o077).toBe(0);

    // The new store is emptied as the guide says, and has some keys again when the second mirror begins.
    const secondData = await fill(etcdAddress, 1500);
    const back = `OLD=${etcdAddress}\nNEW=${storeAddress}\n`;
    await deleteKeys(storeAddress, '');
    await (await startMirror(back, storeAddress)).stop('SIGKILL');
    await finishMove(back, await startMirror(back, storeAddress));
    expect(await readData(storeAddress)).toEqual(secondData);

    // The comparison notices a key that only the new store has.
    await deleteKeys(etcdAddress, 'user/1499');
    const { out } = await startShell(back + readBlock('move-compare')).finished;
    expect(out).toContain('user/1499');
    expect(out).not.toContain('The stores are equal');
  });
});

/** Returns a client that holds the lock "leader", and also has a place in its queue. */
async function startLeaderAndStandby(): Promise<ClusterClient> {
  const client = await connect(storeAddress);
  for (let i = 0; i < 2; i++) {
    client.lock('leader', (signal) => once(signal, 'abort'), { ttlMs: 3_600_000 }).catch(ignoreExpectedError);
  }
  await expect.poll(() => client.scan(LOCK_QUEUE_PREFIX)).toHaveLength(1);
  return client;
}

/** Checks that the copy of the standby's place, which has no lease, does not block the lock in etcd. */
async function expectLeaderAfterMove(): Promise<void> {
  await using client = await connect(`etcd://${etcdAddress}`);
  expect(await client.scan(LOCK_QUEUE_PREFIX)).toHaveLength(1);
  // The deletion saves the wait for the old leader's lock to expire.
  expect(await client.delete('leader')).toBe(true);
  await client.lock('leader', () => undefined, { wait: false });
}

/** Starts the mirror, and waits until the new store has some of the keys. */
async function startMirror(variables: string, newAddress: string): Promise<CliProcess> {
  const mirror = startShell(`${variables}exec ${readBlock('move-mirror')}`);
  await expect.poll(async () => (await readData(newAddress)).join()).toContain('user/');
  return mirror;
}

/**
 * Runs the steps in the second terminal. The mirror is frozen as soon as the wait ends, so that it cannot make up for
 * an early end.
 */
async function finishMove(variables: string, mirror: CliProcess): Promise<void> {
  const steps = [
    variables,
    readBlock('move-wait'),
    `kill -STOP ${mirror.child.pid}`,
    readBlock('move-export'),
    `kill -KILL ${mirror.child.pid}`,
    readBlock('move-import'),
    readBlock('move-compare'),
  ];
  expect(await runShell(steps.join('\n'))).toContain('The stores are equal');
}
