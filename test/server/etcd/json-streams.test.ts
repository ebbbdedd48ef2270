/**
 * In a streaming call through the JSON gateway, each message of the body is processed as it arrives, over HTTP/1.1 and HTTP/2.
 */
import { request as requestHttp1 } from 'node:http';
import { connect as connectHttp2 } from 'node:http2';
import type { Readable } from 'node:stream';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { NodeServer } from '../../../src/server/node-server.ts';
import { open } from '../wire.ts';
import { StoreService } from './store-service.ts';

let service: StoreService;
let server: NodeServer;

beforeEach(async () => {
  service = new StoreService();
  service.apply({ kind: 'leaseGrant', id: 5n, ttlSeconds: 60 });
  const limits = { lineMs: 200, lingerMs: 100 };
  server = await NodeServer.listen({ host: '127.0.0.1', port: 0, service, forward: true, limits });
});

afterEach(() => server.close());

/** A request whose body is open. */
interface Post {
  readonly body: { write(text: string): unknown; end(): unknown };
  /** Returns the lines of the response so far. */
  readonly lines: () => readonly string[];
  readonly ended: () => boolean;
}

function listen(answer: Readable): Omit<Post, 'body'> {
  let text = '';
  let isEnded = false;
  answer.setEncoding('utf8').on('data', (part: string) => (text += part));
  answer.on('end', () => (isEnded = true)).on('error', () => undefined);
  return { lines: () => text.split('\n').slice(0, -1), ended: () => isEnded };
}

function postByHttp1(path: string): Post {
  let heard: Omit<Post, 'body'> | undefined;
  const body = requestHttp1({ port: server.port, host: '127.0.0.1', path, method: 'POST' });
  body.on('response', (answer) => (heard = listen(answer))).on('error', () => undefined);
  return { body, lines: () => heard?.lines() ?? [], ended: () => heard?.ended() ?? false };
}

function postByHttp2(path: string): Post {
  const session = connectHttp2(`http://127.0.0.1:${server.port}`).on('error', () => undefined);
  const body = session.request({ ':method': 'POST', ':path': path }, { endStream: false });
  body.on('close', () => session.close());
  return { body, ...listen(body) };
}

const LATER = /"ID":"5","TTL":"60"/;

describe.each([
  ['HTTP/1.1', postByHttp1],
  ['HTTP/2', postByHttp2],
])('over %s', (_, post) => {
  test('a lease is renewed with each line, however long the client waits between them', async () => {
    const { body, lines, ended } = post('/v3/lease/keepalive');
    for (let count = 1; count <= 3; count++) {
      body.write('{"ID":5}\n');
      await expect.poll(lines).toHaveLength(count);
      await new Promise((resolve) => void setTimeout(resolve, 350));
    }
    expect(lines().filter((line) => LATER.test(line))).toHaveLength(3);
    expect(ended()).toBe(false);
    body.end();
    await expect.poll(ended).toBe(true);
  });

  test('messages may arrive in chunks, and several at once', async () => {
    const { body, lines, ended } = post('/v3/lease/keepalive');
    for (const piece of [' {"I', 'D":5}', '{"ID":5}{"ID":"5"} {"x":"}\\"{[","ID"', ':5}']) {
      body.write(piece);
      await new Promise((resolve) => void setTimeout(resolve, 20));
    }
    await expect.poll(lines).toHaveLength(4);
    body.end();
    await expect.poll(ended).toBe(true);
    expect(lines().filter((line) => LATER.test(line))).toHaveLength(4);
  });

  test('watches are created, canceled and report progress while the request body is open', async () => {
    const { body, lines, ended } = post('/v3/watch');
    const steps = [
      ['{"create_request":{"key":"YQ=="}}', /"created":true/],
      ['{"create_request":{"key":"Yg=="}}', /"watch_id":"1","created":true/],
      ['{"progress_request":{}}', /"watch_id":"-1"/],
      ['{"cancel_request":{"watch_id":1}}', /"watch_id":"1","canceled":true/],
      ['{"create_request":{"key":"Yw=="}}', /"watch_id":"2","created":true/],
    ] as const;
    for (const [i, [message, answer]] of steps.entries()) {
      body.write(message);
      await expect.poll(lines).toHaveLength(i + 1);
      expect(lines()[i]).toMatch(answer);
    }
    // The watches continue after the end of the body.
    body.end();
    await new Promise((resolve) => void setTimeout(resolve, 350));
    expect(ended()).toBe(false);
  });

  test.each([
    ['no message', 'x', 'must begin with {'],
    ['a message that is none', '{"ID":"x"}', 'ID'],
    ['half a message, and the end', '{"ID":', 'not complete'],
    ['half a message, and nothing more', '{"ID":', 'did not arrive in time'],
  ])('%s ends the stream with an error, after earlier messages are answered', async (name, text, why) => {
    const { body, lines, ended } = post('/v3/lease/keepalive');
    body.write(`{"ID":5}${text}`);
    if (name.endsWith('the end')) body.end();
    await expect.poll(ended).toBe(true);
    expect(lines()).toHaveLength(2);
    expect(lines()[0]).toMatch(LATER);
    expect(lines()[1]).toMatch(/^\{"error":/);
    expect(lines()[1]).toContain(why);
  });
});

test('a stream waits for the responses to earlier requests on its connection', async () => {
  const wire = await open(server.port);
  const held: (() => void)[] = [];
  service.deliver = (send) => void held.push(send);
  const body = '{"key":"YQ=="}';
  wire.socket.write(`POST /v3/kv/put HTTP/1.1\r\nContent-Length: ${body.length}\r\n\r\n${body}`);
  wire.socket.write(
    'POST /v3/lease/keepalive HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n8\r\n{"ID":5}\r\n',
  );
  await expect.poll(() => service.requests.length).toBe(1);
  await new Promise((resolve) => void setTimeout(resolve, 50));
  expect(service.requests).toHaveLength(1);
  service.deliver = (send) => send();
  for (const send of held) send();
  await expect.poll(wire.text).toMatch(LATER);
  wire.socket.write('8\r\n{"ID":5}\r\n0\r\n\r\n');
  await expect.poll(() => wire.text().match(new RegExp(LATER, 'g'))).toHaveLength(2);
  wire.socket.destroy();
});
