/**
 * Tests that the test server is down while no node runs, and that it says `ok` only for commands that it has executed.
 */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { type Socket, connect as dial } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TLSSocket, connect as dialTls } from 'node:tls';
import { expect, onTestFinished, test, vi } from 'vitest';
import { connect } from '../../../src/client/connect.ts';
import { at } from '../../../src/lib/assert.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { sendLine } from '../../cluster/support.ts';
import { GrpcClient } from '../../server/etcd/grpc-client.ts';
import { CA_CERT, NODE_CERT } from '../../support/certificates.ts';
import { until } from '../../support/until.ts';

/** The key "a" in base64. */
const KEY = 'YQ==';
const WATCH_BODY = JSON.stringify({ create_request: { key: KEY } });

async function startStore(nodes = 3) {
  const listen = [{ host: '127.0.0.1', port: 0 }];
  const store = await TestServer.start({ nodes, seed: 1, isTimeStopped: true, listen });
  onTestFinished(() => store.stop());
  const address = at(store.addresses, 0);
  const port = Number(address.split(':')[1]);
  const run = async (script: string): Promise<void> =>
    expect(await store.run(script), script).toMatchObject({ kind: 'ok' });
  const post = (path: string, body: string | Uint8Array) => fetch(`http://${address}${path}`, { method: 'POST', body });
  const openGrpc = (): GrpcClient => {
    const client = new GrpcClient(port);
    onTestFinished(() => client.close());
    return client;
  };
  const openSocket = (text: string) => {
    const connection = { socket: dial(port, '127.0.0.1').setEncoding('utf8'), received: '' };
    connection.socket.on('data', (chunk: string) => (connection.received += chunk)).on('error', () => undefined);
    connection.socket.write(text);
    onTestFinished(() => void connection.socket.destroy());
    return connection;
  };
  return { store, address, run, post, openGrpc, openSocket };
}

function formatPost(path: string, body: string): string {
  return `POST ${path} HTTP/1.1\r\nHost: here\r\nContent-Length: ${body.length}\r\n\r\n${body}`;
}

test.each([
  [3, 'crash n1\ncrash n2\ncrash n3\nrestart all'],
  [3, 'crash all\nrestart all'],
  [3, 'power cut\nrestart all'],
  [3, 'heal\nrestart all'],
  [1, 'restart n1'],
])('with %i nodes, %j ends the connections of every protocol', async (nodes, script) => {
  const { store, run, post, openGrpc, openSocket } = await startStore(nodes);
  await run('set a 1');
  const client = openGrpc();
  const silent = openSocket('');
  const watches = [openSocket('{"Watch":{"prefix":"a"}}\n'), openSocket(formatPost('/v3/watch', WATCH_BODY))];
  await client.call('/v3lockpb.Lock/Lock', { name: 'bA==' });
  const waiter = openSocket(formatPost('/v3/lock/lock', '{"name":"bA=="}'));
  await until('the lock has a waiter', () => store.cluster.view().nodes.every(({ status }) => status?.keys === 3));
  await until('the watches are created', () => watches.every(({ received }) => received.includes('revision')));
  await run(script);
  await until('all connections have ended', () =>
    [client, silent, waiter, ...watches].every(({ socket }) => socket.closed),
  );
  expect(await (await post('/v3/kv/range', `{"key":"${KEY}"}`)).json()).toMatchObject({ kvs: [{ value: 'MQ==' }] });
});

test('while no node runs, every request but a script fails at once, and uses up no fault', async () => {
  const { store, address, run, post, openGrpc } = await startStore();
  await run('fail 1\npower cut');
  const beforeMs = store.cluster.time.nowMs();
  expect(await openGrpc().call('/etcdserverpb.KV/Put', {})).toMatchObject({ code: undefined });
  for (const path of ['kv/put', 'kv/range', 'lease/keepalive', 'maintenance/alarm']) {
    expect((await post(`/v3/${path}`, '{}')).status, path).toBe(503);
  }
  expect((await post('/v3/watch', WATCH_BODY)).status).toBe(503);
  for (const path of ['version', 'health', 'livez', 'readyz', 'metrics']) {
    expect((await fetch(`http://${address}/${path}`)).status, path).toBe(503);
  }
  for (const request of [{ Set: { key: 'a', value: '1' } }, { Watch: { prefix: 'a' } }]) {
    expect(await sendLine(address, request)).toMatchObject({ code: 'unavailable' });
  }
  expect(store.cluster.time.nowMs() - beforeMs).toBeLessThan(1);
  expect((await post('/do', 'restart all')).status).toBe(200);
  const client = openGrpc();
  const put = () => client.call('/etcdserverpb.KV/Put', { key: KEY }, { hasleader: 'true' });
  expect((await put()).message).toMatch(/the test injected a failure/);
  expect(await put()).toMatchObject({ code: 0 });
});

