/**
 * `npm run tool -- fixtures` writes a small cluster directory for each engine to test/fixtures/data, under the number of the
 * current format. test/fixtures/formats.long.test.ts checks the contents. A directory that exists is kept, because the fixtures of
 * a released format must never change.
 */
import { existsSync } from 'node:fs';
import { Cluster } from '../../src/cluster/cluster.ts';
import { assert } from '../../src/lib/assert.ts';
import { JSON_FILE_FORMAT } from '../../src/storage/checksummed-json.ts';
import { runInProcess } from '../cli/fake-context.ts';
import { callEtcd, sendJsonLine } from './port-requests.ts';

const DAY_SECONDS = 86_400;

async function writeCluster(dataDir: string, engine: 'memory' | 'lsm'): Promise<void> {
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

  // The same kinds of data are written twice: the snapshot or the tables hold the first half, and the log holds the second.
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

for (const engine of ['memory', 'lsm'] as const) {
  const dataDir = `test/fixtures/data/format-${JSON_FILE_FORMAT}-${engine}`;
  const isKept = existsSync(dataDir);
  if (!isKept) await writeCluster(dataDir, engine);
  process.stdout.write(isKept ? `Kept ${dataDir}; delete it to write it again\n` : `Wrote ${dataDir}\n`);
}
