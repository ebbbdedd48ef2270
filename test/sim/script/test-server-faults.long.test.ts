/** Tests the faults of the test server as clients of each protocol see them, and that `reset` undoes them. */
import { connect } from 'node:net';
import { afterAll, afterEach, beforeAll, describe, expect, test } from 'vitest';
import { at } from '../../../src/lib/assert.ts';
import { TEST_SERVER_COMMANDS } from '../../../src/sim/script/commands.ts';
import { TestServer } from '../../../src/sim/script/test-server.ts';
import { type Call, GrpcClient, type Outcome } from '../../server/etcd/grpc-client.ts';
import { until } from '../../support/until.ts';

let store: TestServer;
let client: GrpcClient;
let port: number;
const cleanups: (() => void)[] = [];

beforeAll(async () => {
  store = await TestServer.start({
    nodes: 3,
    seed: 1,
    isTimeStopped: true,
    listen: [{ host: '127.0.0.1', port: 0 }],
  });
  port = Number(at(store.addresses, 0).split(':')[1]);
  reconnect();
});
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) cleanup();
  await run('reset');
});
afterAll(async () => {
  client.close();
  await store.stop();
});

function reconnect(): void {
  client = new GrpcClient(port);
  client.socket.setNoDelay();
}

async function run(script: string): Promise<void> {
  const isDown = (): boolean => store.cluster.nodes.every(({ state }) => state === 'crashed');
  const wasDown = isDown();
  expect(await store.run(script)).toMatchObject({ kind: 'ok' });
  if (!wasDown && !isDown()) return;
  // A server that is down ends all gRPC connections, also new ones.
  client.close();
  reconnect();
}

function toBase64(text: string): string {
  return Buffer.from(text).toString('base64');
}

function call(method: string, request: object): Promise<Outcome> {
  return client.call(`/etcdserverpb.${method}`, request);
}

function put(key: string): Promise<Outcome> {
  return call('KV/Put', { key: toBase64(key), value: toBase64('v') });
}

async function readRevision(): Promise<number> {
  return Number(Object(at((await call('KV/Range', { key: toBase64('a') })).responses, 0)).header.revision);
}

async function openWatch(options: object = {}): Promise<Call> {
  const watch = client.open('/etcdserverpb.Watch/Watch');
  cleanups.push(() => watch.send({ cancel_request: { watch_id: '0' } }));
  watch.send({ create_request: { key: toBase64('a'), ...options } });
  await until('the watch is created', () => watch.responses.length > 0);
  return watch;
}

/** Checks that after the script and a reset, the store is empty and healthy. */
async function expectResetUndoes(script: string): Promise<void> {
  await call('Lease/LeaseGrant', { TTL: '600', ID: '7' });
  await put('a');
  const revision = await readRevision();
  await run(script);
  // If the script has left no majority, this write is still pending when the reset begins.
  const pendingPut = put('/jobs/late');
  await call('Maintenance/Alarm', {});
  await run('reset');
  await pendingPut;
  expect(store.cluster.time.isRunning).toBe(false);
  const watch = await openWatch();
  await run('run 1s');
  const fullRange = await call('KV/Range', { key: toBase64('\0'), range_end: toBase64('\0') });
  expect(Object(at(fullRange.responses, 0)).kvs).toBeUndefined();
  expect(Object(at((await call('Lease/LeaseLeases', {})).responses, 0)).leases).toBeUndefined();
  expect(await readRevision()).toBeGreaterThan(revision);
  for (const key of ['/jobs/1', 'a']) expect(await put(key)).toMatchObject({ code: 0 });
  await until('the watch has an event', () => watch.responses.some((response) => 'events' in Object(response)));
  await run('run 100ms');
  const status = { storage: 'ok', keys: 2, problems: [], members: [{ id: 1 }, { id: 2 }, { id: 3 }] };
  const hardware = { disk: 'healthy', clock: 'normal' };
  expect(store.cluster.view()).toMatchObject({
    links: [],
    nodes: [1, 2, 3].map((id) => ({ id, state: 'running', memberRole: 'voter', hardware, status })),
  });
}

/** The gRPC status code `Unavailable`. */
const UNAVAILABLE = 14;

function lock(): Promise<Outcome> {
  return client.call('/v3lockpb.Lock/Lock', { name: toBase64('l') });
}

/** Returns how often a key was written. */
async function readVersion(key: string): Promise<number> {
  const { responses } = await call('KV/Range', { key: toBase64(key) });
  return Number(Object(at(responses, 0)).kvs?.[0].version ?? 0);
}

/**
 * Sends text on a new connection. Returns a function that returns all the text that the connection has received so far.
 */
