/** Tests transactions, locks and watches in the JSON-lines protocol, against a real store. */

import { afterAll, beforeAll, expect, test } from 'vitest';
import { Cluster } from '../../../src/index.ts';
import { FakeService } from '../fake-service.ts';
import { sendAndReadLines, openRawConnection, sendAndReadAll } from '../raw-connection.ts';
import { startServer } from '../start-server.ts';

let cluster: Cluster;
let port: number;

beforeAll(async () => {
  cluster = await Cluster.start({ nodes: 1, clientPorts: true, historyRevisions: 10 });
  port = Number(cluster.node(1).client.split(':')[1]);
});

afterAll(() => cluster.stop());

/** Sends requests one at a time, and returns the responses. A request is JSON text, or a value to serialize. */
async function sendRequests(...requests: readonly unknown[]): Promise<readonly unknown[]> {
  const responses: unknown[] = [];
  for (const request of requests) {
    const text = typeof request === 'string' ? request.replaceAll('\n', '') : JSON.stringify(request);
    const [line = ''] = await sendAndReadLines(port, `${text}\n`);
    responses.push(JSON.parse(line));
  }
  return responses;
}

const anyNumber = expect.any(Number);
const ok = { status: 'ok', index: anyNumber, revision: expect.any(Number) };

test('Set with ttl_ms makes the key expire', async () => {
  const set = { Set: { key: 'brief', value: '1', ttl_ms: 100 } };
  expect(await sendRequests(set, { Get: { key: 'brief' } })).toEqual([ok, { status: 'ok', data: '1' }]);
  const notFound = { status: 'not_found' };
  await expect.poll(() => sendRequests({ Get: { key: 'brief' } })).toEqual([notFound]);
});

test('Cas with ttl_ms makes the key expire, and Cas without ttl_ms keeps the TTL of the key', async () => {
  const [key, ttl_ms] = ['swapped', 60_000];
  const compareFailed = { status: 'error', code: 'compare_failed', message: expect.any(String) };
  const base64Cas = { key: btoa(key), expected: btoa('0'), value: btoa('2'), ttl_ms, encoding: 'base64' };
  expect(
    await sendRequests(
      { Cas: { key, expected: null, value: '1', ttl_ms } },
      { Cas: { key, expected: null, value: '2', ttl_ms } },
      { Cas: base64Cas },
      { Cas: { key, expected: '1', value: '2', ttl_ms: 1000 } },
      { Cas: { key, expected: '2', value: '3' } },
    ),
  ).toEqual([
    ok,
    { ...compareFailed, actual: '1' },
    { ...compareFailed, actual: btoa('1'), encoding: 'base64' },
    ok,
    ok,
  ]);
  const notFound = [{ status: 'not_found' }];
  await expect.poll(() => sendRequests({ Get: { key } })).toEqual(notFound);
});

test('a serializable Get or Scan returns the same as a linearizable one', async () => {
  const keyValue = { key: 'old', value: '1', revision: anyNumber, created: anyNumber, version: 1 };
  const [setResponse, ...readResponses] = await sendRequests(
    { Set: { key: 'old', value: '1' } },
    { Get: { key: 'old', serializable: true } },
    { Get: { key: 'oldest', serializable: true } },
    { Get: { key: btoa('old'), serializable: true, encoding: 'base64' } },
    { Scan: { prefix: 'old', serializable: true } },
  );
  expect(setResponse).toEqual(ok);
  expect(readResponses).toEqual([
    { status: 'ok', data: '1' },
    { status: 'not_found' },
    { status: 'ok', data: btoa('1'), encoding: 'base64' },
    { status: 'ok', revision: anyNumber, data: [keyValue], more: false },
  ]);
});

test('Txn runs one of its branches, and reports the result of each operation in the same format as a standalone request', async () => {
  const txn = `{"Txn":{"if":[{"key":"a","value":null},{"key":"b","value":"1"}],
    "then":[{"Set":{"key":"a","value":"2","ttl_ms":60000}},{"Get":{"key":"b"}},{"Delete":{"key":"b"}}],
    "else":[{"Get":{"key":"a"}},{"Get":{"key":"b"}}]}}`;
  expect(await sendRequests({ Set: { key: 'b', value: '1' } }, txn, txn)).toEqual([
    ok,
    { ...ok, succeeded: true, results: [ok, { status: 'ok', data: '1' }, { ...ok, existed: true }] },
    { ...ok, succeeded: false, results: [{ status: 'ok', data: '2' }, { status: 'not_found' }] },
  ]);
  const duplicateKeyTxn = '{"Txn":{"then":[{"Set":{"key":"c","value":"1"}},{"Set":{"key":"c","value":"2"}}]}}';
  const message = 'Cannot write: the store rejected the request (duplicateKey)';
  expect(await sendRequests(duplicateKeyTxn)).toEqual([{ status: 'error', code: 'bad_request', message }]);
});

test('Txn accepts base64, and is applied only once when it is retried in a session', async () => {
  const [sessionResponse] = await sendRequests('"OpenSession"');
  const session = `{"id":${Object(sessionResponse).session},"seq":1,"acked_below":1}`;
  const txn = `{"Txn":{"then":[{"Set":{"key":"/w==","value":"AA=="}}],"session":${session},"encoding":"base64"}}`;
  const [first, second] = await sendRequests(txn, txn);
  expect(first).toEqual({ ...ok, succeeded: true, results: [ok] });
  expect(second).toEqual(first);
});

