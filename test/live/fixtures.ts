/**
 * `npm run tool -- fixtures` writes small cluster directories for each engine to test/fixtures/data, under the number
 * of the current format. test/fixtures/formats.test.ts checks the contents. A directory that exists is kept,
 * because the fixtures of a released format must never change.
 */

import { cpSync, existsSync, writeFileSync } from 'node:fs';
import { cp } from 'node:fs/promises';
import { Cluster } from '../../src/cluster/cluster.ts';
import { assert, at, defined } from '../../src/lib/assert.ts';
import { writeRefusals } from '../../src/node/peers/refusal-file.ts';
import { writeCorruptionAlarm } from '../../src/node/recovery/corruption-alarm.ts';
import { recordDamage } from '../../src/node/recovery/state-loss.ts';
import { JSON_FILE_FORMAT } from '../../src/storage/checksummed-json.ts';
import { NodeFileSystem } from '../../src/storage/fs.ts';
import { openStore } from '../../src/storage/open-store.ts';
import type { EngineKind } from '../../src/storage/version-engine.ts';
import { runInProcess } from '../cli/fake-context.ts';
import { callEtcd, sendJsonLine } from './port-requests.ts';

const DAY_SECONDS = 86_400;
const fs = new NodeFileSystem();

async function writeCluster(dataDir: string, engine: EngineKind): Promise<void> {
  await using cluster = await Cluster.start({ dataDir, engine, nodes: 2, clientPorts: true });
  const { client: endpoint } = await cluster.leader();
  const send = async (request: unknown): Promise<Readonly<Record<string, unknown>>> => {
    const reply = await sendJsonLine(endpoint, request);
    assert(reply['status'] === 'ok', JSON.stringify(reply));
    return reply;
  };
  const call = async (method: string, request: Readonly<Record<string, unknown>>): Promise<void> => {
    const response = await callEtcd(endpoint, method, request);
    assert('header' in response, JSON.stringify(response));
  };

  // The same kinds of data are written twice: the snapshot or the tables hold the first half, and the log holds the
  // second.
  for (const [i, half] of ['checkpoint', 'log'].entries()) {
    for (const value of ['red', 'green', 'blue']) await send({ Set: { key: `${half}/color`, value } });
    await send({ Set: { key: `${half}/deleted`, value: 'x' } });
    await send({ Delete: { key: `${half}/deleted` } });
    await send({ Set: { key: btoa(`${half}/bytes`), value: 'AP+A', encoding: 'base64' } });
    await send({ Set: { key: `${half}/ttl`, value: 'expires', ttl_ms: 1000 * DAY_SECONDS } });
    await call('lease/grant', { ID: i + 1, TTL: DAY_SECONDS });
    await call('kv/put', { key: btoa(`${half}/leased`), value: btoa('attached'), lease: i + 1 });
    const { session: id } = await send('OpenSession');
    await send({ Set: { key: `${half}/session`, value: String(id), session: { id, seq: 1, acked_below: 0 } } });
    if (half === 'log') break;
    await call('kv/compaction', { revision: 3 });
    await cluster.addNode();
    // A linearizable read makes the node apply all writes before it saves them.
    for (const node of cluster.nodes) {
      await cluster.client({ node: node.id }).get('checkpoint/color');
      await node.compact();
    }
  }
  for (const { id } of cluster.nodes) await cluster.client({ node: id }).get('log/color');
  if (engine === 'lsm') return;
  const backup = dataDir.replace(/memory$/, 'backup.db');
  const { code, err } = await runInProcess(['snapshot', 'save', backup, '--endpoint', endpoint]);
  assert(code === 0, err);
}

/** Continues the healthy cluster. Node 2 has been repaired. Node 3 has found damage while it received a snapshot. */
async function writeDamagedCluster(dataDir: string, engine: EngineKind): Promise<void> {
  cpSync(dataDir.replace(/-damaged$/, ''), dataDir, { recursive: true });
  recordDamage(fs, `${dataDir}/node-2`, 'the damage of node 2');
  {
    await using cluster = await Cluster.start({ dataDir });
    for (const { id } of cluster.nodes) await cluster.client({ node: id }).get('log/color');
    await at(cluster.nodes, 0).compact();
  }
  const sender = openStore({ fs, directory: `${dataDir}/node-1`, choice: { kind: engine } });
  const receiver = openStore({ fs, directory: `${dataDir}/node-3`, choice: { kind: engine } });
  const source = sender.openSource();
  while (!source.verifyNext());
  const { index, term } = defined(sender.newestCheckpoint, 'checkpoint').meta;
  const incoming = receiver.receive({ index, term, totalBytes: source.totalBytes, crc32: source.crc32 });
  // The last byte never arrives.
  for (let offset = 0; offset < source.totalBytes - 1; offset = incoming.receivedBytes) {
    incoming.write(offset, source.read(offset).subarray(0, source.totalBytes - 1 - offset));
  }
  for (const each of [incoming, source, sender, receiver]) each.close();
  recordDamage(fs, `${dataDir}/node-3`, 'the damage of node 3');
}

/** Writes a cluster of one node, which has raised the alarm and was then killed while it replaced a file. */
async function writeSingleNode(dataDir: string, engine: EngineKind): Promise<void> {
  {
    await using cluster = await Cluster.start({ dataDir, engine, nodes: 1 });
    await cluster.client().set('color', 'blue');
  }
  writeCorruptionAlarm(fs, `${dataDir}/node-1`, 'the alarm of node 1');
  writeFileSync(`${dataDir}/node-1/peers.json.tmp`, '{"format":');
  // Git cannot store a socket, so this is the lock of a disk that does not support sockets.
  writeFileSync(`${dataDir}/node-1/LOCK.4321.file.0123abcd.example`, '');
}

/** Continues the healthy cluster. Node 1 has refused node 2. */
async function writeRefusedCluster(dataDir: string): Promise<void> {
  await cp(dataDir.replace(/-refused$/, ''), dataDir, { recursive: true });
  const hello = { addedAtIndex: 0, receiverMembershipIndex: 0 };
  const refusal = { by: 1, why: 'oldCopy', reason: 'the refusal of node 2', configIndex: 0, lostVoters: [] } as const;
  writeRefusals(fs, `${dataDir}/node-2`, [{ ...refusal, senderAddedAtIndex: 0, hello }]);
}

const WRITERS = {
  '': writeCluster,
  '-damaged': writeDamagedCluster,
  '-single': writeSingleNode,
  '-refused': writeRefusedCluster,
};

for (const engine of ['memory', 'lsm'] as const) {
  for (const [suffix, write] of Object.entries(WRITERS)) {
    const dataDir = `test/fixtures/data/format-${JSON_FILE_FORMAT}-${engine}${suffix}`;
    const isKept = existsSync(dataDir);
    if (!isKept) await write(dataDir, engine);
    process.stdout.write(isKept ? `Kept ${dataDir}; delete it to write it again\n` : `Wrote ${dataDir}\n`);
  }
}