function sendText(text: string): () => string {
  const socket = connect(port, '127.0.0.1').setEncoding('utf8');
  let received = '';
  socket.on('data', (chunk: string) => (received += chunk)).write(text);
  cleanups.push(() => socket.destroy());
  return () => received;
}

function post(path: string, request: object): () => string {
  const body = JSON.stringify(request);
  return sendText(`POST /v3/${path} HTTP/1.1\r\nHost: here\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
}

function waitForMatch(read: () => string, pattern: RegExp): Promise<unknown> {
  return until(`${pattern} has arrived`, () => pattern.test(read()));
}

describe.each([
  {
    protocol: 'the JSON gateway',
    watch: () => post('watch', { create_request: { key: toBase64('a') } }),
    write: () => post('kv/put', { key: toBase64('a'), value: toBase64('v') }),
    eventPattern: /"events"/,
    compactedPattern: /"compact_revision"/,
    unavailablePattern: /unhealthy cluster|the test injected a failure/,
    unknownPattern: /possibly due to connection lost/,
  },
  {
    protocol: 'JSON lines',
    watch: () => sendText('{"Watch":{"prefix":"a"}}\n'),
    write: () => sendText('{"Set":{"key":"a","value":"v"}}\n'),
    eventPattern: /"key":"a"/,
    compactedPattern: /compacted/,
    unavailablePattern: /"code":"unavailable"/,
    unknownPattern: /"code":"unknown"/,
  },
])('through $protocol', ({ watch, write, eventPattern, compactedPattern, unavailablePattern, unknownPattern }) => {
  test.each([
    ['release watches', eventPattern],
    ['disconnect watches', unavailablePattern],
    ['compact\nrelease watches', compactedPattern],
  ])('after "hold watches", a watch receives no event until the script %j runs', async (script, expected) => {
    const read = watch();
    await waitForMatch(read, /revision/);
    await run('hold watches');
    await put('a');
    await put('a');
    expect(read()).not.toMatch(eventPattern);
    await run(script);
    await waitForMatch(read, expected);
    expect(eventPattern.test(read())).toBe(expected === eventPattern);
  });

  test('a write is not applied after "fail", and is applied once after "lose response"', async () => {
    await run('fail 1\nlose response');
    await waitForMatch(write(), unavailablePattern);
    expect(await readVersion('a')).toBe(0);
    await waitForMatch(write(), unknownPattern);
    expect(await readVersion('a')).toBe(1);
  });
});

describe('watches', () => {
  test('end with `Unavailable` when disconnected, and held watches are canceled on release if their revision was compacted', async () => {
    const disconnectedWatch = await openWatch();
    const nextRevision = String((await readRevision()) + 1);
    await run('hold watches\ndisconnect watches');
    expect(await disconnectedWatch.outcome).toMatchObject({ code: UNAVAILABLE });
    const watchOpenedBeforeCompaction = await openWatch({ start_revision: nextRevision });
    await run('set a 1\nset a 2\ncompact');
    const revision = String(await readRevision());
    const watchOpenedAfterCompaction = await openWatch({ start_revision: nextRevision });
    const watchFromCompactRevision = await openWatch({ start_revision: revision });
    const watches = [watchOpenedBeforeCompaction, watchOpenedAfterCompaction, watchFromCompactRevision];
    // This round trip gives any unexpected watch response time to arrive.
    await readRevision();
    expect(watches.map(({ responses }) => responses.length)).toEqual([1, 1, 1]);
    await run('release watches');
    await until('every watch has a second response', () => watches.every(({ responses }) => responses.length === 2));
    for (const { responses } of [watchOpenedBeforeCompaction, watchOpenedAfterCompaction]) {
      expect(responses[1]).toMatchObject({ canceled: true, compact_revision: revision });
    }
    expect(watchFromCompactRevision.responses[1]).toMatchObject({ events: [{ kv: { mod_revision: revision } }] });
  });

  test('report no progress while they are held, and miss no event', async () => {
    const watch = await openWatch({ progress_notify: true });
    await run('hold watches\nset a 1\nset a 2');
    watch.send({ progress_request: {} });
    await readRevision();
    // This is longer than two progress notification intervals of 10 minutes.
    await run('run 21m');
    await readRevision();
    expect(watch.responses).toHaveLength(1);
    await run('release watches\nset a 3');
    const listValues = (): unknown[] =>
      watch.responses.flatMap((response) => Object(response).events ?? []).map(({ kv }) => kv.value);
    await until('all events have arrived', () => listValues().length === 3);
    expect(listValues()).toEqual(['1', '2', '3'].map(toBase64));
  });

  test.each([
    ['compact\nrelease watches', false],
    ['release watches\ncompact', true],
  ])('that are held keep the previous value of an event after %j: %s', async (script, hasPrevious) => {
    await put('a');
    const watch = await openWatch({ prev_kv: true });
    await run(`hold watches\ndel a\n${script}`);
    await until('the event has arrived', () => watch.responses.length === 2);
    const [event] = Object(watch.responses[1]).events;
    expect([event.type, 'prev_kv' in event]).toEqual(['DELETE', hasPrevious]);
  });

  test('that the lock service uses internally are not affected by faults', async () => {
    await openWatch();
    const { key } = Object(at((await lock()).responses, 0));
    const revision = await readRevision();
    const waiter = lock();
    // The waiter is queued once it has written its own key, which increases the revision.
    while ((await readRevision()) === revision);
    await run(`hold watches\ndisconnect watches\nfail 1\ndel ${Buffer.from(key, 'base64').toString()}`);
    expect(await waiter).toMatchObject({ code: 0 });
    expect(await put('a')).toMatchObject({ code: UNAVAILABLE });
  });
});

describe('requests', () => {
  const key = toBase64('/é/1');
  test.each([
    ['KV/Put', { key }, true],
    ['KV/Put', { key: toBase64('/é') }, false],
    ['KV/Range', { key: toBase64('/'), range_end: toBase64('0') }, true],
    ['KV/Range', { key: toBase64('/'), range_end: toBase64('/é/') }, false],
    ['KV/DeleteRange', { key: toBase64('\0'), range_end: toBase64('\0') }, true],
    ['KV/Txn', { compare: [{ key }] }, true],
    ['KV/Txn', { failure: [{ request_txn: { success: [{ request_put: { key } }] } }] }, true],
    ['KV/Txn', { success: [{ request_put: { key: toBase64('a') } }] }, false],
    ['Lease/LeaseGrant', { TTL: '5' }, false],
  ])('%s %j is affected by a fault on the key prefix "/é/": %s', async (method, request, isMatch) => {
    await run('fail 1 /é/');
    expect(await call(method, request)).toMatchObject({ code: isMatch ? UNAVAILABLE : 0 });
  });

  test('do not count towards "fail N" if they are keep-alives, status requests or watches, or come from script commands', async () => {
    await call('Lease/LeaseGrant', { TTL: '60', ID: '7' });
    await run('fail 2\nset b 1\nget b');
    expect(await call('Lease/LeaseKeepAlive', { ID: '7' })).toMatchObject({ code: 0 });
    expect(await call('Maintenance/Status', {})).toMatchObject({ code: 0 });
    expect(await call('Cluster/MemberList', {})).toMatchObject({ code: 0 });
    await waitForMatch(sendText('GET /health HTTP/1.1\r\nHost: here\r\n\r\n'), /^HTTP\/1.1 200/);
    await openWatch();
    const outcomes = [await put('a'), await put('a'), await put('a')];
    expect(outcomes.map(({ code }) => code)).toEqual([UNAVAILABLE, UNAVAILABLE, 0]);
  });

  test('are affected by "lose response" only if they write keys and are applied', async () => {
    await run('lose response');
    expect(await call('Lease/LeaseGrant', { TTL: '5' })).toMatchObject({ code: 0 });
    // Lease 9 does not exist, so this put fails with `NotFound` (5) and is not applied.
    expect(await call('KV/Put', { key: toBase64('a'), lease: '9' })).toMatchObject({ code: 5 });
    const outcomes = await Promise.all([put('a'), put('a')]);
    expect(outcomes.map(({ code }) => code)).toEqual([UNAVAILABLE, 0]);
    expect(await readVersion('a')).toBe(2);
  });

  test('are delayed in virtual time, and `reset` fails those that are still delayed', async () => {
    await run('delay 1 2s a\ndelay 1 1h b');
    const [shortDelayPut, longDelayPut] = [put('a'), put('b')];
    await readVersion('c');
    await run('run 1900ms');
    expect(await readVersion('a')).toBe(0);
    await run('run 200ms');
    expect(await shortDelayPut).toMatchObject({ code: 0 });
    await run('reset');
    expect(await longDelayPut).toMatchObject({ code: UNAVAILABLE });
  });
});

test('"help" lists the commands, an unknown command refers to "help", and invalid arguments show the correct usage', async () => {
  expect((await store.run('help')).text).toMatch(/^fail 3 +fail the next/m);
  expect((await store.run('help')).text.match(/^restart all .*/gm)).toEqual([expect.stringMatching(/whole store/)]);
  for (const command of ['xyzzy', 'crahs n1', 'tour']) {
    expect((await store.run(command)).text).toMatch(/"help" lists/);
  }
  for (const command of ['fail 0', 'fail x', 'delay 3', 'delay 1 0s', 'compact 0', 'lose it', 'fail 1 a b']) {
    expect((await store.run(command)).text).toMatch(/Type/);
  }
  expect((await store.run('compact 999999')).text).toMatch(/the store is at revision \d+/);
  expect((await store.run('fail 999999')).text).toMatch(/at most 100000/);
  await run('compact\ncompact');
});

async function callAlarm(action: string, memberID = '0'): Promise<unknown> {
  return Object(at((await call('Maintenance/Alarm', { action, memberID, alarm: 'NOSPACE' })).responses, 0)).alarms;
}

test('the NOSPACE alarm rejects every request that adds data, until the last alarm is cleared or the store is reset', async () => {
  const key = toBase64('a');
  await put('a');
  await callAlarm('ACTIVATE');
  expect(await callAlarm('ACTIVATE', '2')).toEqual([{ memberID: '2', alarm: 'NOSPACE' }]);
  expect(await callAlarm('GET')).toHaveLength(2);
  expect(await callAlarm('DEACTIVATE')).toEqual([{ alarm: 'NOSPACE' }]);
  expect(await callAlarm('DEACTIVATE')).toBeUndefined();
  const rejections = await Promise.all([
    put('a'),
    call('KV/Txn', { failure: [{ request_txn: { success: [{ request_put: { key } }] } }] }),
    call('Lease/LeaseGrant', { TTL: '60' }),
  ]);
  expect(rejections.map(({ message }) => message)).toEqual(Array(3).fill('etcdserver: mvcc: database space exceeded'));
  expect(await (await fetch(`http://127.0.0.1:${port}/health`)).text()).toContain('ALARM NOSPACE');
  expect(await readVersion('a')).toBe(1);
  await call('KV/DeleteRange', { key });
  expect(await readVersion('a')).toBe(0);
  await callAlarm('DEACTIVATE', '2');
  await put('a');
  expect(await readVersion('a')).toBe(1);
  await callAlarm('ACTIVATE');
  await run('reset');
  expect(await callAlarm('GET')).toBeUndefined();
});

