/**
 * In a streaming call through the JSON gateway, each message of the body is processed as it arrives, over HTTP/1.1 and
 * HTTP/2.
 */

import { request as requestHttp1 } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { Readable } from 'node:stream';
import { setTimeout as sleep } from 'node:timers/promises';
import { beforeEach, describe, expect, test } from 'vitest';
import { NO_LEADER } from '../../../src/net/request-kinds.ts';
import type { NodeServer } from '../../../src/server/node-server.ts';
import { openRawConnection } from '../raw-connection.ts';
import { waitForServerClock } from '../server-clock.ts';
import { startServer } from '../start-server.ts';
import { StoreService } from './store-service.ts';

let service: StoreService;
let server: NodeServer;

beforeEach(async () => {
  service = new StoreService();
  service.apply({ kind: 'leaseGrant', id: 5n, ttlSeconds: 60 });
  const limits = { partialRequestMs: 200, lingerMs: 100 };
  server = await startServer(service, { limits });
});

/** A POST request whose body is still being written. */
interface StreamingPost {
  readonly body: { write(text: string): unknown; end(): unknown };
  /** Returns the lines of the response so far. */
  readonly lines: () => readonly string[];
  readonly getText: () => string;
  readonly hasEnded: () => boolean;
}

function collectLines(response: Readable): Omit<StreamingPost, 'body'> {
  let text = '';
  let isEnded = false;
  response.setEncoding('utf8').on('data', (part: string) => (text += part));
  response.on('end', () => (isEnded = true)).on('error', () => undefined);
  return { lines: () => text.split('\n').slice(0, -1), getText: () => text, hasEnded: () => isEnded };
}

function postOverHttp1(path: string, headers = {}): StreamingPost {
  let collector: Omit<StreamingPost, 'body'> | undefined;
  const body = requestHttp1({ port: server.port, host: '127.0.0.1', path, method: 'POST', headers });
  body.on('response', (response) => (collector = collectLines(response))).on('error', () => undefined);
  return {
    body,
    lines: () => collector?.lines() ?? [],
    getText: () => collector?.getText() ?? '',
    hasEnded: () => collector?.hasEnded() ?? false,
  };
}

function postOverHttp2(path: string, headers = {}): StreamingPost {
  const session = connectHttp2(`http://127.0.0.1:${server.port}`).on('error', () => undefined);
  const body = session.request({ ':method': 'POST', ':path': path, ...headers }, { endStream: false });
  body.on('close', () => session.close());
  return { body, ...collectLines(body) };
}

const REQUIRE_LEADER = { 'Grpc-Metadata-hasleader': 'true' };
const RENEWAL_RESPONSE = /"ID":"5","TTL":"60"/;