const LISTENERS = [
  ['TCP', { isTls: false, isUnix: false }],
  ['TLS', { isTls: true, isUnix: false }],
  ['a Unix socket', { isTls: false, isUnix: true }],
] as const;

test.each(LISTENERS.filter(([, { isUnix }]) => !isUnix || process.platform !== 'win32'))(
  'over %s, a gRPC client finds no server during an outage, and a script can end it',
  async (_, { isTls, isUnix }) => {
    const host = isUnix ? join(tmpdir(), `oxide-${process.pid}.sock`) : '127.0.0.1';
    const listen = [{ host, port: 0, ...(isTls && { tls: NODE_CERT }) }];
    const store = await TestServer.start({ nodes: 1, seed: 1, isTimeStopped: true, listen });
    onTestFinished(() => store.stop());
    const target = isUnix ? { path: host } : { host, port: Number(at(store.addresses, 0).split(':')[1]) };
    const open = (ALPNProtocols: string[]): Socket => {
      const socket = isTls ? dialTls({ ...target, ca: CA_CERT, ALPNProtocols }) : dial(target);
      onTestFinished(() => void socket.destroy());
      return socket.on('error', () => undefined);
    };
    // A gRPC client considers a server to be up once the server has sent its first frame.
    const isGreeted = (): Promise<boolean> =>
      new Promise((resolve) => {
        const socket = open(['h2']);
        socket.on('data', () => resolve(true)).on('close', () => resolve(false));
        socket.write('PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n');
      });
    await store.run('power cut');
    expect(await isGreeted()).toBe(false);
    // curl and Go offer both versions of HTTP.
    const control = open(['h2', 'http/1.1']);
    control.write(formatPost('/do', 'restart all'));
    expect(String(await once(control, 'data'))).toMatch(/^HTTP\/1.1 200/);
    if (control instanceof TLSSocket) expect(control.alpnProtocol).toBe('http/1.1');
    expect(await isGreeted()).toBe(true);
  },
);

test('the gauge of watches counts every protocol, and falls to 0 when the clients go', async () => {
  const { address, run, openGrpc, openSocket } = await startStore();
  const readGauge = async (): Promise<string | undefined> =>
    /^etcd_debugging_mvcc_watcher_total (.*)/m.exec(await (await fetch(`http://${address}/metrics`)).text())?.[1];
  const grpc = openGrpc();
  const call = grpc.open('/etcdserverpb.Watch/Watch');
  for (let i = 0; i < 2; i++) call.send({ create_request: { key: KEY } });
  const others = [openSocket('{"Watch":{"prefix":"a"}}\n'), openSocket(formatPost('/v3/watch', WATCH_BODY))];
  const native = await connect(address);
  onTestFinished(() => native.close());
  const nextChange = native.watch('a')[Symbol.asyncIterator]().next();
  await expect.poll(readGauge).toBe('5');
  await run('crash leader\nrun until leader');
  call.send({ cancel_request: { watch_id: '1' } });
  await expect.poll(readGauge).toBe('4');
  for (const { socket } of [grpc, ...others]) socket.resetAndDestroy();
  await native.close();
  await nextChange;
  await expect.poll(readGauge).toBe('0');
});

test.each(['delay 1 1m', 'run\npartition n1 | n2 | n3'])(
  'a write that waits after %j is not applied after a restart of the store',
  async (fault) => {
    const { store, run, openSocket } = await startStore();
    await run(`set b 1\n${fault}`);
    const { socket } = openSocket('{"Set":{"key":"a","value":"1"}}\n');
    await once(socket, 'connect');
    // The server reads this later connection after the write.
    await sendLine(at(store.addresses, 0), 'Status');
    expect((await store.run('power cut\nrestart all\nheal\nrun 2m\nrun 1s\nget a')).text).toMatch(/no such key$/);
  },
);