test('Lock has one holder at a time, is renewed and released with a token, and also excludes clients of the JS API', async () => {
  const lock = { name: 'job', ttl_ms: 60_000 };
  const [lockResponse, rejection] = await sendRequests({ Lock: lock }, { Lock: lock });
  const { token } = Object(lockResponse);
  expect(lockResponse).toEqual({ ...ok, token: anyNumber });
  expect(rejection).toEqual({
    status: 'error',
    code: 'compare_failed',
    message: 'Cannot lock: another client holds it',
  });
  // oxlint-disable-next-line no-thenable -- `then` is an array, so the object is not a thenable
  const write = { if: [{ key: 'job', token }], then: [{ Set: { key: 'by holder', value: '1' } }] };
  expect(await sendRequests({ Txn: write })).toMatchObject([{ status: 'ok', succeeded: true }]);
  const nextToken = cluster.client().lock('job', (_signal, next) => next);
  expect(await sendRequests({ Lock: { ...lock, token } }, { Unlock: { name: 'job', token: token + 1 } })).toEqual([
    { ...ok, token },
    { status: 'error', code: 'compare_failed', message: 'The lock is not held with this token any more' },
  ]);
  expect(await sendRequests({ Unlock: { name: 'job', token } })).toEqual([{ ...ok, token }]);
  expect(await nextToken).toBeGreaterThan(token);
  expect(await sendRequests({ Txn: write })).toMatchObject([{ status: 'ok', succeeded: false, results: [] }]);
});

test.each(['data', ''])('a lock that is overwritten with %j is lost, and Unlock keeps the value', async (value) => {
  const name = `overwritten with ${value}`;
  const [lockResponse] = await sendRequests({ Lock: { name, ttl_ms: 60_000 } });
  const { token } = Object(lockResponse);
  await cluster.client().set(name, value);

  // oxlint-disable-next-line no-thenable -- `then` is an array, so the object is not a thenable
  const write = { if: [{ key: name, token }], then: [{ Delete: { key: name } }] };
  expect(
    await sendRequests({ Txn: write }, { Lock: { name, ttl_ms: 60_000, token } }, { Unlock: { name, token } }),
  ).toMatchObject([{ succeeded: false }, { code: 'compare_failed' }, { code: 'compare_failed' }]);
  expect(await cluster.client().getText(name)).toBe(value);
});

test('Watch sends one line per change, even after a half-close, and starts at the given revision', async () => {
  const client = cluster.client();
  const connection = await openRawConnection(port, { allowHalfOpen: true });
  connection.socket.end('{"Get":{"key":"w/"}}\n{"Watch":{"prefix":"w/"}}\n{"Get":{"key":"never read"}}\n');
  const [, startLine = ''] = await connection.waitForLines(2);
  const { revision } = JSON.parse(startLine);
  expect(JSON.parse(startLine)).toEqual({ status: 'ok', revision: anyNumber });
  await client.set('w/a', '1');
  await client.set('other', '1');
  await client.set('w/b', Uint8Array.of(0xff));
  await client.delete('w/a');
  const lines = (await connection.waitForLines(5)).slice(2);
  expect(lines).toEqual([
    `{"revision":${revision + 1},"key":"w/a","value":"1","created":${revision + 1},"version":1}`,
    `{"revision":${revision + 3},"key":"dy9i","value":"/w==","created":${revision + 3},"version":1,"encoding":"base64"}`,
    `{"revision":${revision + 4},"key":"w/a","value":null,"created":0,"version":0}`,
  ]);
  connection.socket.destroy();
  const resumedLines = await sendAndReadLines(port, `{"Watch":{"prefix":"w/","after":${revision + 1}}}\n`, 3);
  // A client may resume from the first line too, so that line must not name the newest revision.
  expect(resumedLines).toEqual([`{"status":"ok","revision":${revision + 1}}`, ...lines.slice(1)]);
});

test('Watch ends with an error if its start revision is in the future', async () => {
  const response = await sendAndReadAll(port, '{"Watch":{"prefix":"w/","after":99999}}\n');
  expect(response).toContain('"code":"unavailable","message":"Cannot watch: the newest revision is');
});

test('Watch ends with an error if its next revision was compacted', async () => {
  const client = cluster.client();
  for (let i = 0; i < 30; i++) await client.set('w/c', String(i));
  const response = await sendAndReadAll(port, '{"Watch":{"prefix":"w/","after":2}}\n');
  expect(response).toContain('"code":"unavailable","message":"Cannot watch: history before revision');
});

test('Watch fetches changes only as fast as its client reads them, and disconnects a client that reads nothing', async () => {
  const service = new FakeService();
  const value = new Uint8Array(2 ** 20).fill(0x61);
  const keyValue = { key: 'a', createRevision: 1, version: 1, lease: 0n, value };
  service.nextWatchEvent = (_request, revision) => ({
    kind: 'changes',
    revision,
    changes: [{ ...keyValue, modRevision: revision }],
  });
  const limits = { writeStallMs: 200, lingerMs: 100 };
  const server = await startServer(service, { limits });
  const connection = await openRawConnection(server.port);
  connection.socket.pause();
  connection.socket.write('{"Watch":{"prefix":""}}\n');
  await expect.poll(() => service.watchPollCount).toBeGreaterThan(2);
  await expect.poll(() => server.connectionCount).toBe(0);
  // The kernel's socket buffers absorb some batches.
  expect(service.watchPollCount).toBeLessThan(32);
  expect(service.openWatchCount).toBe(0);
  connection.socket.destroy();
});

test('Watch ends when its client disconnects, even if no key changes', async () => {
  const service = new FakeService();
  const limits = { writeStallMs: 40 };
  const server = await startServer(service, { limits });
  await sendAndReadLines(server.port, '{"Watch":{"prefix":"a"}}\n');
  await expect.poll(() => server.connectionCount).toBe(0);
  expect(service.openWatchCount).toBe(0);
});