describe.each([
  ['HTTP/1.1', postOverHttp1],
  ['HTTP/2', postOverHttp2],
])('over %s', (_, post) => {
  test('a lease is renewed with each line, however long the client waits between them', async () => {
    const { body, lines, hasEnded } = post('/v3/lease/keepalive');
    for (let count = 1; count <= 3; count++) {
      body.write('{"ID":5}\n');
      await expect.poll(lines).toHaveLength(count);
      // The pause is longer than the 200 ms that the server allows for an incomplete request.
      await waitForServerClock(275);
    }
    expect(lines().filter((line) => RENEWAL_RESPONSE.test(line))).toHaveLength(3);
    expect(hasEnded()).toBe(false);
    body.end();
    await expect.poll(hasEnded).toBe(true);
  });

  test('messages may arrive in chunks, and several at once', async () => {
    const { body, lines, hasEnded } = post('/v3/lease/keepalive');
    for (const chunk of [' {"I', 'D":5}', '{"ID":5}{"ID":"5"} {"x":"}\\"{[","ID"', ':5}']) {
      body.write(chunk);
      await sleep(20);
    }
    await expect.poll(lines).toHaveLength(4);
    body.end();
    await expect.poll(hasEnded).toBe(true);
    expect(lines().filter((line) => RENEWAL_RESPONSE.test(line))).toHaveLength(4);
  });

  test('a client can create watches, cancel them and request progress while the request body is open', async () => {
    const { body, lines, hasEnded } = post('/v3/watch');
    const steps = [
      ['{"create_request":{"key":"YQ=="}}', /"created":true/],
      ['{"create_request":{"key":"Yg=="}}', /"watch_id":"1","created":true/],
      ['{"progress_request":{}}', /"watch_id":"-1"/],
      ['{"cancel_request":{"watch_id":1}}', /"watch_id":"1","canceled":true/],
      ['{"create_request":{"key":"Yw=="}}', /"watch_id":"2","created":true/],
    ] as const;
    for (const [i, [message, response]] of steps.entries()) {
      body.write(message);
      await expect.poll(lines).toHaveLength(i + 1);
      expect(lines()[i]).toMatch(response);
    }
    // The watches continue after the end of the body.
    body.end();
    await waitForServerClock(275);
    expect(hasEnded()).toBe(false);
  });

  test('a call that requires a leader is refused by a node that knows none', async () => {
    service.leader = 0;
    for (const [path, text] of [
      ['/v3/watch', '{"create_request":{"key":"YQ=="}}'],
      ['/v3/kv/put', '{"key":"YQ=="}'],
    ] as const) {
      const { body, hasEnded, getText } = post(path, REQUIRE_LEADER);
      body.write(text);
      body.end();
      await expect.poll(hasEnded).toBe(true);
      expect(JSON.parse(getText())).toMatchObject({ code: 14, message: 'etcdserver: no leader' });
    }
    expect(service.requests).toEqual([]);
  });

  test('only a watch may begin just after the leader was lost', async () => {
    service.leader = 0;
    service.hasJustLostLeader = true;
    const watch = post('/v3/watch', REQUIRE_LEADER);
    const renewal = post('/v3/lease/keepalive', REQUIRE_LEADER);
    watch.body.write('{"create_request":{"key":"YQ=="}}');
    renewal.body.write('{"ID":5}');

    await expect.poll(watch.getText).toContain('"created":true');
    await expect.poll(renewal.getText).toContain('etcdserver: no leader');
  });

  test('only a watch that requires a leader ends when the leader is lost', async () => {
    const [plain, strict] = [post('/v3/watch'), post('/v3/watch', REQUIRE_LEADER)];
    for (const { body, lines } of [plain, strict]) {
      body.write('{"create_request":{"key":"YQ=="}}');
      await expect.poll(lines).toHaveLength(1);
    }
    service.leader = 0;
    await expect.poll(strict.hasEnded).toBe(true);
    expect(strict.lines()[1]).toContain('etcdserver: no leader');
    expect(plain.hasEnded()).toBe(false);
  });

  test('a watch that requires a leader gets that error when its node is cut off', async () => {
    const { body, lines, hasEnded } = post('/v3/watch', REQUIRE_LEADER);
    body.write('{"progress_request":{}}');
    await expect.poll(lines).toHaveLength(1);
    service.leader = 0;
    service.isolationError = NO_LEADER;
    body.write('{"create_request":{"key":"YQ=="}}');
    await expect.poll(hasEnded).toBe(true);
    expect(lines().at(-1)).toContain('etcdserver: no leader');
  });

  test.each([
    ['text that is not a message', 'x', 'must begin with {', { endsBody: false }],
    ['a message with an invalid field', '{"ID":"x"}', 'ID', { endsBody: false }],
    ['a partial message followed by the end of the body', '{"ID":', 'not complete', { endsBody: true }],
    ['a partial message that is never completed', '{"ID":', 'did not arrive in time', { endsBody: false }],
  ])(
    '%s ends the stream with an error, after the responses to earlier messages',
    async (_title, text, errorText, { endsBody }) => {
      const { body, lines, hasEnded } = post('/v3/lease/keepalive');
      body.write(`{"ID":5}${text}`);
      if (endsBody) body.end();
      await expect.poll(hasEnded).toBe(true);
      expect(lines()).toHaveLength(2);
      expect(lines()[0]).toMatch(RENEWAL_RESPONSE);
      expect(lines()[1]).toMatch(/^\{"error":/);
      expect(lines()[1]).toContain(errorText);
    },
  );
});

test('a stream waits for the responses to earlier requests on its connection', async () => {
  const connection = await openRawConnection(server.port);
  const heldReplies: (() => void)[] = [];
  service.deliver = (send) => void heldReplies.push(send);
  const body = '{"key":"YQ=="}';
  connection.socket.write(`POST /v3/kv/put HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  connection.socket.write('POST /v3/lease/keepalive HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n8\r\n{"ID":5}\r\n');
  await expect.poll(() => service.requests.length).toBe(1);
  await waitForServerClock(25);
  expect(service.requests).toHaveLength(1);
  service.deliver = (send) => send();
  for (const send of heldReplies) send();
  await expect.poll(connection.text).toMatch(RENEWAL_RESPONSE);
  connection.socket.write('8\r\n{"ID":5}\r\n0\r\n\r\n');
  await expect.poll(() => connection.text().match(new RegExp(RENEWAL_RESPONSE, 'g'))).toHaveLength(2);
  connection.socket.destroy();
});