test('a connection that has carried a script survives an outage, but its watches and waiting locks do not', async () => {
  const { store, address, run, post, openSocket } = await startStore();
  const http1 = openSocket(formatPost('/do', 'stop') + formatPost('/v3/watch', WATCH_BODY));
  await until('the watch is created', () => http1.received.includes('created'));
  await post('/v3/lock/lock', '{"name":"bA=="}');
  const waiter = openSocket(formatPost('/do', 'stop') + formatPost('/v3/lock/lock', '{"name":"bA=="}'));
  await until('the lock has a waiter', () => store.cluster.view().nodes.every(({ status }) => status?.keys === 2));
  const http2 = connectHttp2(`http://${address}`);
  onTestFinished(() => http2.destroy());
  const send = (path: string, body: string) => http2.request({ ':method': 'POST', ':path': path }).end(body);
  const watch = send('/v3/watch', WATCH_BODY);
  await once(watch, 'data');
  const watchEnded = once(watch, 'end');
  expect(String(await once(send('/do', 'power cut'), 'data'))).toBe('ok\n');
  await watchEnded;
  await until('the watch has ended', () => http1.received.includes('"code":14'));
  await until('the lock has failed', () => waiter.received.includes('"code":14'));
  http1.socket.write(formatPost('/do', 'restart all\nrun until leader'));
  await until('the script has run', () => http1.received.includes('Yes: leader'));
  await run('expect leader');
});

test('the native client reconnects after a restart of the store', async () => {
  const { address, run } = await startStore();
  const client = await connect(address);
  onTestFinished(() => client.close());
  await client.increment('n');
  await run('power cut\nrestart all');
  expect(await client.increment('n')).toBe(2);
});

test('a connection survives a `reset` that restarts all nodes', async () => {
  const { run, openGrpc } = await startStore();
  const client = openGrpc();
  await client.call('/etcdserverpb.KV/Put', { key: KEY });
  await run('disk n1 full\ndisk n2 full\ndisk n3 full\nreset');
  expect(await client.call('/etcdserverpb.KV/Put', { key: KEY })).toMatchObject({ code: 0 });
});

test('indented lines are commands, and a body without a command is invalid', async () => {
  const { store, post } = await startStore();
  expect(await (await post('/do', '\r\n\t# A comment\r\n    crash n1\r\n\t crash n2\n  ')).text()).toBe('ok\nok\n');
  expect(store.cluster.nodes.map(({ state }) => state)).toEqual(['crashed', 'crashed', 'running']);
  expect(await (await post('/do', '\n\n  crahs n3')).text()).toMatch(/^line 3: There is no command/);
  for (const body of ['', ' \n', '# crash n3', Uint8Array.of(0xff)]) expect((await post('/do', body)).status).toBe(400);
});

test.each([
  ['crash n1\ncrash n1', /line 2: n1 is crashed already/],
  ['disconnect watches', /no watch is open/],
  ['run 999999999w', /at most ten years/],
])('%j fails if it cannot have its effect', async (script, reason) => {
  const { store, run } = await startStore();
  expect(await store.run(script)).toEqual({ kind: 'failed', text: expect.stringMatching(reason) });
  await run('set a 1');
});

test.each([
  ['a reset', /was reset/, (store: TestServer) => store.run('reset')],
  ['the end of the server', /or stopped/, (store: TestServer) => store.stop()],
  [
    'its limit of real time',
    /20 s of real time/,
    () => {
      const now = performance.now.bind(performance);
      const spy = vi.spyOn(performance, 'now').mockImplementation(() => now() + 20_000);
      onTestFinished(() => spy.mockRestore());
    },
  ],
])('a long run fails at %s', async (_, reason, interrupt) => {
  const { store, run } = await startStore();
  // With a node down, the leader sends heartbeats all the time.
  await run('crash n1');
  const beforeMs = store.cluster.time.nowMs();
  const outcome = store.run('run 100w\nrun 100w');
  await until('the run has begun', () => store.cluster.time.nowMs() > beforeMs + 1000);
  await interrupt(store);
  expect(await outcome).toEqual({ kind: 'failed', text: expect.stringMatching(reason) });
});
