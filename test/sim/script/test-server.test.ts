/** Tests that etcd clients work with the test server, and that commands control its time and faults. */
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { findCodeBlocks } from '../../support/readme.ts';
import { GrpcClient, type Outcome } from '../../server/etcd/grpc-client.ts';
import { until } from '../../support/until.ts';

const KV = '/etcdserverpb.KV';

let store: TestServer;
let clients: GrpcClient[];

beforeEach(async () => {
  clients = [];
  store = await TestServer.start({
    nodes: 3,
    seed: 1,
    isTimeStopped: true,
    listen: [{ host: '127.0.0.1', port: 0 }],
  });
});
afterEach(async () => {
  for (const client of clients) client.close();
  await store.stop();
});

function connectTo(targetStore: TestServer = store): GrpcClient {
  const client = new GrpcClient(Number(at(targetStore.addresses, 0).split(':')[1]));
  clients.push(client);
  return client;
}

async function run(script: string): Promise<string> {
  const response = await fetch(`http://${store.addresses[0]}/do`, { method: 'POST', body: script });
  return `${response.status} ${(await response.text()).trimEnd()}`;
}

/** Encodes a key or value as the JSON gateway does. */
function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

async function put(client: GrpcClient, key: string, lease = '0'): Promise<Outcome> {
  return await client.call(`${KV}/Put`, { key: toBase64(key), value: toBase64('here'), lease });
}

async function countKeys(client: GrpcClient, key: string): Promise<unknown> {
  const { responses } = await client.call(`${KV}/Range`, { key: toBase64(key) });
  return responses.map((response) => Object(response).count ?? '0').join();
}

test('reset gives the next test an empty store without faults', async () => {
  const client = connectTo();
  await put(client, 'a');
  await run('partition n1 | n2 n3\ncrash n2');
  expect(await run('reset')).toBe('200 ok');
  expect(await countKeys(client, 'a')).toBe('0');
  const view = store.cluster.view();
  expect(view.links).toEqual([]);
  expect(view.nodes.map(({ state }) => state)).toEqual(['running', 'running', 'running']);
});

test('time stays stopped while a watch waits, and the same requests give the same revisions', async () => {
  const watch = connectTo().open('/etcdserverpb.Watch/Watch');
  watch.send({ create_request: { key: toBase64('a') } });
  await until('the watch is created', () => watch.responses.length === 1);
  const beforeMs = store.cluster.time.nowMs();
  await sleep(50);
  expect(store.cluster.time.nowMs()).toBe(beforeMs);
  const firstPut = await put(connectTo(), 'a');
  const otherStore = await TestServer.start({ nodes: 3, seed: 1, listen: [{ host: '127.0.0.1', port: 0 }] });
  const client = connectTo(otherStore);
  const secondPut = await put(client, 'a');
  expect(Object(at(firstPut.responses, 0)).header.revision).toBe(Object(at(secondPut.responses, 0)).header.revision);
  client.close();
  await otherStore.stop();
});

test('another node leads after the leader was isolated for two seconds, and a client keeps its connection', async () => {
  expect(await run('run until leader n1')).toMatch(/^200/);
  const client = connectTo();
  await put(client, 'a');
  expect(await run('isolate leader\nrun 2s\nheal')).toBe('200 ok\nok\nok');
  expect(store.cluster.view().leader).not.toBe(1);
  await put(client, 'b');
  expect(await countKeys(client, 'b')).toBe('1');
});

test('POST /do reports which script line is invalid or has failed, and rejects cross-origin requests', async () => {
  expect(await run('crash n1\ncrahs n2')).toMatch(/^400 line 2: There is no command "crahs"/);
  expect(store.cluster.node(1).state).toBe('running');
  expect(await run('expect leader\nexpect no leader\ncrash n1')).toMatch(
    /^409 Yes: leader\nline 2: Expected no leader/,
  );
  expect(store.cluster.node(1).state).toBe('running');
  expect(await run('a'.repeat(70_000))).toMatch(/^400 .*too large/);
  const headers = { origin: 'http://example.com' };
  const crossOriginResponse = await fetch(`http://${store.addresses[0]}/do`, {
    method: 'POST',
    body: 'crash n1',
    headers,
  });
  expect(crossOriginResponse.status).toBe(403);
  expect(store.cluster.node(1).state).toBe('running');
});

test('the commands in the guide can be executed', async () => {
  const matches = findCodeBlocks('tests')
    .join('')
    .matchAll(/curl -d '([^']+)' localhost:2379\/do/g);
  const readmeScripts = Array.from(matches, ([, script = '']) => script);
  expect(readmeScripts).toHaveLength(3);
  for (const script of readmeScripts) {
    expect(await run(script), script).toBe('200 ok');
  }
});