test('a snapshot still succeeds and contains the keys while one node is down, but fails when all nodes are down', async () => {
  await put('key in a snapshot');
  await run('crash n1');
  const { responses } = await call('Maintenance/Snapshot', {});
  const file = Buffer.concat(responses.map((part) => Buffer.from(Object(part).blob, 'base64')));
  expect(file.includes('key in a snapshot')).toBe(true);
  await run('crash n2\ncrash n3');
  await waitForMatch(post('maintenance/snapshot', {}), /^HTTP\/1.1 503/);
});

/**
 * Some example commands from the help need a certain state, or more nodes than this cluster has. This maps each of them
 * to a script that the test runs instead.
 */
const SCRIPT_BY_EXAMPLE: Readonly<Record<string, string>> = {
  'thaw n1': 'freeze n1\nthaw n1',
  'timeout n1': 'transfer n2\ntimeout n1',
  'partition n1 n2 | n3 n4 n5': 'partition n1 | n2 | n3',
  'promote n1': 'add learner\npromote n4',
  'hold votes from n1': 'hold',
  'drop next': 'hold\nrun 1s\ndrop next',
  'deliver next': 'hold\nrun 1s\ndeliver next',
  'duplicate append n1>n2': 'hold\nrun 1s\nduplicate next',
  'expire x': 'expire 7',
  'restart all': 'crash n1\nrestart all',
};
const EXAMPLE_SCRIPTS = TEST_SERVER_COMMANDS.map(({ syntax }) => SCRIPT_BY_EXAMPLE[syntax] ?? syntax).filter(
  (command) => !command.startsWith('expect ') && !['compact 42', 'disconnect watches'].includes(command),
);

describe('reset', () => {
  test('keeps watches open, unless the revision history was lost, in which case they end with the compaction error', async () => {
    const watch = await openWatch();
    await run('crash leader\nreset\nset a 1');
    await until('the watch has an event', () => watch.responses.some((response) => 'events' in Object(response)));
    await run('wipe n1\nwipe n2\nreset');
    await until('the watch has ended', () => 'compact_revision' in Object(watch.responses.at(-1)));
  });

  test.each([
    ...new Set(['crash n1', 'isolate n1', 'hold watches', ...EXAMPLE_SCRIPTS]),
    'crash n1\ncrash n2\nfreeze n3',
    'disk n1 full\ndisk n2 full\ndisk n3 failing\nload 100\nrun 1s',
    'isolate leader\nload 100\nrun 1s',
    'wipe n1\nwipe n2',
    'wipe n1\nwipe n2\nwipe n3',
    'remove n1\nremove n2\ncrash n3',
  ])('undoes %j', expectResetUndoes);
});
